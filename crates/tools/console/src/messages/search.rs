//! Finds messages by their text and fields.

use bytes::Bytes;
use strom_http_clients::registry::MessagePart;
use strom_record_filter::{Content, Filter, TextPattern};
use strom_records::{Headers, Record};

use super::deserializer::Deserializer;

/// The part of a message to search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SearchScope {
    #[default]
    Any,
    Key,
    Value,
    Header,
}

impl SearchScope {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "any" => Some(SearchScope::Any),
            "key" => Some(SearchScope::Key),
            "value" => Some(SearchScope::Value),
            "header" => Some(SearchScope::Header),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    text: TextPattern,
    scope: SearchScope,
    filter: Option<Filter>,
}

impl Search {
    pub(crate) fn new(text: &str, scope: SearchScope, filter: Option<Filter>) -> Self {
        Search {
            text: TextPattern::new(text),
            scope,
            filter,
        }
    }

    pub(crate) async fn matches(&self, record: &Record, deserializer: &Deserializer) -> bool {
        if !self.contains_text(record, deserializer).await {
            return false;
        }
        match &self.filter {
            Some(filter) => passes(filter, record, deserializer).await,
            None => true,
        }
    }

    async fn contains_text(&self, record: &Record, deserializer: &Deserializer) -> bool {
        let includes = |scope| self.scope == SearchScope::Any || self.scope == scope;
        let is_in = |part, bytes| self.is_in_content(part, bytes, &record.headers, deserializer);
        self.text.is_empty()
            || includes(SearchScope::Key) && is_in(MessagePart::Key, record.key.as_ref()).await
            || includes(SearchScope::Value) && is_in(MessagePart::Value, record.value.as_ref()).await
            || includes(SearchScope::Header)
                && record.headers.iter().any(|header| {
                    self.text.is_in(&header.key) || header.value.is_some_and(|value| self.text.is_in(&value))
                })
    }

    /// Masked fields are not searched. Otherwise, users could guess their values with searches.
    async fn is_in_content(
        &self,
        part: MessagePart,
        bytes: Option<&Bytes>,
        headers: &Headers,
        deserializer: &Deserializer,
    ) -> bool {
        let Some(bytes) = bytes else { return false };
        match self.text.is_in(bytes) {
            true if deserializer.has_no_masks() => true,
            // Most messages do not contain the text, and need no decoding.
            false if !deserializer.may_decode(part, bytes, headers) => false,
            _ => {
                let shown = deserializer.read(part, bytes, headers).await.shown;
                shown.is_some_and(|shown| self.text.is_in(&shown))
            }
        }
    }
}

/// The filter does not see masked fields, so users cannot guess their values.
async fn passes(filter: &Filter, record: &Record, deserializer: &Deserializer) -> bool {
    let mut payloads = [None, None];
    let parts = [
        (
            MessagePart::Key,
            record.key.as_ref().filter(|_| filter.reads_key()),
        ),
        (
            MessagePart::Value,
            record.value.as_ref().filter(|_| filter.reads_value()),
        ),
    ];
    for (payload, (part, bytes)) in payloads.iter_mut().zip(parts) {
        if let Some(bytes) = bytes {
            *payload = Some(deserializer.read(part, bytes, &record.headers).await);
        }
    }
    let [key, value] = payloads.each_ref().map(|payload| {
        let shown = payload.as_ref()?.shown.as_deref();
        Some(shown.map_or(Content::Hidden, Content::Shown))
    });
    filter.matches(key, value, &record.headers)
}

#[cfg(test)]
mod tests {
    use strom_records::{Batch, BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord};

    use super::super::masks::{MaskedFields, Masks};
    use super::*;

    fn record() -> Record {
        let mut builder = BatchBuilder::new();
        builder
            .push(&NewRecord {
                timestamp: 1,
                key: Some(b"Alice"),
                value: Some("{\"email\":\"a@b.example\",\"town\":\"Köln\"}".as_bytes()),
                headers: &[(b"trace", Some(b"\xff42"))],
            })
            .unwrap();
        let batch = Batch::first_of(&builder.build().unwrap()).unwrap().unwrap();
        batch
            .records(MAX_DECOMPRESSED_BYTES)
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
    }

    #[tokio::test]
    async fn search_respects_the_scope() {
        let plain = Deserializer::new(MaskedFields::default(), None);
        let finds = async |text, scope| Search::new(text, scope, None).matches(&record(), &plain).await;
        for (text, scope) in [
            ("ALICE", SearchScope::Key),
            ("KÖLN", SearchScope::Value),
            ("Trace", SearchScope::Header),
        ] {
            assert!(
                finds(text, scope).await && finds(text, SearchScope::Any).await,
                "{text}"
            );
        }
        assert!(finds("42", SearchScope::Header).await && finds("", SearchScope::Key).await);
        assert!(!finds("alice", SearchScope::Value).await && !finds("bob", SearchScope::Any).await);
    }

    #[tokio::test]
    async fn text_and_filter_must_both_match() {
        let plain = Deserializer::new(MaskedFields::default(), None);
        let finds = async |text, filter| {
            let filter = Filter::parse(filter).unwrap();
            Search::new(text, SearchScope::Any, Some(filter))
                .matches(&record(), &plain)
                .await
        };
        assert!(finds("köln", "town = \"Köln\"").await && finds("", "town != null").await);
        assert!(!finds("bonn", "town = \"Köln\"").await && !finds("köln", "town = \"Bonn\"").await);
    }

    #[tokio::test]
    async fn masked_fields_are_not_searched() {
        let masks = Masks::new(vec!["*:email".parse().unwrap()]).of_topic("people");
        let masked = Deserializer::new(masks, None);
        let finds = async |text| {
            Search::new(text, SearchScope::Value, None)
                .matches(&record(), &masked)
                .await
        };
        assert!(finds("köln").await && !finds("a@b").await);
        let kept = async |filter| passes(&Filter::parse(filter).unwrap(), &record(), &masked).await;
        assert!(kept("town = \"Köln\"").await);
        assert!(!kept("email contains \"a@b\"").await && !kept("value contains \"a@b\"").await);
        assert!(!kept("key = \"Alice\"").await, "the key is hidden");
    }
}
