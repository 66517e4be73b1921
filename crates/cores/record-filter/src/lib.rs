//! Filters records by their fields: `total > 490 and address.city = "Oslo"`.

mod comparison;
mod fields;
mod parser;
#[cfg(test)]
mod tests;
mod text_pattern;

use serde::de::DeserializeSeed;
use strom_records::Headers;

use self::comparison::{Comparison, FieldSource, FieldValue};
use self::fields::{ComparisonSet, FieldReader};
pub use self::text_pattern::TextPattern;

/// A key or a value that is not null.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    Shown(&'a [u8]),
    /// It exists, but the user may not see it.
    Hidden,
}

#[derive(Clone, Debug)]
pub struct Filter {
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
pub struct FilterError {
    /// Index of the first wrong character.
    pub position: usize,
    pub message: String,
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
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        let (comparisons, condition) = parser::parse(text)?;
        Ok(Filter {
            comparisons,
            condition,
        })
    }

    /// Whether the result depends on the key. If not, the key need not be decoded.
    pub fn reads_key(&self) -> bool {
        !self.comparisons_of(FieldSource::Key).is_empty()
    }

    pub fn reads_value(&self) -> bool {
        !self.comparisons_of(FieldSource::Value).is_empty()
    }

    pub fn matches(&self, key: Option<Content<'_>>, value: Option<Content<'_>>, headers: &Headers) -> bool {
        let mut holding = ComparisonSet::default();
        for (source, content) in [(FieldSource::Key, key), (FieldSource::Value, value)] {
            let open = self.comparisons_of(source);
            let shown = match content.filter(|_| !open.is_empty()) {
                Some(Content::Shown(bytes)) => Some(bytes),
                Some(Content::Hidden) => None,
                None => continue,
            };
            self.test_fields(shown, open, &mut holding);
            self.test_whole(shown, open, &mut holding);
        }
        if !self.comparisons_of(FieldSource::Header).is_empty() {
            self.test_headers(headers, &mut holding);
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

    fn test_headers(&self, headers: &Headers, holding: &mut ComparisonSet) {
        for header in headers.iter() {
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
