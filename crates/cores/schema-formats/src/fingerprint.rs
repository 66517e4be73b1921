//! Recognizes a schema that is written in another way.

use std::hash::{Hash, Hasher};

use ring::digest::{Context, SHA256};

use crate::decimal::Decimal;
use crate::exact_json::{ExactJson, JsonObject};

/// Equal for texts that mean the same schema. It differs between releases and platforms, so it must not be stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(Vec<u8>);

impl Fingerprint {
    /// For a schema that cannot be parsed. It ignores only whitespace, the order of keys and the spelling of numbers.
    pub fn of_json(text: &str) -> Option<Self> {
        let mut builder = FingerprintBuilder::new();
        builder.add_json(&ExactJson::parse(text).ok()?);
        Some(builder.build())
    }
}

/// Collects the parts of a schema. No sequence of parts is the beginning of another one.
pub(crate) struct FingerprintBuilder(Context);

impl FingerprintBuilder {
    pub(crate) fn new() -> Self {
        FingerprintBuilder(Context::new(&SHA256))
    }

    pub(crate) fn add(&mut self, part: impl Hash) {
        part.hash(self);
    }

    /// Ignores the order of keys and the spelling of numbers.
    pub(crate) fn add_json(&mut self, json: &ExactJson) {
        self.add(std::mem::discriminant(json));
        match json {
            ExactJson::Null => {}
            ExactJson::Boolean(value) => self.add(value),
            ExactJson::Number(text) => self.add(Decimal::parse(text).ok_or(text)),
            ExactJson::Text(text) => self.add(text),
            ExactJson::Array(items) => {
                self.add(items.len());
                items.iter().for_each(|item| self.add_json(item));
            }
            ExactJson::Object(object) => self.add_entries(object, |_| true),
        }
    }

    pub(crate) fn add_entries(&mut self, object: &JsonObject, counts: impl Fn(&str) -> bool) {
        let mut entries: Vec<_> = object.iter().filter(|(key, _)| counts(key)).collect();
        entries.sort_by_key(|(key, _)| *key);
        self.add(entries.len());
        for (key, value) in entries {
            self.add(key);
            self.add_json(value);
        }
    }

    pub(crate) fn build(self) -> Fingerprint {
        Fingerprint(self.0.finish().as_ref().to_vec())
    }
}

impl Hasher for FingerprintBuilder {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let digest = self.0.clone().finish();
        digest
            .as_ref()
            .first_chunk()
            .copied()
            .map_or(0, u64::from_le_bytes)
    }
}
