//! Finds the subjects of a topic, and their versions with a schema id.

use strom_config::SubjectNameStrategy;
use strom_schema_formats::{MessagePart, SchemaId};

use crate::registry::Registry;
use crate::schema::SchemaVersion;
use crate::subject::{Context, Subject};

pub(super) struct TopicSubjects<'a> {
    registry: &'a Registry,
    topic: &'a str,
    context: Context,
    /// The topic names no context.
    searches_contexts: bool,
}

impl<'a> TopicSubjects<'a> {
    pub(super) fn new(registry: &'a Registry, topic: &'a str, context: Option<&str>) -> Self {
        TopicSubjects {
            registry,
            topic,
            context: context.map(Context::parse).unwrap_or_default(),
            searches_contexts: context.is_none(),
        }
    }

    /// The subject that a serializer with this strategy uses.
    pub(super) fn subject(
        &self,
        part: MessagePart,
        strategy: SubjectNameStrategy,
        record_name: &str,
    ) -> Subject {
        self.context.subject(&match strategy {
            SubjectNameStrategy::Topic => part.subject(self.topic),
            SubjectNameStrategy::Record => record_name.to_owned(),
            SubjectNameStrategy::TopicRecord => format!("{}-{record_name}", self.topic),
        })
    }

    /// For a subject that is named after the topic. Tries the contexts in the same order as a deserializer's request.
    pub(super) fn own_version(&self, subject: &Subject, id: SchemaId) -> Option<&'a SchemaVersion> {
        let namesakes = self.registry.namesakes(subject);
        let first = namesakes
            .take_while(|namesake| self.searches_contexts || namesake == subject)
            .map(|namesake| self.registry.resolve_alias(&namesake))
            .find(|namesake| self.versions(namesake, id).next().is_some())?;
        self.version(&first, id)
    }

    /// A version of any subject in the topic's context. Its schema names the record type, and with it the subject.
    pub(super) fn any_version(&self, id: SchemaId) -> Option<&'a SchemaVersion> {
        self.with_id(&self.context, id)
            .find(|version| version.subject.context == self.context)
    }

    /// A version of the subject that is not deleted.
    pub(super) fn version(&self, subject: &Subject, id: SchemaId) -> Option<&'a SchemaVersion> {
        self.versions(subject, id).find(|version| !version.deleted)
    }

    /// Includes deleted versions. A version can occur twice.
    fn versions(&self, subject: &Subject, id: SchemaId) -> impl Iterator<Item = &'a SchemaVersion> {
        let versions = &self.registry.versions;
        let has_id = move |version: &SchemaVersion| match id {
            SchemaId::Guid(guid) => versions.guid(version) == guid,
            SchemaId::Number(number) => u32::try_from(version.id) == Ok(number),
        };
        // A subject can have thousands of versions, and thousands of subjects can share an id. The version is in both
        // lists, so it is enough to reach the end of the shorter one.
        let pairs = versions
            .of_subject(subject)
            .rev()
            .zip(self.with_id(&subject.context, id));
        pairs
            .flat_map(<[_; 2]>::from)
            .filter(move |version| version.subject == *subject && has_id(version))
    }

    /// A GUID is the same in all contexts.
    fn with_id(&self, context: &Context, id: SchemaId) -> impl Iterator<Item = &'a SchemaVersion> + use<'a> {
        let versions = &self.registry.versions;
        let (by_guid, by_number) = match id {
            SchemaId::Guid(guid) => (Some(versions.of_guid(guid)), None),
            SchemaId::Number(number) => {
                let id = i32::try_from(number).ok();
                (None, id.map(|id| versions.of_id(&(context.clone(), id))))
            }
        };
        by_guid
            .into_iter()
            .flatten()
            .chain(by_number.into_iter().flatten())
    }
}
