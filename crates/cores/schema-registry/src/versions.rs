//! The versions of all subjects, indexed by id, by GUID and by the versions that they refer to.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use strom_schema_formats::Fingerprint;
use uuid::Uuid;

use crate::schema::{LATEST, SchemaVersion, StoredSchema, VersionKey};
use crate::subject::{Context, Subject};

/// A schema id is unique within its context.
pub(crate) type ContextId = (Context, i32);

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions {
    by_key: OrdMap<VersionKey, IndexedVersion>,
    /// Not in the order of their arrival, which compaction changes.
    by_id: OrdSet<(i32, VersionKey)>,
    by_guid: OrdSet<(Uuid, VersionKey)>,
    /// A version, and one that refers to it.
    referrers: OrdSet<(VersionKey, VersionKey)>,
    /// Ids that another registry has stored with different texts. These may still be the same schema.
    doubtful_ids: OrdSet<ContextId>,
}

#[derive(Clone, Debug)]
struct IndexedVersion {
    version: Arc<SchemaVersion>,
    guid: Uuid,
    /// The first value of this key and id, if it had another text. Confluent's registry would ignore the later one.
    replaced: Option<Arc<SchemaVersion>>,
}

impl Versions {
    pub(crate) fn insert(&mut self, version: SchemaVersion) {
        let key = version.key();
        let differs = |other: &SchemaVersion| !has_same_json(&other.schema, &version.schema);
        let old = self.by_key.get(&key).filter(|old| old.version.id == version.id);
        let first = old.map(|old| old.replaced.as_ref().unwrap_or(&old.version));
        let replaced = first.filter(|first| differs(first)).cloned();
        self.delete(&key);
        let id = version.context_id();
        if replaced.is_some() || self.of_id(&id).next().is_some_and(differs) {
            self.doubtful_ids.insert(id);
        }
        let guid = version.schema.guid();
        self.by_id.insert((version.id, key.clone()));
        self.by_guid.insert((guid, key.clone()));
        for reference in &version.schema.references {
            self.referrers
                .insert((reference.target(&version.subject), key.clone()));
        }
        let version = Arc::new(version);
        self.by_key.insert(
            key,
            IndexedVersion {
                version,
                guid,
                replaced,
            },
        );
    }

    pub(crate) fn delete(&mut self, key: &VersionKey) {
        let Some(old) = self.by_key.remove(key) else {
            return;
        };
        self.by_id.remove(&(old.version.id, key.clone()));
        self.by_guid.remove(&(old.guid, key.clone()));
        for reference in &old.version.schema.references {
            self.referrers.remove(&(reference.target(&key.0), key.clone()));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn get(&self, key: &VersionKey) -> Option<&SchemaVersion> {
        self.by_key.get(key).map(|indexed| &*indexed.version)
    }

    pub(crate) fn doubtful_ids(&self) -> &OrdSet<ContextId> {
        &self.doubtful_ids
    }

    /// The version, and the different one with its id that it has replaced.
    pub(crate) fn with_replaced<'a>(
        &'a self,
        version: &'a SchemaVersion,
    ) -> impl Iterator<Item = &'a SchemaVersion> {
        let indexed = self.by_key.get(&version.key());
        [version]
            .into_iter()
            .chain(indexed.and_then(|indexed| indexed.replaced.as_deref()))
    }

    pub(crate) fn guid(&self, version: &SchemaVersion) -> Uuid {
        let indexed = self.by_key.get(&version.key());
        let indexed = indexed.filter(|indexed| std::ptr::eq(&*indexed.version, version));
        indexed.map_or_else(|| version.schema.guid(), |indexed| indexed.guid)
    }

    /// Finds a version by its number. [`LATEST`] is never a soft-deleted one.
    pub(crate) fn find(&self, subject: &Subject, number: i32) -> Option<&SchemaVersion> {
        match number {
            LATEST => self.live(subject).next_back(),
            _ => self.get(&(subject.clone(), number)),
        }
    }

    /// Sorted by subject and version. This and the following methods include soft-deleted versions.
    pub(crate) fn all(&self) -> impl Iterator<Item = &SchemaVersion> {
        self.by_key.values().map(|indexed| &*indexed.version)
    }

    pub(crate) fn of_subject(
        &self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = &SchemaVersion> + use<'_> {
        let range = (subject.clone(), i32::MIN)..=(subject.clone(), i32::MAX);
        self.by_key.range(range).map(|(_, indexed)| &*indexed.version)
    }

    /// The versions in a subject or a context.
    pub(crate) fn in_scope(&self, scope: &Subject) -> impl Iterator<Item = &SchemaVersion> + use<'_> {
        let scope = scope.clone();
        let first = match scope.context == Context::global() {
            true => Subject::default(),
            false => scope.clone(),
        };
        let following = self
            .by_key
            .range((first, i32::MIN)..)
            .map(|(_, indexed)| &*indexed.version);
        following.take_while(move |version| scope.contains(&version.subject))
    }

    pub(crate) fn of_id(&self, (context, id): &ContextId) -> impl Iterator<Item = &SchemaVersion> + use<'_> {
        let (id, context) = (*id, context.clone());
        let following = self.by_id.range((id, (context.subject(""), i32::MIN))..);
        let keys = following.take_while(move |(of, (subject, _))| *of == id && subject.context == context);
        keys.filter_map(|(_, key)| self.get(key))
    }

    pub(crate) fn of_guid(&self, guid: Uuid) -> impl Iterator<Item = &SchemaVersion> {
        let following = self.by_guid.range((guid, (Subject::default(), i32::MIN))..);
        let keys = following.take_while(move |(of, _)| *of == guid);
        keys.filter_map(|(_, key)| self.get(key))
    }

    pub(crate) fn referrers(&self, target: VersionKey) -> impl Iterator<Item = &SchemaVersion> {
        let following = self
            .referrers
            .range((target.clone(), (Subject::default(), i32::MIN))..);
        let pairs = following.take_while(move |(of, _)| *of == target);
        pairs.filter_map(|(_, key)| self.get(key))
    }

    /// The versions of a subject that are not soft-deleted.
    pub(crate) fn live(
        &self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = &SchemaVersion> + use<'_> {
        self.of_subject(subject).filter(|version| !version.deleted)
    }
}

/// Karapace sorts the keys of a schema when it writes it a second time.
fn has_same_json(one: &StoredSchema, other: &StoredSchema) -> bool {
    let json = |schema: &StoredSchema| Fingerprint::of_json(&schema.text);
    one.schema_type == other.schema_type
        && one.references == other.references
        && (one.text == other.text || json(one).is_some_and(|one| Some(one) == json(other)))
}

impl SchemaVersion {
    pub(crate) fn context_id(&self) -> ContextId {
        (self.subject.context.clone(), self.id)
    }
}
