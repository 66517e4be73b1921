//! Regular expressions in Java's syntax, for the settings and options in which Kafka takes them from an operator.
//!
//! Look-around, backreferences and possessive quantifiers need backtracking, which is limited. A search that reaches
//! the limit returns an error. Callers must then grant nothing.
//!
//! Unlike in Java, `(?i)` and `\b` apply to all of Unicode, and Unicode blocks such as `\p{InGreek}` are refused.

mod name_filter;
mod translation;

use std::sync::Arc;

use fancy_regex::{Expr, Regex, RegexBuilder};
use thiserror::Error;

pub use crate::name_filter::NameFilter;
use crate::translation::translated;

const BACKTRACKS_MAX: usize = 1_000_000;
/// The default of the crate `regex`.
const COMPILED_BYTES_MAX: usize = 10 << 20;
/// The library's default for the states that searches keep.
const SEARCH_CACHE_BYTES_MAX: usize = 2 << 20;

/// A compiled expression. Cheap to clone.
#[derive(Clone, Debug)]
pub struct JavaRegex {
    /// Matches only a whole text.
    whole: Arc<Regex>,
    /// Finds occurrences in a text.
    occurrences: Arc<Regex>,
}

#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{pattern} is not a valid regular expression: {problem}")]
pub struct InvalidRegex {
    pattern: String,
    problem: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the regular expression needs too much backtracking")]
pub struct BacktrackLimit;

impl JavaRegex {
    pub fn new(pattern: &str) -> Result<Self, InvalidRegex> {
        Self::with_size_limit(pattern, COMPILED_BYTES_MAX)
    }

    /// `bytes_max` limits the memory of each piece of the expression that needs no backtracking, and again that of its
    /// searches.
    pub fn with_size_limit(pattern: &str, bytes_max: usize) -> Result<Self, InvalidRegex> {
        Self::with_limits(pattern, bytes_max, BACKTRACKS_MAX)
    }

    /// For expressions that run for each record, and so may backtrack less in each search.
    pub fn with_limits(pattern: &str, bytes_max: usize, backtracks_max: usize) -> Result<Self, InvalidRegex> {
        let compile = |text: &str| {
            let mut builder = RegexBuilder::new(text);
            builder
                .backtrack_limit(backtracks_max)
                .delegate_size_limit(bytes_max)
                .delegate_dfa_size_limit(bytes_max.min(SEARCH_CACHE_BYTES_MAX));
            builder.build().map(Arc::new).map_err(|error| InvalidRegex {
                pattern: pattern.to_owned(),
                problem: match pattern.contains("{In") {
                    true => {
                        format!(r"{error}; instead of a Unicode block, write its range: [\x{{0}}-\x{{7f}}]")
                    }
                    false => error.to_string(),
                },
            })
        };
        let text = translated(pattern);
        // Java has none, and the library would expand recursive ones to millions of copies.
        let is_call = |expression: &Expr| matches!(expression, Expr::SubroutineCall(_));
        if Expr::parse_tree(&text).is_ok_and(|tree| tree.expr.has_descendant_or_self(is_call)) {
            return Err(InvalidRegex {
                pattern: pattern.to_owned(),
                problem: "subroutine calls are not supported".to_owned(),
            });
        }
        Ok(JavaRegex {
            occurrences: compile(&text)?,
            whole: compile(&format!(r"\A(?:{text})\z"))?,
        })
    }

    /// Whether the whole text matches, like Java's `Matcher.matches`.
    pub fn matches(&self, text: &str) -> Result<bool, BacktrackLimit> {
        self.whole.is_match(text).map_err(|_| BacktrackLimit)
    }

