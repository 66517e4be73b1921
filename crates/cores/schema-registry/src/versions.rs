//! The versions of all subjects, indexed by id, by GUID and by the versions that they refer to.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use crate::schema::{LATEST, SchemaVersion, VersionKey};
use crate::subject::{Context, Subject};

/// A schema id is unique within its context.
pub(crate) type ContextId = (Context, i32);

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions {
    by_key: OrdMap<VersionKey, IndexedVersion>,
    /// The versions of an id in each context, in the order of their arrival.
    by_id: OrdMap<(i32, Context, u64), VersionKey>,
    by_guid: OrdMap<(Uuid, u64), VersionKey>,
    /// A version, and one that refers to it.
    referrers: OrdSet<(VersionKey, VersionKey)>,
    arrivals: u64,
}

#[derive(Clone, Debug)]
struct IndexedVersion {
    version: Arc<SchemaVersion>,
    guid: Uuid,
    arrival: u64,
}

impl Versions {
    pub(crate) fn insert(&mut self, version: SchemaVersion) {
        let key = version.key();
        self.arrivals += 1;
        let replaced = self.remove(&key).filter(|old| old.version.id == version.id);
        let arrival = replaced.map_or(self.arrivals, |old| old.arrival);
        let guid = version.schema.guid();
        self.by_id
            .insert((version.id, key.0.context.clone(), arrival), key.clone());
        self.by_guid.insert((guid, arrival), key.clone());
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
                arrival,
            },
        );
    }

    pub(crate) fn delete(&mut self, key: &VersionKey) {
        self.remove(key);
    }

    fn remove(&mut self, key: &VersionKey) -> Option<IndexedVersion> {
        let old = self.by_key.remove(key)?;
        self.by_id
            .remove(&(old.version.id, key.0.context.clone(), old.arrival));
        self.by_guid.remove(&(old.guid, old.arrival));
        for reference in &old.version.schema.references {
            self.referrers.remove(&(reference.target(&key.0), key.clone()));
        }
        Some(old)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn get(&self, key: &VersionKey) -> Option<&SchemaVersion> {
        self.by_key.get(key).map(|indexed| &*indexed.version)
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
        let keys = self
            .by_id
            .range((*id, context.clone(), 0)..=(*id, context.clone(), u64::MAX));
        keys.filter_map(|(_, key)| self.get(key))
    }

    pub(crate) fn of_guid(&self, guid: Uuid) -> impl Iterator<Item = &SchemaVersion> {
        let keys = self.by_guid.range((guid, 0)..=(guid, u64::MAX));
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

impl SchemaVersion {
    pub(crate) fn context_id(&self) -> ContextId {
        (self.subject.context.clone(), self.id)
    }
}
