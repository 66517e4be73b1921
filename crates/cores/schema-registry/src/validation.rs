//! Checks that the records of a topic carry the ids of its schemas, and match them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_config::{SchemaValidation, SubjectNameStrategy};
use strom_records::Record;
use strom_schemas::{SchemaId, ValidSchema};
use uuid::Uuid;

use crate::registry::Registry;
use crate::schema::SchemaVersion;
use crate::subject::Context;
use crate::versions::ContextId;

/// The different ids in one batch. Each costs a search.
const IDS_MAX: usize = 1000;
/// The same id can mean another schema in each context.
const CONTEXTS_MAX: usize = 16;
/// The latest versions of a topic's own subject are tried first, because thousands of subjects can share an id.
const LATEST_VERSIONS: usize = 100;
/// The parsed schemas that one batch keeps in memory, whatever the cache drops.
const PARSED_MAX: usize = 8;

/// The error says why the schema cannot be parsed.
pub type ParsedSchema = Arc<Result<ValidSchema, String>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaCacheKey(ContextId, Uuid);

/// Keeps parsed schemas from one batch to the next.
pub trait SchemaCache {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema>;

    /// `text_bytes` is the size of the schema with its references.
    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, text_bytes: usize);
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub reason: String,
    /// The record would be valid if its schema had been registered since the registry was read.
    pub lacks_schema: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    Key,
    Value,
}

impl Field {
    fn name(self) -> &'static str {
        match self {
            Field::Key => "key",
            Field::Value => "value",
        }
    }

    /// Serializers can put the schema's id into this header instead of the key or value.
    fn header(self) -> &'static [u8] {
        match self {
            Field::Key => b"__key_schema_id",
            Field::Value => b"__value_schema_id",
        }
    }
}

/// A version that a record with some id may use.
struct AllowedSchema<'a> {
    version: &'a SchemaVersion,
    /// The name that the record's type must have. `None` = any.
    record_name: Option<&'a str>,
}

/// Validates the records of one batch.
pub struct Validator<'a> {
    schemas: TopicSchemas<'a>,
    allowed: BTreeMap<(Field, SchemaId), Vec<AllowedSchema<'a>>>,
}

/// Finds the schemas of one topic.
struct TopicSchemas<'a> {
    registry: &'a Registry,
    cache: &'a dyn SchemaCache,
    topic: &'a str,
    settings: SchemaValidation,
    parsed: BTreeMap<(i32, &'a Context), ParsedSchema>,
}

impl<'a> Validator<'a> {
    pub fn new(
        registry: &'a Registry,
        cache: &'a dyn SchemaCache,
        topic: &'a str,
        settings: SchemaValidation,
    ) -> Self {
        Validator {
            schemas: TopicSchemas {
                registry,
                cache,
                topic,
                settings,
                parsed: BTreeMap::new(),
            },
            allowed: BTreeMap::new(),
        }
    }

    /// The number of different ids that have been searched for.
    pub fn searches(&self) -> usize {
        self.allowed.len()
    }

    /// Null keys and values are valid.
    pub fn validate(&mut self, record: &Record) -> Result<(), Violation> {
        let SchemaValidation { key, value, .. } = self.schemas.settings;
        for (field, strategy, bytes) in [
            (Field::Key, key, &record.key),
            (Field::Value, value, &record.value),
        ] {
            if let Some((strategy, bytes)) = strategy.zip(bytes.as_deref()) {
                let header = record
                    .headers
                    .iter()
                    .filter(|header| header.key == field.header())
                    .last();
                let header = header.and_then(|header| header.value);
                self.validate_field(field, strategy, header.as_deref(), bytes)?;
            }
        }
        Ok(())
    }

    fn validate_field(
        &mut self,
        field: Field,
        strategy: SubjectNameStrategy,
        header: Option<&[u8]>,
        bytes: &[u8],
    ) -> Result<(), Violation> {
        let violation = |problem: &str, lacks_schema| Violation {
            reason: format!("the {} {problem}", field.name()),
            lacks_schema,
        };
        let (id, rest) = SchemaId::of_header(header.unwrap_or(bytes)).ok_or_else(|| {
            violation(
                "has no schema id. Write it with a serializer that uses the schema registry",
                false,
            )
        })?;
        let (indexes, payload) = if header.is_some() {
            (Some(rest), bytes)
        } else {
            (None, rest)
        };
        if self.allowed.len() == IDS_MAX && !self.allowed.contains_key(&(field, id)) {
            return Err(violation(
                &format!("has one schema id too many. A batch may use {IDS_MAX}"),
                false,
            ));
        }
        let allowed = self.allowed.entry((field, id));
        let allowed = allowed.or_insert_with(|| self.schemas.allowed(field, strategy, id));
        let (checks_payload, mut found_name) = (self.schemas.settings.checks_payload, None);
        // The first one with the record's name decides, because a deserializer would get that one.
        for AllowedSchema { version, record_name } in allowed.iter() {
            if record_name.is_none() && !checks_payload {
                return Ok(());
            }
            let schema = self.schemas.parsed(version).as_ref().map_err(|reason| {
                violation(
                    &format!("has the schema id {id}, which cannot be used. {reason}"),
                    false,
                )
            })?;
            if record_name.is_some_and(|name| !schema.has_record_name(rest, name)) {
                found_name = found_name.or_else(|| schema.record_name(rest).map(str::to_owned));
                continue;
            }
            let checked = if checks_payload {
                schema.validate(indexes, payload)
            } else {
                Ok(())
            };
            return checked.map_err(|error| {
                violation(&format!("does not match the schema with id {id}: {error}"), false)
            });
        }
        let topic = self.schemas.topic;
        let subject = match (strategy, found_name.as_deref().unwrap_or("RECORD_NAME")) {
            (SubjectNameStrategy::Topic, _) => format!("{topic}-{}", field.name()),
            (SubjectNameStrategy::Record, name) => name.to_owned(),
            (SubjectNameStrategy::TopicRecord, name) => format!("{topic}-{name}"),
        };
        Err(violation(
            &format!("has the schema id {id}, which is not a version of the subject {subject}"),
            true,
        ))
    }
}