    /// Whether a part of the text matches, like Java's `Matcher.find`. As in Java, `$` also matches before a line break
    /// at the end. Unlike in Java, so does `\z`.
    pub fn is_found_in(&self, text: &str) -> Result<bool, BacktrackLimit> {
        let find = |text: &str| self.occurrences.is_match(text).map_err(|_| BacktrackLimit);
        let line = text.strip_suffix("\r\n");
        let line = line.or_else(|| text.strip_suffix(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']));
        Ok(find(text)? || line.map_or(Ok(false), find)?)
    }

    /// The number of capturing groups.
    pub fn group_count(&self) -> usize {
        self.occurrences.captures_len().saturating_sub(1)
    }

    pub fn group_number(&self, name: &str) -> Option<usize> {
        self.occurrences
            .capture_names()
            .position(|known| known == Some(name))
    }

    /// Works like Java's `String.replaceAll`, which also replaces an empty match directly after another match.
    /// `replacement` gets the whole match and its groups. A group that took no part in the match is empty.
    pub fn replace_all(
        &self,
        text: &str,
        replacement: impl Fn(&[&str]) -> String,
    ) -> Result<String, BacktrackLimit> {
        let mut out = String::new();
        let (mut copied, mut from) = (0, 0);
        while from <= text.len()
            && let Some(found) = self
                .occurrences
                .captures_from_pos(text, from)
                .map_err(|_| BacktrackLimit)?
            && let Some(whole) = found.get(0)
        {
            let groups: Vec<&str> = found
                .iter()
                .map(|group| group.map_or("", |group| group.as_str()))
                .collect();
            out.push_str(text.get(copied..whole.start()).unwrap_or_default());
            out.push_str(&replacement(&groups));
            copied = whole.end();
            let next = text.get(copied..).and_then(|rest| rest.chars().next());
            from = match whole.range().is_empty() {
                true => copied + next.map_or(1, char::len_utf8),
                false => copied,
            };
        }
        out.push_str(text.get(copied..).unwrap_or_default());
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_mean_the_same_as_in_java() {
        for (pattern, matching, other) in [
            (r"(?!admin)\w+", "alice", "admin2"),
            (r"(?=.*\d).+", "a1", "ab"),
            (r".+(?<!-test)", "a-live", "a-test"),
            (r".*(?<=^a|bc)d", "xbcd", "xcd"),
            (r"(\w+)=\1", "a=a", "a=b"),
            (r"(?<x>\w+)=\k<x>", "a=a", "a=b"),
            (r"a*+ab|c", "c", "aab"),
            (r"(?>a|ab)c", "ac", "abc"),
            (r"\w+", "a_1", "ä"),
            (r"(?U)\w+", "ä", "-"),
            (r"[\s-.]+", " -.", "+"),
            (r"[\w&&[^b]]+", "ac", "ab"),
            (r"[].]+", "].", "a"),
            (r"[\Qa-c]\E]+", "a-c]", "b"),
            (r"\Q.*\E\<", ".*<", "a<"),
            (r"\h\H", " a", "aa"),
            (r"\v\V", "\na", "\n\n"),
            (r"\0101\0400\cI", "A 0\t", "A"),
            (r"\p{Alpha}\P{Alpha}", "aä", "aa"),
            (r"\p{javaLowerCase}\p{IsAlphabetic}", "äÖ", "Ää"),
            (r"(?s:.).", "\na", "a\n"),
            (r"((?s).).", "\na", "a\n"),
            (r"(?d).", "\r", "\n"),
            (r"(?iu)a(?-is)b", "Ab", "AB"),
            ("(?x) a # ( [\n [b c] \\  # the end", "ab ", "a  "),
            (r"(?x: a ) #", "a #", "a"),
        ] {
            let regex = JavaRegex::new(pattern).unwrap();
            assert_eq!(regex.matches(matching), Ok(true), "{pattern}");
            assert_eq!(regex.matches(other), Ok(false), "{pattern}");
        }
    }

    #[test]
    fn subroutine_calls_are_refused() {
        for pattern in [
            r"(a\g<1>?)",
            r"(?<x>a)\g<x>",
            r"(?P<x>a)(?P>x)",
            r"a\g<0>?",
            r"(?x)(a) \g<1> # call",
        ] {
            assert!(JavaRegex::new(pattern).is_err(), "{pattern}");
        }
    }

    #[test]
    fn invalid_expressions_are_refused() {
        for pattern in ["(", "a)|(b", "[a", "a\\", "(?z)"] {
            assert!(JavaRegex::new(pattern).is_err(), "{pattern}");
        }
        let block = JavaRegex::new(r"\p{InBasicLatin}").unwrap_err();
        assert!(block.to_string().contains("Unicode block"), "{block}");
    }

    #[test]
    fn backtracking_is_limited() {
        let regex = JavaRegex::new(r"(a|b|ab)*\1c").unwrap();
        let text = "ab".repeat(40) + "xc";
        assert_eq!(regex.matches(&text), Err(BacktrackLimit));
        assert_eq!(regex.replace_all(&text, |_| String::new()), Err(BacktrackLimit));
    }
}
