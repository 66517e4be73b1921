//! Checks the keyword `pattern` with Java's regular expressions, like Confluent's serializers.

use jsonschema::{Keyword, ValidationError, ValidationOptions};
use serde_json::Value;
use strom_java_regex::JavaRegex;

/// Replaces the library's keyword.
pub(super) fn with_java_patterns(options: ValidationOptions<'_>) -> ValidationOptions<'_> {
    options.with_keyword("pattern", |_, pattern, _| {
        let Some(Ok(regex)) = pattern.as_str().map(JavaRegex::new) else {
            return Err(ValidationError::custom("invalid pattern"));
        };
        Ok(Box::new(Pattern {
            text: pattern.to_string(),
            regex,
        }))
    })
}

struct Pattern {
    text: String,
    regex: JavaRegex,
}

impl<'i> Keyword<'i> for Pattern {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        let reason = match value.as_str().map(|text| self.regex.is_found_in(text)) {
            None | Some(Ok(true)) => return Ok(()),
            Some(Ok(false)) => format!("the value does not match {}", self.text),
            Some(Err(limit)) => limit.to_string(),
        };
        Err(ValidationError::custom(reason))
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        self.validate(value).is_ok()
    }
}
