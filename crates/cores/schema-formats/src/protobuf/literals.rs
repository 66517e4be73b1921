//! Reads and writes the numbers and strings of `.proto` text.

use std::fmt::Debug;
use std::str::{Chars, FromStr};

const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

/// Accepts decimal, hexadecimal and octal numbers.
pub(super) fn parse_integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let (digits, radix) = match digits.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (digits, 16),
        _ if digits.starts_with('0') => (digits, 8),
        _ => (digits, 10),
    };
    Some(sign * i128::from(u64::from_str_radix(digits, radix).ok()?))
}

pub(super) fn parse_real<F: FromStr>(word: &str) -> Option<F> {
    match parse_integer(word) {
        // An integer has no negative zero.
        Some(integer) if integer != 0 => integer.to_string().parse().ok(),
        _ => (word.parse().ok()).or_else(|| word.strip_suffix(['f', 'F'])?.parse().ok()),
    }
}

pub(super) fn format_real(number: impl Debug) -> String {
    format!("{number:?}").trim_end_matches(".0").to_lowercase()
}

/// The bytes that the text between two quotes stands for. Like Confluent's registry, this ignores a backslash before a
/// character that needs none.
pub(super) fn unescape(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut chars) = (Vec::new(), text.chars());
    while let Some(mut next) = chars.next() {
        if next == '\\' {
            if let Some(octal) = take_digits(&mut chars, 8, 3) {
                bytes.push(u8::try_from(octal).ok()?);
                continue;
            }
            next = match chars.next()? {
                'x' | 'X' => {
                    bytes.push(u8::try_from(take_digits(&mut chars, 16, 2)?).ok()?);
                    continue;
                }
                'u' => take_utf16(&mut chars)?,
                'U' => char::from_u32(take_digits(&mut chars, 16, 8)?)?,
                letter => ESCAPES
                    .iter()
                    .find(|row| row.0 == letter)
                    .map_or(letter, |row| row.1),
            };
        }
        bytes.extend(next.encode_utf8(&mut [0; 4]).bytes());
    }
    Some(bytes)
}

fn take_digits(chars: &mut Chars<'_>, radix: u32, count_max: usize) -> Option<u32> {
    let digits = chars.clone().take(count_max).map_while(|c| c.to_digit(radix));
    digits.fold(None, |number, digit| {
        chars.next();
        Some(number.unwrap_or(0) * radix + digit)
    })
}

fn take_utf16(chars: &mut Chars<'_>) -> Option<char> {
    let first = take_digits(chars, 16, 4)?;
    char::from_u32(first).or_else(|| {
        *chars = chars.as_str().strip_prefix("\\u")?.chars();
        let pair = [
            u16::try_from(first).ok()?,
            u16::try_from(take_digits(chars, 16, 4)?).ok()?,
        ];
        char::decode_utf16(pair).next()?.ok()
    })
}

/// The opposite of [`unescape`].
pub(super) fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for next in chunk.valid().chars() {
            match ESCAPES.iter().find(|row| row.1 == next) {
                Some((letter, _)) => text.extend(['\\', *letter]),
                None if next.is_ascii_control() => text += &format!("\\{:03o}", u32::from(next)),
                None => text.push(next),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text
}
