//! Checks that the records of a topic carry the ids of its schemas, and match them.

mod batch_schemas;
mod topic_subjects;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use strom_config::{SchemaValidation, SubjectNameStrategy};
use strom_records::BorrowedRecord;
use strom_schema_formats::{MessagePart, SchemaId};

use self::batch_schemas::BatchSchemas;
pub use self::batch_schemas::{ParsedSchema, SchemaCache, SchemaCacheKey};
use self::topic_subjects::TopicSubjects;
use crate::memory_estimate::{MemoryEstimate, Reserve};
use crate::registry::Registry;
use crate::schema::SchemaVersion;
use crate::versions::Versions;

/// The different ids in one batch. Each costs a search.
const IDS_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub reason: String,
    /// The record would be valid if its schema had been registered since the registry was read.
    pub lacks_schema: bool,
}

/// The different ids in the records of a batch that have been checked so far.
#[derive(Default)]
pub struct BatchIds(BTreeSet<(MessagePart, SchemaId)>);

impl BatchIds {
    fn add(&mut self, part: MessagePart, id: SchemaId) -> Result<(), String> {
        if self.0.len() == IDS_MAX && !self.0.contains(&(part, id)) {
            return Err(format!("has one schema id too many. A batch may use {IDS_MAX}"));
        }
        self.0.insert((part, id));
        Ok(())
    }
}

/// Validates the records of one batch.
pub struct Validator<'a> {
    settings: &'a SchemaValidation,
    is_late: &'a dyn Fn() -> bool,
    reserve: Reserve<'a>,
    versions: &'a Versions,
    subjects: TopicSubjects<'a>,
    schemas: BatchSchemas<'a>,
    ids: BatchIds,
    searches: BTreeMap<(MessagePart, SchemaId), IdSearch<'a>>,
}

/// What the registry has for an id.
struct IdSearch<'a> {
    version: Option<&'a SchemaVersion>,
    has_conflict: bool,
    /// The record types whose subjects were found to have the id.
    record_names: BTreeSet<String>,
}

impl<'a> IdSearch<'a> {
    fn new(versions: &Versions, version: Option<&'a SchemaVersion>) -> Self {
        IdSearch {
            version,
            has_conflict: version.is_some_and(|version| versions.has_conflict(&version.context_id())),
            record_names: BTreeSet::new(),
        }
    }
}

impl<'a> Validator<'a> {
    pub fn new(
        registry: &'a Registry,
        cache: &'a dyn SchemaCache,
        topic: &'a str,
        settings: &'a SchemaValidation,
    ) -> Self {
        Validator {
            settings,
            is_late: &|| false,
            reserve: &|_| true,
            versions: &registry.versions,
            subjects: TopicSubjects::new(registry, topic, settings.context.as_deref()),
            schemas: BatchSchemas::new(&registry.versions, cache),
            ids: BatchIds::default(),
            searches: BTreeMap::new(),
        }
    }

    /// A record is invalid if `is_late` returns true during its check.
    #[must_use]
    pub fn until(self, is_late: &'a dyn Fn() -> bool) -> Self {
        Validator { is_late, ..self }
    }

    /// Calls `reserve` before it parses a schema, and before each check that can take long, even if that needs no memory.
    /// A record is invalid if that fails. Ids, and payloads of cached and shallow Avro schemas, need no call.
    #[must_use]
    pub fn within(self, reserve: Reserve<'a>) -> Self {
        Validator { reserve, ..self }
    }

    /// Continues a batch that another validator has begun.
    #[must_use]
    pub fn after(self, ids: BatchIds) -> Self {
        Validator { ids, ..self }
    }

    /// For the validator that continues the batch.
    pub fn into_ids(self) -> BatchIds {
        self.ids
    }

    /// The number of different ids that have been searched for.
    pub fn searches(&self) -> usize {
        self.searches.len()
    }

    /// Null keys and values are valid.
    pub fn validate(&mut self, record: &BorrowedRecord<'_>) -> Result<(), Violation> {
        for (part, strategy, bytes) in [
            (MessagePart::Key, self.settings.key, record.key),
            (MessagePart::Value, self.settings.value, record.value),
        ] {
            if let Some((strategy, bytes)) = strategy.zip(bytes) {
                let header = record.last_header(part.schema_header().as_bytes());
                self.validate_part(part, strategy, header, bytes)?;
            }
        }
        Ok(())
    }

    fn validate_part(
        &mut self,
        part: MessagePart,
        strategy: SubjectNameStrategy,
        header: Option<&[u8]>,
        bytes: &[u8],
    ) -> Result<(), Violation> {
        let invalid = |problem: String| Violation {
            reason: format!("the {} {problem}", part.name()),
            lacks_schema: false,
        };
        let (id, rest) = SchemaId::of_header(header.unwrap_or(bytes)).ok_or_else(|| {
            invalid("has no schema id. Write it with a serializer that uses the schema registry".to_owned())
        })?;
        let subjects = &self.subjects;
        let subject = |record_name: &str| subjects.subject(part, strategy, record_name);
        let foreign = |record_name: Option<&str>| Violation {
            lacks_schema: true,
            ..invalid(format!(
                "has the schema id {id}, which is not a version of the subject {}",
                subject(record_name.unwrap_or("RECORD_NAME"))
            ))
        };
        let is_named_by_topic = strategy == SubjectNameStrategy::Topic;
        let search = match self.searches.entry((part, id)) {
            Entry::Occupied(search) => search.into_mut(),
            Entry::Vacant(search) => {
                self.ids.add(part, id).map_err(invalid)?;
                let version = match is_named_by_topic {
                    true => subjects.own_version(&subject(""), id),
                    false => subjects.any_version(id),
                };
                search.insert(IdSearch::new(self.versions, version))
            }
        };
        let version = search.version.ok_or_else(|| foreign(None))?;
        if search.has_conflict {
            return Err(invalid(format!(
                "has the schema id {id}, which has two different schemas"
            )));
        }
        if is_named_by_topic && !self.settings.checks_payload {
            return Ok(());
        }
        let payload: &[u8] = if self.settings.checks_payload { bytes } else { &[] };
        let (is_late, reserve) = (self.is_late, self.reserve);
        let reserve_in_time = |estimate: MemoryEstimate| !is_late() && reserve(estimate);
        let schema = self.schemas.parsed(version, payload, &reserve_in_time);
        let schema = schema
            .map_err(|reason| invalid(format!("has the schema id {id}, which cannot be used. {reason}")))?;
        let has_id = |name: &str| {
            search.record_names.contains(name)
                || subjects.version(&subject(name), id).is_some()
                    && search.record_names.insert(name.to_owned())
        };
        if !is_named_by_topic && !schema.has_record_name(rest, has_id) {
            return Err(foreign(schema.record_name(rest)));
        }
        let checked = match (self.settings.checks_payload, header) {
            (false, _) => Ok(()),
            (true, Some(_)) => schema.validate(Some(rest), bytes, self.is_late),
            (true, None) => schema.validate(None, rest, self.is_late),
        };
        checked.map_err(|error| Violation {
            // The topic's own subject may just have got the same id.
            lacks_schema: version.subject.context != subject("").context,
            ..invalid(format!("does not match the schema with id {id}: {error}"))
        })
    }
}
