//! Filters messages by their fields: `total > 490 and address.city = "Oslo"`.

mod comparison;
mod fields;
mod parser;
#[cfg(test)]
mod tests;

use serde::de::DeserializeSeed;
use strom_http_clients::registry::MessagePart;
use strom_records::Record;

use self::comparison::{Comparison, FieldSource, FieldValue};
use self::fields::{ComparisonSet, FieldReader};
use super::deserializer::Deserializer;

#[derive(Clone, Debug)]
pub(crate) struct Filter {
    comparisons: Vec<Comparison>,
    condition: Condition,
}

/// Combines comparisons, which are referred to by their index.
#[derive(Clone, Debug)]
enum Condition {
    Comparison(usize),
    Not(Box<Condition>),
    All(Vec<Condition>),
    Any(Vec<Condition>),
}

/// A mistake in a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FilterError {
    /// Index of the first wrong character.
    pub(crate) position: usize,
    pub(crate) message: String,
}

impl Condition {
    fn holds(&self, holding: ComparisonSet) -> bool {
        match self {
            Condition::Comparison(index) => holding.contains(*index),
            Condition::Not(condition) => !condition.holds(holding),
            Condition::All(conditions) => conditions.iter().all(|condition| condition.holds(holding)),
            Condition::Any(conditions) => conditions.iter().any(|condition| condition.holds(holding)),
        }
    }
}

impl Filter {
    pub(crate) fn parse(text: &str) -> Result<Self, FilterError> {
        let (comparisons, condition) = parser::parse(text)?;
        Ok(Filter {
            comparisons,
            condition,
        })
    }

    pub(crate) async fn matches(&self, record: &Record, deserializer: &Deserializer) -> bool {
        let mut holding = ComparisonSet::default();
        for (source, part, bytes) in [
            (FieldSource::Key, MessagePart::Key, &record.key),
            (FieldSource::Value, MessagePart::Value, &record.value),
        ] {
            let open = self.comparisons_of(source);
            if let Some(bytes) = bytes.as_ref().filter(|_| !open.is_empty()) {
                // Masked fields are not visible here, so users cannot guess their values.
                let shown = deserializer.read(part, bytes, &record.headers).await.shown;
                self.test_fields(shown.as_deref(), open, &mut holding);
                self.test_whole(shown.as_deref(), open, &mut holding);
            }
        }
        if !self.comparisons_of(FieldSource::Header).is_empty() {
            self.test_headers(record, &mut holding);
        }
        self.condition.holds(holding)
    }

    fn comparisons_of(&self, source: FieldSource) -> ComparisonSet {
        let mut found = ComparisonSet::default();
        for (index, comparison) in self.comparisons.iter().enumerate() {
            if comparison.source == source {
                found.insert(index);
            }
        }
        found
    }

    /// Tests the fields of JSON.
    fn test_fields(&self, shown: Option<&[u8]>, open: ComparisonSet, holding: &mut ComparisonSet) {
        let mut found = ComparisonSet::default();
        let fields = FieldReader {
            comparisons: &self.comparisons,
            open,
            depth: 0,
            holding: &mut found,
        };
        let mut json = serde_json::Deserializer::from_slice(shown.unwrap_or_default());
        if fields.deserialize(&mut json).and_then(|()| json.end()).is_ok() {
            holding.add(found);
        }
    }

    /// Tests comparisons with the whole key or value.
    fn test_whole(&self, shown: Option<&[u8]>, open: ComparisonSet, holding: &mut ComparisonSet) {
        for (index, comparison) in self.comparisons.iter().enumerate() {
            if open.contains(index) && comparison.path.is_empty() && comparison.holds(text_value(shown)) {
                holding.insert(index);
            }
        }
    }

    fn test_headers(&self, record: &Record, holding: &mut ComparisonSet) {
        for header in record.headers.iter() {
            let Some(value) = &header.value else { continue };
            for (index, comparison) in self.comparisons.iter().enumerate() {
                let is_named = comparison.source == FieldSource::Header
                    && comparison.path.iter().any(|name| name.as_bytes() == header.key);
                if is_named && comparison.holds(text_value(Some(value))) {
                    holding.insert(index);
                }
            }
        }
    }
}

/// Binary and hidden data only exists, but cannot be compared.
fn text_value(bytes: Option<&[u8]>) -> FieldValue<'_> {
    match bytes.map(std::str::from_utf8) {
        Some(Ok(text)) => FieldValue::Text(text),
        _ => FieldValue::Composite,
    }
}
