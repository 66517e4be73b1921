//! Parses the schemas that the records of a batch use.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_schema_formats::{Strictness, ValidSchema};
use uuid::Uuid;

use crate::memory_estimate::{MemoryEstimate, Reserve};
use crate::schema::SchemaVersion;
use crate::subject::Context;
use crate::versions::{ContextId, Versions};

/// The parsed schemas that one batch keeps in memory, whatever the cache drops.
const PARSED_MAX: usize = 8;
/// A batch drops its schemas when their patterns and names take more memory than this.
const EXPANSION_BYTES_MAX: usize = 16 << 20;
/// A JSON record with more tokens is refused before it is parsed.
const RECORD_TOKENS_MAX: usize = 1 << 20;
const NO_MEMORY: &str = "There is not enough memory to check the record";

/// The error is the reason why the schema cannot be parsed.
pub type ParsedSchema = Arc<Result<ValidSchema, String>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaCacheKey(ContextId, Uuid);

/// Keeps parsed schemas from one batch to the next.
pub trait SchemaCache {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema>;

    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, memory_bytes: usize);
}

/// Spares each record the lock of the cache.
pub(super) struct BatchSchemas<'a> {
    versions: &'a Versions,
    cache: &'a dyn SchemaCache,
    /// With their memory, which is 0 for those that the cache has counted.
    parsed: BTreeMap<(i32, &'a Context), (ParsedSchema, usize)>,
}

impl<'a> BatchSchemas<'a> {
    pub(super) fn new(versions: &'a Versions, cache: &'a dyn SchemaCache) -> Self {
        BatchSchemas {
            versions,
            cache,
            parsed: BTreeMap::new(),
        }
    }

    /// Reserves the memory for the schema, and for checking `payload` with it.
    pub(super) fn parsed(
        &mut self,
        version: &'a SchemaVersion,
        payload: &[u8],
        reserve: Reserve<'_>,
    ) -> Result<&ValidSchema, &str> {
        let key = (version.id, &version.subject.context);
        if !self.parsed.contains_key(&key) {
            self.parsed.retain(|_, (_, bytes)| *bytes == 0);
            let expansions = self.parsed.values().map(|(parsed, _)| expansion_bytes(parsed));
            if expansions.sum::<usize>() > EXPANSION_BYTES_MAX {
                self.parsed.clear();
            } else if self.parsed.len() == PARSED_MAX {
                self.parsed.pop_first();
            }
            let loaded = self.load(version, reserve).ok_or(NO_MEMORY)?;
            self.parsed.insert(key, loaded);
        }
        let (parsed, _) = self.parsed.get(&key).ok_or(NO_MEMORY)?;
        let schema = parsed.as_ref().as_ref().map_err(String::as_str)?;
        let estimate = match schema {
            ValidSchema::Avro(avro) if avro.is_shallow() => return Ok(schema),
            // These are checked without building a tree, but even a short record can take long.
            ValidSchema::Avro(_) | ValidSchema::Protobuf(_) => MemoryEstimate::default(),
            ValidSchema::Json(_) => self.memory() + MemoryEstimate::of_json(payload, RECORD_TOKENS_MAX),
        };
        reserve(estimate).then_some(schema).ok_or(NO_MEMORY)
    }

    fn memory(&self) -> MemoryEstimate {
        MemoryEstimate::of_bytes(self.parsed.values().map(|(_, bytes)| *bytes).sum())
    }

    fn load(&self, version: &SchemaVersion, reserve: Reserve<'_>) -> Option<(ParsedSchema, usize)> {
        let key = SchemaCacheKey(version.context_id(), self.versions.guid(version));
        if let Some(cached) = self.cache.get(&key) {
            return Some((cached, 0));
        }
        let estimate = self.versions.parsing_memory(version);
        if !reserve(estimate) {
            return None;
        }
        let definition = self.versions.stored_definition(version);
        let definition = definition.map_err(|error| error.to_string());
        let parse = |definition| ValidSchema::parse_with(&definition, Strictness::Lenient);
        let parsed = definition.and_then(parse);
        let may_use = |bytes: usize| reserve(estimate + MemoryEstimate::of_bytes(bytes));
        if parsed
            .as_ref()
            .is_ok_and(|schema| !schema.prepare_validation(&may_use))
        {
            return None;
        }
        let parsed = Arc::new(parsed);
        let memory_bytes = estimate.bytes + expansion_bytes(&parsed);
        self.cache.insert(key.clone(), parsed.clone(), memory_bytes);
        let is_cached = self.cache.get(&key).is_some();
        Some((parsed, if is_cached { 0 } else { memory_bytes }))
    }
}

fn expansion_bytes(parsed: &ParsedSchema) -> usize {
    parsed.as_ref().as_ref().map_or(0, ValidSchema::expansion_bytes)
}
