//! Checks messages with JSON Schema, drafts 4 to 2020-12.
//!
//! The check must not be stricter than the serializers of applications. So numbers are compared as decimals, `format`
//! is only an annotation, and a rule that cannot be checked is skipped with a warning.
//!
//! [`JsonSchema`] is for the console, and takes any text. [`ValidJsonSchema`] is for the registry.

mod compatibility;
mod documents;
mod graph;
mod numbers;
mod pattern;
#[cfg(test)]
mod tests;
mod valid;
mod validation;

use std::collections::HashSet;
use std::sync::Arc;

use jsonschema::ValidationError;
use jsonschema::error::ValidationErrorKind;
use jsonschema::paths::LocationSegment;
use strom_java_regex::BacktrackLimit;

use self::documents::Documents;
use self::numbers::Numbers;
pub use self::valid::ValidJsonSchema;
use super::definition::Source;
use super::encode_error::EncodeError;
use crate::exact_json::ExactJson;

/// The library's errors can quote long parts of the schema.
const REASON_CHARS_MAX: usize = 300;

#[derive(Debug)]
pub struct JsonSchema {
    title: Option<String>,
    /// The references come first, and the schema itself is last.
    sources: Vec<Source>,
}

impl JsonSchema {
    pub(super) fn new(sources: &[Source]) -> Self {
        let own = sources
            .last()
            .and_then(|own| ExactJson::parse(own.content()).ok());
        JsonSchema {
            title: own.and_then(|own| Some(own.get("title")?.as_str()?.to_owned())),
            sources: sources.to_vec(),
        }
    }

    pub(super) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// Returns a warning if a rule could not be checked.
    pub(super) fn check(&self, json: &ExactJson) -> Result<Option<String>, EncodeError> {
        let mut numbers = Numbers::default();
        let message = numbers.convert(json);
        let mut parsed = Vec::new();
        for source in &self.sources {
            let document = ExactJson::parse(source.content());
            let document =
                document.map_err(|error| EncodeError::new(format!("the schema cannot be used: {error}")))?;
            parsed.push((source.name.as_str(), numbers.convert(&document)));
        }
        let numbers = Arc::new(numbers);
        let warning = |what: &str| format!("The console cannot check {what}. The message may not match it.");
        let compiled = match Documents::new(parsed, Arc::clone(&numbers)).compile() {
            Ok(compiled) => compiled,
            Err(error) => {
                return Ok(Some(warning(&format!(
                    "this schema ({})",
                    reason(&error, &numbers)
                ))));
            }
        };
        // Inside `not`, `oneOf` and `if`, a rule that holds can cause an error. So errors must occur both ways.
        let place =
            |error: &ValidationError<'_>| format!("{} {}", error.schema_path(), error.instance_path());
        let confirmed: Option<HashSet<String>> = compiled.if_skipped_fail.as_ref().map(|validator| {
            validator
                .iter_errors(&message)
                .map(|error| place(&error))
                .collect()
        });
        let mut skipped = compiled.first_skipped;
        for error in compiled.if_skipped_hold.iter_errors(&message) {
            if matches!(error.kind(), ValidationErrorKind::BacktrackLimitExceeded { .. })
                || error.to_string() == BacktrackLimit.to_string()
            {
                skipped = Some(format!("the rule at {}", error.schema_path()));
            } else if confirmed
                .as_ref()
                .is_none_or(|places| places.contains(&place(&error)))
            {
                return Err(mistake(&error, &numbers));
            }
        }
        Ok(skipped.as_deref().map(warning))
    }
}

fn mistake(error: &ValidationError<'_>, numbers: &Numbers) -> EncodeError {
    let depth = |error: &ValidationError<'_>| error.instance_path().segments().count();
    // The alternative that fails deepest in the message is probably the intended one.
    if let ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context } =
        error.kind()
        && let Some(cause) = context.iter().flatten().rev().max_by_key(|cause| depth(cause))
        && depth(cause) > depth(error)
    {
        return mistake(cause, numbers);
    }
    let inner = match error.kind() {
        ValidationErrorKind::Required { property } => {
            EncodeError::new("this field is missing").inside(property.as_str().unwrap_or_default())
        }
        _ => EncodeError::new(reason(error, numbers)),
    };
    error
        .instance_path()
        .iter()
        .rev()
        .fold(inner, |inner, step| match step {
            LocationSegment::Property(name) => inner.inside(&name),
            LocationSegment::Index(index) => inner.at(index),
        })
}

fn reason(error: &ValidationError<'_>, numbers: &Numbers) -> String {
    let text: String = error
        .masked_with("the value")
        .to_string()
        .chars()
        .take(REASON_CHARS_MAX)
        .collect();
    numbers.restore(&text)
}