impl<'a> TopicSchemas<'a> {
    /// A record does not name its context, so the subject may be in any of them.
    fn allowed(&self, field: Field, strategy: SubjectNameStrategy, id: SchemaId) -> Vec<AllowedSchema<'a>> {
        let prefix = match strategy {
            SubjectNameStrategy::Topic => {
                let version = self.own_version(field, id);
                return Vec::from_iter(version.map(|version| AllowedSchema {
                    version,
                    record_name: None,
                }));
            }
            SubjectNameStrategy::Record => String::new(),
            SubjectNameStrategy::TopicRecord => format!("{}-", self.topic),
        };
        let allow = |version: &'a SchemaVersion| {
            let record_name = Some(version.subject.name.strip_prefix(&prefix)?);
            Some(AllowedSchema { version, record_name })
        };
        let mut contexts = BTreeSet::new();
        let allowed = self.live_versions(id).filter_map(allow).take_while(|allowed| {
            contexts.insert(&allowed.version.subject.context);
            contexts.len() <= CONTEXTS_MAX
        });
        allowed.collect()
    }

    /// The version of the subject that is named after the topic.
    fn own_version(&self, field: Field, id: SchemaId) -> Option<&'a SchemaVersion> {
        let (registry, name) = (self.registry, format!("{}-{}", self.topic, field.name()));
        let own_in = |context: &Context| registry.resolve_alias(&context.subject(&name));
        let own = own_in(&Context::default());
        let has_id = |version: &&SchemaVersion| match id {
            SchemaId::Guid(guid) => registry.versions.guid(version) == guid,
            SchemaId::Number(number) => u32::try_from(version.id) == Ok(number),
        };
        let is_own = |version: &&SchemaVersion| {
            version.subject == own || version.subject == own_in(&version.subject.context)
        };
        let latest = registry.versions.of_subject(&own).rev().take(LATEST_VERSIONS);
        let found = latest.filter(|version| !version.deleted).find(has_id);
        found.or_else(|| self.live_versions(id).find(is_own))
    }

    fn live_versions(&self, id: SchemaId) -> impl Iterator<Item = &'a SchemaVersion> + use<'a> {
        let versions = &self.registry.versions;
        let (by_guid, by_number) = match id {
            SchemaId::Guid(guid) => (Some(versions.of_guid(guid)), None),
            SchemaId::Number(number) => (
                None,
                i32::try_from(number).ok().map(|id| versions.of_id_anywhere(id)),
            ),
        };
        let all = by_guid
            .into_iter()
            .flatten()
            .chain(by_number.into_iter().flatten());
        all.filter(|version| !version.deleted)
    }

    fn parsed(&mut self, version: &'a SchemaVersion) -> &Result<ValidSchema, String> {
        let key = (version.id, &version.subject.context);
        if !self.parsed.contains_key(&key) {
            if self.parsed.len() == PARSED_MAX {
                self.parsed.pop_first();
            }
            self.parsed.insert(key, self.load(version));
        }
        &self.parsed[&key]
    }

    fn load(&self, version: &SchemaVersion) -> ParsedSchema {
        let versions = &self.registry.versions;
        let key = SchemaCacheKey(version.context_id(), versions.guid(version));
        self.cache.get(&key).unwrap_or_else(|| {
            let definition = versions.definition(&version.subject, &version.schema);
            let sources = definition.iter().flat_map(|definition| &definition.sources);
            let text_bytes = sources.map(|source| source.text.len()).sum();
            let definition = definition.map_err(|error| error.to_string());
            let parsed = Arc::new(definition.and_then(|definition| ValidSchema::parse(&definition)));
            self.cache.insert(key, parsed.clone(), text_bytes);
            parsed
        })
    }
}
