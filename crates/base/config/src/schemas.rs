//! The topic configs of the schema registry and of schema validation.

use crate::value::is_true;

/// The default topic of Confluent's registry, of Karapace and of Strom's registry.
pub const SCHEMAS_TOPIC: &str = "_schemas";
/// Topic config: the topic belongs to Strom's schema registry.
pub const SCHEMA_REGISTRY: &str = "strom.schema.registry";
const KEY_VALIDATION: &str = "confluent.key.schema.validation";
const VALUE_VALIDATION: &str = "confluent.value.schema.validation";
const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";
const CONTEXT: &str = "confluent.schema.validation.context.name";
const PAYLOAD: &str = "strom.schema.validation.payload";
const ACTION: &str = "strom.schema.validation.action";

/// Whether this topic config concerns the schema registry or schema validation.
pub fn is_schema_config(name: &str) -> bool {
    [
        SCHEMA_REGISTRY,
        KEY_VALIDATION,
        VALUE_VALIDATION,
        KEY_STRATEGY,
        VALUE_STRATEGY,
        CONTEXT,
        PAYLOAD,
        ACTION,
    ]
    .contains(&name)
}

/// How the subject of a key or value is derived. These are the strategies of Confluent's serializers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectNameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The full name of the record type.
    Record,
    /// `TOPIC-` and the full name of the record type.
    TopicRecord,
}

impl SubjectNameStrategy {
    fn of_class(class: Option<&str>) -> Self {
        match class {
            Some("io.confluent.kafka.serializers.subject.RecordNameStrategy") => Self::Record,
            Some("io.confluent.kafka.serializers.subject.TopicRecordNameStrategy") => Self::TopicRecord,
            _ => Self::Topic,
        }
    }
}

/// How gateways validate the records of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaValidation {
    /// `None` = keys are not validated.
    pub key: Option<SubjectNameStrategy>,
    /// `None` = values are not validated.
    pub value: Option<SubjectNameStrategy>,
    /// The only context whose subjects count, such as `.staging`.
    pub context: Option<String>,
    /// Whether keys and values are also decoded with their schemas.
    pub checks_payload: bool,
    /// `false` = violations are only counted and logged.
    pub rejects: bool,
}

impl SchemaValidation {
    /// `false` if it is enough to know the subjects of an id.
    pub fn needs_parsed_schemas(&self) -> bool {
        let mut strategies = self.key.iter().chain(&self.value);
        self.checks_payload || strategies.any(|strategy| *strategy != SubjectNameStrategy::Topic)
    }

    /// `own` looks up a config of the topic, which was checked when it was set. Returns `None` if neither keys nor
    /// values are validated.
    pub fn of<'a>(own: impl Fn(&str) -> Option<&'a String>) -> Option<Self> {
        let text = |name| own(name).map(|value| value.trim());
        let is_enabled = |name| text(name).is_some_and(is_true);
        let strategy =
            |validation, class| is_enabled(validation).then(|| SubjectNameStrategy::of_class(text(class)));
        let key = strategy(KEY_VALIDATION, KEY_STRATEGY);
        let value = strategy(VALUE_VALIDATION, VALUE_STRATEGY);
        key.or(value).map(|_| SchemaValidation {
            key,
            value,
            context: text(CONTEXT)
                .filter(|name| !["", "default"].contains(name))
                .map(str::to_owned),
            checks_payload: is_enabled(PAYLOAD),
            rejects: text(ACTION) != Some("report"),
        })
    }
}
