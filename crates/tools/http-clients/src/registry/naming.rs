//! Finds the topic of a subject by its name. Confluent's serializers name subjects after topics, record types or both.

use serde::Serialize;
use strom_schema_formats::MessagePart;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SubjectTopic {
    pub topic: String,
    /// `None` if the subject is named after a record type, which can be used in keys and values.
    pub part: Option<MessagePart>,
}

/// The topic that uses a subject, among those that `exists` knows: `orders` for `orders-value`, and for
/// `orders-shop.Order` (TopicRecordNameStrategy). Subjects with only the name of a record type have no topic.
pub fn subject_topic(subject: &str, exists: impl Fn(&str) -> bool) -> Option<SubjectTopic> {
    let by_suffix = [("-value", MessagePart::Value), ("-key", MessagePart::Key)];
    let by_suffix = by_suffix
        .into_iter()
        .find_map(|(suffix, part)| Some((subject.strip_suffix(suffix)?, Some(part))));
    let by_record = subject
        .rsplit_once('-')
        .filter(|(_, record)| is_type_name(record))
        .map(|(topic, _)| (topic, None));
    let mut candidates = by_suffix.into_iter().chain(by_record);
    let (topic, part) = candidates.find(|(topic, _)| exists(topic))?;
    Some(SubjectTopic {
        topic: topic.to_owned(),
        part,
    })
}

/// Names of Avro records and Protobuf messages consist of identifiers with dots between them.
fn is_type_name(text: &str) -> bool {
    let is_identifier = |part: &str| {
        let mut letters = part.chars();
        letters
            .next()
            .is_some_and(|first| first.is_alphabetic() || first == '_')
            && letters.all(|letter| letter.is_alphanumeric() || letter == '_')
    };
    text.split('.').all(is_identifier)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_assigned_to_topics() {
        let exists = |topic: &str| ["orders", "orders-eu", "a-value"].contains(&topic);
        let found =
            |subject: &str| subject_topic(subject, exists).map(|found| (found.topic.clone(), found.part));
        let expected = |topic: &str, part| Some((topic.to_owned(), part));
        assert_eq!(
            found("orders-value"),
            expected("orders", Some(MessagePart::Value))
        );
        assert_eq!(
            found("orders-eu-key"),
            expected("orders-eu", Some(MessagePart::Key))
        );
        assert_eq!(found("orders-shop.Order"), expected("orders", None));
        assert_eq!(
            found("a-value-value"),
            expected("a-value", Some(MessagePart::Value))
        );
        for other in ["shop.Order", "returns-value", "orders", "orders-1st", ""] {
            assert_eq!(found(other), None, "{other}");
        }
    }
}
