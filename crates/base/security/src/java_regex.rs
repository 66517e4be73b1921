//! Translates Java's regular expressions for Rust's `regex`, so that they match the same.
//!
//! In Java, classes such as `\w` only contain ASCII characters, `.` excludes more line terminators, and `\Q…\E` quotes
//! text. `regex` does not support lookaround and back references, and refuses them.

use regex::Regex;

/// POSIX classes in Java and Rust.
const CLASSES: [(&str, &str); 13] = [
    ("Lower", "[:lower:]"),
    ("Upper", "[:upper:]"),
    ("ASCII", "[:ascii:]"),
    ("Alpha", "[:alpha:]"),
    ("Digit", "[:digit:]"),
    ("Alnum", "[:alnum:]"),
    ("Punct", "[:punct:]"),
    ("Graph", "[:graph:]"),
    ("Print", "[:print:]"),
    ("Blank", "[:blank:]"),
    ("Cntrl", "[:cntrl:]"),
    ("XDigit", "[:xdigit:]"),
    ("Space", "[:space:]"),
];

pub(crate) fn translated(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut classes = 0_usize;
    let mut rest = pattern.chars();
    while let Some(letter) = rest.next() {
        match letter {
            '\\' => escape(&mut rest, classes > 0, &mut out),
            '.' if classes == 0 => out.push_str(r"[^\n\r\u{85}\u{2028}\u{2029}]"),
            letter => {
                match letter {
                    '[' => classes += 1,
                    ']' => classes = classes.saturating_sub(1),
                    _ => {}
                }
                out.push(letter);
            }
        }
    }
    out
}

/// Translates what follows a backslash.
fn escape(rest: &mut std::str::Chars<'_>, in_class: bool, out: &mut String) {
    let class = |name: &str| match in_class {
        true => name.to_owned(),
        false => format!("[{name}]"),
    };
    match rest.next() {
        Some('Q') => {
            let (quoted, after) = rest.as_str().split_once("\\E").unwrap_or((rest.as_str(), ""));
            out.push_str(&regex::escape(quoted));
            *rest = after.chars();
        }
        Some('w') => out.push_str(&class("a-zA-Z_0-9")),
        Some('W') => out.push_str("[^a-zA-Z_0-9]"),
        Some('d') => out.push_str(&class("0-9")),
        Some('D') => out.push_str("[^0-9]"),
        Some('s') => out.push_str(&class(r" \t\n\x0B\f\r")),
        Some('S') => out.push_str(r"[^ \t\n\x0B\f\r]"),
        Some('p') => {
            let named = CLASSES.iter().find_map(|(name, class)| {
                let after = rest
                    .as_str()
                    .strip_prefix('{')?
                    .strip_prefix(name)?
                    .strip_prefix('}')?;
                Some((*class, after))
            });
            match named {
                Some((name, after)) => {
                    out.push_str(&class(name));
                    *rest = after.chars();
                }
                None => out.push_str(r"\p"),
            }
        }
        Some(letter) if letter.is_ascii_alphanumeric() => out.extend(['\\', letter]),
        // In Java, these escapes stand for the character itself.
        Some(letter) => out.push_str(&regex::escape(&letter.to_string())),
        None => out.push('\\'),
    }
}

/// Works like Java's `String.replaceAll`, which also replaces an empty match directly after another match.
/// `replacement` appends the replacement of each match.
pub(crate) fn replace_all(
    pattern: &Regex,
    text: &str,
    mut replacement: impl FnMut(&regex::Captures<'_>, &mut String),
) -> String {
    let mut out = String::new();
    let (mut copied, mut from) = (0, 0);
    while from <= text.len()
        && let Some(found) = pattern.captures_at(text, from)
        && let Some(whole) = found.get(0)
    {
        out.push_str(text.get(copied..whole.start()).unwrap_or_default());
        replacement(&found, &mut out);
        copied = whole.end();
        let next = text.get(copied..).and_then(|rest| rest.chars().next());
        from = match whole.is_empty() {
            true => copied + next.map_or(1, char::len_utf8),
            false => copied,
        };
    }
    out.push_str(text.get(copied..).unwrap_or_default());
    out
}
