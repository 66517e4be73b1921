//! The pattern for transactional ids in ListTransactions v2 (KIP-1152).

use std::fmt;

use regex::{Regex, RegexBuilder};

/// Longer patterns are refused.
const PATTERN_BYTES_MAX: usize = 4 << 10;
/// Maximum size of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A regular expression in RE2 syntax that must match the whole id. Matching takes linear time.
#[derive(Clone, Debug)]
pub struct IdPattern(Regex);

/// Clients get INVALID_REGULAR_EXPRESSION.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvalidIdPattern;

impl IdPattern {
    pub fn parse(pattern: &str) -> Result<IdPattern, InvalidIdPattern> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(InvalidIdPattern);
        }
        let compile = |pattern: &str| {
            let mut builder = RegexBuilder::new(pattern);
            let compiled = builder.size_limit(COMPILED_BYTES_MAX).build();
            compiled.map_err(|_| InvalidIdPattern)
        };
        // The pattern is compiled without parentheses first, because `a)|(b` is valid only within them.
        compile(pattern)?;
        compile(&format!(r"\A(?:{pattern})\z")).map(IdPattern)
    }

    pub fn matches(&self, transactional_id: &str) -> bool {
        self.0.is_match(transactional_id)
    }
}

impl fmt::Display for InvalidIdPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the pattern for transactional ids is not a valid regular expression")
    }
}

impl std::error::Error for InvalidIdPattern {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_matches_as_a_whole() {
        let pattern = IdPattern::parse("a|orders-.*").unwrap();
        assert!(pattern.matches("a") && pattern.matches("orders-7"));
        assert!(!pattern.matches("ab") && !pattern.matches("my-orders-7"));
    }

    #[test]
    fn bad_patterns_are_refused() {
        let long = "a".repeat(64 << 10);
        for pattern in ["(", "a)|(b", "(?=a)", r"(a)\1", "((a{100}){100}){100}", &long] {
            assert_eq!(IdPattern::parse(pattern).unwrap_err(), InvalidIdPattern);
        }
    }
}
