//! Explains invalid numbers on the command line in words.

use std::error::Error as _;
use std::num::ParseIntError;

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Replaces the messages of Rust's number parser in an error of the command line.
pub fn explain_usage(error: clap::Error) -> clap::Error {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let expected = error
        .source()
        .and_then(|source| match source.is::<ParseIntError>() {
            true => Some("expected a whole number".to_owned()),
            false => expected_range(&source.to_string()),
        });
    match (
        text(ContextKind::InvalidValue),
        text(ContextKind::InvalidArg),
        expected,
    ) {
        (Some(value), Some(argument), Some(expected)) => {
            let message = format!(
                "invalid value '{value}' for '{argument}': {expected}\n\nFor more information, try '--help'.\n"
            );
            clap::Error::raw(ErrorKind::ValueValidation, message)
        }
        _ => error,
    }
}

/// Translates `0 is not in 1..=2147483647`.
fn expected_range(message: &str) -> Option<String> {
    let (_, range) = message.split_once(" is not in ")?;
    let (least, most) = range.split_once("..")?;
    let most = most.trim_start_matches('=');
    let is_limit_of_type = |number: i64| {
        let limits = [i64::from(i16::MAX), i64::from(i32::MAX), i64::MAX];
        limits.contains(&number)
    };
    let most = most.parse().ok().filter(|most| !is_limit_of_type(*most));
    Some(match most {
        Some(most) => format!("expected a number from {least} to {most}"),
        None => format!("expected a number of at least {least}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse_words;

    #[test]
    fn invalid_numbers_are_explained_in_words() {
        for (line, expected) in [
            (
                "topic create a -p three",
                "invalid value 'three' for '--partitions <N>': expected a whole number",
            ),
            ("topic create a -p 0", "expected a number of at least 1"),
            (
                "bench produce --producers 5000",
                "expected a number from 1 to 1024",
            ),
            ("topic list --timeout soon", "\"soon\" is not a duration"),
            ("topic creat a", "'create'"),
        ] {
            let error = explain_usage(parse_words(line).expect_err(line));
            assert!(error.to_string().contains(expected), "{line}: {error}");
            assert_eq!(error.exit_code(), 2);
        }
    }
}
