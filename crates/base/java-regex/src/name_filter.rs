//! Selects names by regular expressions.
//!
//! Stored expressions must keep their meaning. So an expression is read in the syntax of the crate `regex` if it is
//! valid there, and in Java's otherwise.

use regex::{RegexSet, RegexSetBuilder};

use crate::{BacktrackLimit, JavaRegex};

/// Limit for the memory of one filter's compiled expressions.
const COMPILED_BYTES_MAX: usize = 4 << 20;
/// Limits for expressions that may backtrack: their total length in a list, each compiled piece, and the names.
const JAVA_PATTERN_BYTES_MAX: usize = 1 << 10;
const JAVA_COMPILED_BYTES_MAX: usize = 256 << 10;
const JAVA_NAME_BYTES_MAX: usize = 1 << 10;

/// The names that match an included expression and no excluded one. Expressions match whole names.
#[derive(Clone, Debug, Default)]
pub struct NameFilter {
    included: Patterns,
    excluded: Patterns,
}

impl NameFilter {
    /// The error names the invalid expression.
    pub fn new(included: &[String], excluded: &[String]) -> Result<Self, String> {
        Ok(NameFilter {
            included: Patterns::new(included)?,
            excluded: Patterns::new(excluded)?,
        })
    }

    /// A name that needs too much backtracking is not selected.
    pub fn selects(&self, name: &str) -> bool {
        self.included.matches(name) == Ok(true) && self.excluded.matches(name) == Ok(false)
    }

    /// Like [`selects`](Self::selects), but never for an internal topic. Each cluster has its own.
    pub fn selects_topic(&self, name: &str) -> bool {
        !name.starts_with("__") && self.selects(name)
    }

    /// Whether an expression has syntax that only Java knows, such as look-around.
    pub fn has_java_syntax(&self) -> bool {
        !(self.included.java.is_empty() && self.excluded.java.is_empty())
    }
}

#[derive(Clone, Debug, Default)]
struct Patterns {
    linear: RegexSet,
    java: Vec<JavaRegex>,
}

impl Patterns {
    fn new(patterns: &[String]) -> Result<Self, String> {
        let compile = |patterns: &[&String]| {
            let whole = patterns.iter().map(|pattern| format!("^(?:{pattern})$"));
            RegexSetBuilder::new(whole).size_limit(COMPILED_BYTES_MAX).build()
        };
        // With a limit of 0, the expression is parsed but not compiled.
        let is_java = |pattern: &&String| {
            let parsed = RegexSetBuilder::new([format!("^(?:{pattern})$")])
                .size_limit(0)
                .build();
            matches!(parsed, Err(regex::Error::Syntax(_)))
        };
        let (java, linear): (Vec<&String>, Vec<&String>) = patterns.iter().partition(is_java);
        if java.iter().map(|pattern| pattern.len()).sum::<usize>() > JAVA_PATTERN_BYTES_MAX {
            return Err(format!(
                "Invalid expressions, or those with look-around, have over {JAVA_PATTERN_BYTES_MAX} bytes."
            ));
        }
        let java = java.into_iter().map(|pattern| {
            JavaRegex::with_size_limit(pattern, JAVA_COMPILED_BYTES_MAX).map_err(|error| error.to_string())
        });
        Ok(Patterns {
            java: java.collect::<Result<_, _>>()?,
            linear: compile(&linear).map_err(|_| "The regular expressions are too large.".to_owned())?,
        })
    }

    fn matches(&self, name: &str) -> Result<bool, BacktrackLimit> {
        if self.linear.is_match(name) {
            return Ok(true);
        }
        for pattern in &self.java {
            if name.len() > JAVA_NAME_BYTES_MAX {
                return Err(BacktrackLimit);
            }
            if pattern.matches(name)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(included: &[&str], excluded: &[&str]) -> Result<NameFilter, String> {
        let owned = |patterns: &[&str]| -> Vec<String> { patterns.iter().map(|&p| p.to_owned()).collect() };
        NameFilter::new(&owned(included), &owned(excluded))
    }

    #[test]
    fn whole_names_are_selected() {
        let topics = filter(&["orders|clicks", "shop\\..*"], &[".*-tmp"]).unwrap();
        for (name, is_selected) in [
            ("orders", true),
            ("clicks", true),
            ("orders-2", false),
            ("shop.carts", true),
            ("shop.carts-tmp", false),
        ] {
            assert_eq!(topics.selects(name), is_selected, "{name}");
        }
        assert!(!filter(&[], &[]).unwrap().selects("orders"));
    }

    #[test]
    fn errors_name_the_invalid_expression() {
        let error = filter(&["orders", "clicks["], &[]).unwrap_err();
        assert!(error.starts_with("clicks[ is not a valid"), "{error}");
        assert!(filter(&["(((a{900}){900}){900})"], &[]).is_err());
    }

    #[test]
    fn only_expressions_that_were_invalid_are_read_as_javas() {
        let java = filter(&["_schemas", "(?!_).*"], &[r"\Qa.b\E"]).unwrap();
        assert!(java.has_java_syntax());
        let selected = ["_schemas", "_other", "a.b", "a-b"].map(|name| java.selects(name));
        assert_eq!(selected, [true, false, false, true]);
        // Java would select neither name.
        let stored = filter(&[r"\w", "a*+ab"], &[]).unwrap();
        assert!(!stored.has_java_syntax() && stored.selects("ä") && stored.selects("aab"));
    }

    #[test]
    fn a_name_that_needs_too_much_backtracking_is_not_selected() {
        let groups = filter(&[".*"], &[r"(a|b|ab)*\1c"]).unwrap();
        assert!(groups.selects("abx"));
        assert!(!groups.selects(&("ab".repeat(40) + "xc")));
        assert!(!groups.selects(&"x".repeat(JAVA_NAME_BYTES_MAX + 1)));
    }
}
