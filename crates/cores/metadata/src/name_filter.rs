//! Selects names by regular expressions.

use regex::{RegexSet, RegexSetBuilder};

/// Limit for the memory of one filter's compiled expressions.
const COMPILED_BYTES_MAX: usize = 4 << 20;

/// The names that match an included expression and no excluded one. Expressions match whole names.
#[derive(Clone, Debug, Default)]
pub struct NameFilter {
    included: RegexSet,
    excluded: RegexSet,
}

impl NameFilter {
    /// The error names the invalid expression.
    pub fn new(included: &[String], excluded: &[String]) -> Result<Self, String> {
        Ok(NameFilter {
            included: compiled(included)?,
            excluded: compiled(excluded)?,
        })
    }

    pub fn selects(&self, name: &str) -> bool {
        self.included.is_match(name) && !self.excluded.is_match(name)
    }
}

fn compiled(patterns: &[String]) -> Result<RegexSet, String> {
    let compile = |patterns: &[String]| {
        let whole = patterns.iter().map(|pattern| format!("^(?:{pattern})$"));
        RegexSetBuilder::new(whole).size_limit(COMPILED_BYTES_MAX).build()
    };
    compile(patterns).map_err(|error| {
        let is_invalid = |pattern: &&String| compile(std::slice::from_ref(*pattern)).is_err();
        match patterns.iter().find(is_invalid) {
            // The other lines of the message show where the expression is wrong.
            Some(pattern) => format!(
                "{pattern:?} is not a valid regular expression: {}",
                last_line(&error)
            ),
            None => "The regular expressions are too large.".to_owned(),
        }
    })
}

fn last_line(error: &regex::Error) -> String {
    let text = error.to_string();
    let line = text.lines().last().unwrap_or_default();
    line.trim_start_matches("error: ").to_owned()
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
        assert!(error.starts_with("\"clicks[\" is not a valid"), "{error}");
        assert!(filter(&["(((a{900}){900}){900})"], &[]).is_err());
    }
}
