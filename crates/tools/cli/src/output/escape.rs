//! Escapes characters that could deceive a person, in names and messages that clients or servers have chosen.

use std::borrow::Cow;

/// Whether the character is invisible but changes the text around it, such as its direction.
pub(super) fn is_format(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}')
}

/// Escapes all control and format characters, so that they cannot control the terminal or break a row.
pub(crate) fn one_line(text: &str) -> Cow<'_, str> {
    let is_escaped = |c: char| c.is_control() || is_format(c);
    escaped(text, is_escaped, |c| c.escape_default().to_string())
}

/// Like [`one_line`], but keeps line breaks and tabs.
pub(crate) fn lines(text: &str) -> Cow<'_, str> {
    let is_escaped = |c: char| (c.is_control() || is_format(c)) && !matches!(c, '\n' | '\t');
    escaped(text, is_escaped, |c| c.escape_default().to_string())
}

/// Escapes the same characters in JSON, which allows those from 0x7f on unescaped in strings.
pub(super) fn json(text: &str) -> Cow<'_, str> {
    let is_escaped = |c: char| matches!(c, '\u{7f}'..='\u{9f}') || is_format(c);
    escaped(text, is_escaped, |c| format!("\\u{:04x}", u32::from(c)))
}

fn escaped(text: &str, is_escaped: impl Fn(char) -> bool, escape: impl Fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(&is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut clean = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if is_escaped(c) {
            clean.push_str(&escape(c));
        } else {
            clean.push(c);
        }
    }
    Cow::Owned(clean)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_format_characters_are_escaped() {
        assert_eq!(one_line("Bücher ✓"), "Bücher ✓");
        assert_eq!(one_line("a\x1b]0;b\x07\n"), "a\\u{1b}]0;b\\u{7}\\n");
        assert_eq!(lines("a\n\u{9b}31m"), "a\n\\u{9b}31m");
        assert_eq!(one_line("a\u{202e}gpj.exe"), "a\\u{202e}gpj.exe");
        let odd = "\u{9b}31m\x1b\u{202e}";
        let text = serde_json::to_string(odd).unwrap();
        assert_eq!(serde_json::from_str::<String>(&json(&text)).unwrap(), odd);
        assert!(!json(&text).contains(|c: char| c.is_control() || is_format(c)));
    }
}
