//! Splits `.proto` text into tokens.

use crate::exact_json::quoted_len;

/// Takes the spaces and comments before the next token, and the token: a word, a number without its sign, a text in
/// quotes or a single character. A text or comment that is not closed is one token up to the end.
pub(super) fn take_token<'a>(text: &mut &'a str) -> Option<(&'a str, &'a str)> {
    let (space, rest) = text.split_at_checked(text.len() - skip_comments(text).len())?;
    let len = match rest.chars().next()? {
        '"' | '\'' => quoted_len(rest),
        '/' if rest.starts_with("/*") => None,
        _ if is_number(rest) => number_len(rest),
        first if is_word_char(first) => rest.find(|c: char| !is_word_char(c)),
        first => Some(first.len_utf8()),
    };
    let (token, rest) = rest.split_at_checked(len.unwrap_or(rest.len()))?;
    *text = rest;
    Some((space, token))
}

fn skip_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let rest = match text.split_at_checked(2) {
            Some(("//", comment)) => Some(comment.split_once('\n').unwrap_or_default()),
            Some(("/*", comment)) => comment.split_once("*/"),
            _ => None,
        };
        match rest {
            Some((_, rest)) => text = rest,
            None => return text,
        }
    }
}

fn number_len(text: &str) -> Option<usize> {
    let mut previous = ' ';
    text.find(|c: char| {
        let is_exponent_sign = matches!((previous, c), ('e' | 'E', '+' | '-'));
        previous = c;
        !(is_word_char(c) || c == '.' || is_exponent_sign)
    })
}

pub(super) fn is_number(token: &str) -> bool {
    let digits = token.strip_prefix('.').unwrap_or(token);
    digits.starts_with(|c: char| c.is_ascii_digit())
}

pub(super) fn is_identifier(token: &str) -> bool {
    !token.is_empty() && !is_number(token) && token.chars().all(is_word_char)
}

pub(super) fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}
