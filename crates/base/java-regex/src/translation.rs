//! Translates Java's regular expressions for `fancy-regex`, so that they match the same.
//!
//! In Java, classes such as `\w` only contain ASCII characters, `.` excludes more line terminators, `\Q…\E` quotes
//! text, and some escapes and flags have other meanings. The source is the documentation of `java.util.regex.Pattern`.

use std::str::Chars;

/// Java's POSIX classes. `fancy-regex` has them in lower case.
const POSIX_CLASSES: [&str; 13] = [
    "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl",
    "XDigit", "Space",
];

/// The flags that the translation applies itself.
#[derive(Clone, Copy, Default)]
struct Flags {
    /// `(?s)`
    dot_all: bool,
    /// `(?d)`
    unix_lines: bool,
    /// `(?U)`
    unicode_classes: bool,
    /// `(?x)`
    comments: bool,
}

pub(crate) fn translated(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut classes = 0_usize;
    // `outer` has the flags that apply again after each open group.
    let (mut flags, mut outer) = (Flags::default(), Vec::new());
    let mut rest = pattern.chars();
    while let Some(letter) = rest.next() {
        match letter {
            '\\' => out.push_str(&escape(&mut rest, flags)),
            // Unlike in `fancy-regex`, this also applies inside a class.
            ' ' | '\t'..='\r' if flags.comments => {}
            '#' if flags.comments => {
                let after = rest.as_str().split_once(['\n', '\r']);
                rest = after.unwrap_or_default().1.chars();
            }
            '[' => {
                classes += 1;
                out.push_str(if skip(&mut rest, "^") { "[^" } else { "[" });
                if skip(&mut rest, "]") {
                    out.push_str(r"\]");
                }
            }
            _ if classes > 0 => {
                classes -= usize::from(letter == ']');
                out.push(letter);
            }
            '.' if flags.dot_all => out.push_str("(?s:.)"),
            '.' if flags.unix_lines => out.push_str(r"[^\n]"),
            '.' => out.push_str(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            '(' => {
                let before = flags;
                let start = inline_flags(&mut rest, &mut flags).unwrap_or_else(|| "(".to_owned());
                if start.ends_with(['(', ':']) {
                    outer.push(before);
                }
                out.push_str(&start);
            }
            ')' => {
                flags = outer.pop().unwrap_or_default();
                out.push(letter);
            }
            _ => out.push(letter),
        }
    }
    out
}

/// Removes `prefix` from the text. Returns whether it was there.
fn skip(rest: &mut Chars<'_>, prefix: &str) -> bool {
    let Some(after) = rest.as_str().strip_prefix(prefix) else {
        return false;
    };
    *rest = after.chars();
    true
}

/// Translates `(?flags)` or `(?flags:`, after the parenthesis. `None` if something else follows.
fn inline_flags(rest: &mut Chars<'_>, flags: &mut Flags) -> Option<String> {
    let text = rest.as_str().strip_prefix('?')?;
    let (letters, after) = text.split_at_checked(text.find(|letter: char| !"idmsuxU-".contains(letter))?)?;
    let mut after = after.chars();
    let end = after.next().filter(|end| [')', ':'].contains(end))?;
    *rest = after;
    let mut kept = String::new();
    for letter in letters.chars() {
        let is_on = !kept.contains('-');
        match letter {
            's' => flags.dot_all = is_on,
            'd' => flags.unix_lines = is_on,
            'x' => flags.comments = is_on,
            'U' => flags.unicode_classes = is_on,
            // `(?i)` always applies to all of Unicode.
            'u' => {}
            _ => kept.push(letter),
        }
    }
    Some(match (kept.trim_end_matches('-'), end) {
        ("", ')') => String::new(),
        (kept, end) => format!("(?{kept}{end}"),
    })
}

/// Translates what follows a backslash. The result is valid inside and outside of a class.
fn escape(rest: &mut Chars<'_>, flags: Flags) -> String {
    let Some(letter) = rest.next() else {
        return "\\".to_owned();
    };
    if let Some(members) = class(letter, rest, flags) {
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        return format!("[{negation}{members}]");
    }
    let character = match letter {
        'Q' => {
            let (quoted, after) = rest.as_str().split_once("\\E").unwrap_or((rest.as_str(), ""));
            *rest = after.chars();
            return quoted.chars().map(u32::from).map(literal).collect();
        }
        '0' => octal(rest),
        'c' => rest.next().map(|control| u32::from(control) ^ 64),
        _ if letter.is_ascii_alphanumeric() => None,
        // In Java, these escapes stand for the character itself.
        _ => Some(u32::from(letter)),
    };
    character.map_or_else(|| format!("\\{letter}"), literal)
}

fn literal(code: u32) -> String {
    format!("\\x{{{code:x}}}")
}

/// The value of up to three octal digits, at most 255.
fn octal(rest: &mut Chars<'_>) -> Option<u32> {
    let mut value: Option<u32> = None;
    for _ in 0..3 {
        let digit = rest.clone().next().and_then(|digit| digit.to_digit(8));
        let longer = digit.map(|digit| value.unwrap_or(0) * 8 + digit);
        if longer.is_none_or(|longer| longer > 255) {
            break;
        }
        value = longer;
        rest.next();
    }
    value
}

/// The members of a class such as `\w` or `\p{Alpha}`, if they differ from those in `fancy-regex`.
fn class(letter: char, rest: &mut Chars<'_>, flags: Flags) -> Option<String> {
    let members = match letter.to_ascii_lowercase() {
        'h' => r"\t\x{180e}\p{Zs}",
        'v' => r"\n\x0B\f\r\x{85}\x{2028}\x{2029}",
        'p' if skip(rest, "{javaLowerCase}") => r"\p{Lowercase}",
        'p' if skip(rest, "{javaUpperCase}") => r"\p{Uppercase}",
        'p' if skip(rest, "{javaLetter}") => r"\p{L}",
        'p' if skip(rest, "{javaDigit}") => r"\p{Nd}",
        'p' if skip(rest, "{javaLetterOrDigit}") => r"\p{L}\p{Nd}",
        _ if flags.unicode_classes => return None,
        'w' => "a-zA-Z_0-9",
        'd' => "0-9",
        's' => r" \t\n\x0B\f\r",
        'p' => {
            let name = POSIX_CLASSES
                .iter()
                .find(|name| skip(rest, &format!("{{{name}}}")))?;
            return Some(format!("[:{}:]", name.to_ascii_lowercase()));
        }
        _ => return None,
    };
    Some(members.to_owned())
}
