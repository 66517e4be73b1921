//! Finds the ids that another registry has given to different schemas.
//!
//! Confluent's registry serves the schema that comes first in the log, but compaction changes that order. Nothing else
//! shows which schema a record has, so such an id is neither served nor given to producers.

use crate::error::RegistryError;
use crate::schema::SchemaVersion;
use crate::versions::{ContextId, Versions};

impl Versions {
    /// Parses schemas only for a doubtful id, and only once.
    pub(crate) fn has_conflict(&self, id: &ContextId) -> bool {
        if !self.doubtful_ids().contains(id) {
            return false;
        }
        let mut users = self.of_id(id).flat_map(|version| self.with_replaced(version));
        let first = users.next();
        first.is_some_and(|first| !users.all(|other| self.is_same_schema(first, other)))
    }

    pub(crate) fn conflicts(&self) -> impl Iterator<Item = &ContextId> {
        self.doubtful_ids().iter().filter(|id| self.has_conflict(id))
    }

    pub(crate) fn check_unique(&self, id: &ContextId) -> Result<(), RegistryError> {
        match self.has_conflict(id) {
            true => Err(conflict_error("This schema is not served", id)),
            false => Ok(()),
        }
    }

    fn is_same_schema(&self, one: &SchemaVersion, other: &SchemaVersion) -> bool {
        let has_same_fingerprint = || {
            let fingerprint = self.fingerprint(one);
            fingerprint.is_some() && fingerprint == self.fingerprint(other)
        };
        one.schema.schema_type == other.schema.schema_type
            && one.schema.targets(&one.subject) == other.schema.targets(&other.subject)
            && (one.schema.text == other.schema.text || has_same_fingerprint())
    }
}

/// Names no subject, because the client may not be allowed to describe it.
pub(crate) fn conflict_error(refusal: &str, (context, id): &ContextId) -> RegistryError {
    RegistryError::NotPermitted(format!(
        "{refusal}, because the id {id} has two different schemas. List them with \
         /schemas/ids/{id}/versions?deleted=true&subject=:{}:, and delete the wrong one permanently.",
        context.as_str()
    ))
}
