//! The state of the registry, built from the records of its topic.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::Deserialize;
use thiserror::Error;

use crate::config::Config;
use crate::id_counter::{HighestIds, IdCounter};
use crate::json;
use crate::mode::Mode;
use crate::record::{Key, Record};
use crate::schema::{DEFAULT_TYPE, SchemaVersion};
use crate::subject::{Context, Subject};
use crate::versions::Versions;

/// Limits the memory for a topic that another program writes. Strom's own writes stop far earlier.
const LOADED_BYTES_MAX: usize = 512 << 20;
/// The memory for the indexes of one key.
const KEY_BYTES: usize = 500;
/// The memory for one value in references, metadata and rules, in addition to its text.
const NESTED_VALUE_BYTES: usize = 200;

/// A record that was skipped.
#[derive(Debug, Error)]
pub enum UnreadableRecord {
    #[error("its key is not that of a schema registry")]
    Key,
    #[error("its value is invalid: {0}")]
    Value(#[from] serde_json::Error),
    #[error("the schemas exceed {} MiB", LOADED_BYTES_MAX >> 20)]
    Full,
}

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    pub(crate) versions: Versions,
    pub(crate) configs: OrdMap<Subject, Config>,
    pub(crate) modes: OrdMap<Subject, Mode>,
    /// Without the default context.
    pub(crate) contexts: OrdSet<Context>,
    pub(crate) ids: IdCounter,
    keys: OrdMap<Key, StoredKey>,
    pub(crate) bytes: usize,
    unreadable: usize,
}

#[derive(Clone, Debug, Default)]
struct StoredKey {
    /// Other spellings than [`Key::to_bytes`] that still have a value in the topic.
    spellings: Vec<Arc<[u8]>>,
    bytes: usize,
}

#[derive(Deserialize)]
struct ModeValue {
    mode: Mode,
}

#[derive(Deserialize)]
struct DeleteSubjectValue {
    version: i32,
}

impl Registry {
    /// Applies the next committed record.
    pub fn replay(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), UnreadableRecord> {
        self.ids.replay_any();
        let applied = self.apply(key.unwrap_or_default(), value);
        self.unreadable += usize::from(applied.is_err());
        applied
    }

    /// The number of versions in all subjects.
    pub fn version_count(&self) -> usize {
        self.versions.len()
    }

    /// About the memory that the records take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn highest_ids(&self) -> &HighestIds {
        self.ids.highest_ids()
    }

    pub fn unreadable_records(&self) -> usize {
        self.unreadable
    }

    fn apply(&mut self, spelling: &[u8], value: Option<&[u8]>) -> Result<(), UnreadableRecord> {
        let key: Key = json::parse(spelling).map_err(|_| UnreadableRecord::Key)?;
        // Karapace's tombstones have an empty value.
        let Some(value) = value.filter(|value| ![b"".as_slice(), b"null", b"\"\""].contains(value)) else {
            self.remove(&key, spelling);
            return Ok(());
        };
        match &key {
            Key::Noop => json::parse(value)
                .into_iter()
                .for_each(|counter| self.ids.replay(counter)),
            Key::Unknown => {}
            Key::DeleteSubject { subject } => self.soft_delete(subject, &json::parse(value)?),
            Key::ClearSubject { subject } => self.clear(subject.as_ref()),
            _ if self.bytes > LOADED_BYTES_MAX => return Err(UnreadableRecord::Full),
            _ => {
                let fields = json::parse_object(value)?;
                let nested: usize = fields.values().map(json::nested_values).sum();
                self.store(&key, fields)?;
                self.track(key, spelling, value.len() + nested * NESTED_VALUE_BYTES);
            }
        }
        Ok(())
    }

    fn store(&mut self, key: &Key, mut fields: json::Object) -> Result<(), serde_json::Error> {
        match key {
            Key::Schema { subject, version } => self.insert(SchemaVersion {
                subject: subject.clone(),
                version: *version,
                ..json::from_object(fields)?
            }),
            Key::Config { subject } => {
                fields.retain(|name, _| !["subject", "offset", "ts"].contains(&name.as_str()));
                self.configs.insert(subject.clone(), json::from_object(fields)?);
            }
            Key::Mode { subject } => {
                let ModeValue { mode } = json::from_object(fields)?;
                self.modes.insert(subject.clone(), mode);
            }
            Key::Context { context } => self.add_context(context),
            _ => {}
        }
        Ok(())
    }

    fn insert(&mut self, mut version: SchemaVersion) {
        version.schema.schema_type.take_if(|name| name == DEFAULT_TYPE);
        self.ids.record(&version.subject.context, version.id);
        self.add_context(&version.subject.context);
        self.versions.insert(version);
    }

    fn add_context(&mut self, context: &Context) {
        if !context.is_default() {
            self.contexts.insert(context.clone());
        }
    }

    fn soft_delete(&mut self, subject: &Subject, last: &DeleteSubjectValue) {
        let live = self
            .versions
            .live(subject)
            .filter(|live| live.version <= last.version);
        for version in live.cloned().collect::<Vec<_>>() {
            self.versions.insert(SchemaVersion {
                deleted: true,
                ..version
            });
        }
    }

    fn clear(&mut self, scope: Option<&Subject>) {
        let everything = Context::global().subject("");
        let deleted = self
            .versions
            .in_scope(scope.unwrap_or(&everything))
            .filter(|version| version.deleted);
        for key in deleted.map(SchemaVersion::key).collect::<Vec<_>>() {
            self.versions.delete(&key);
        }
    }

    fn track(&mut self, key: Key, spelling: &[u8], value_bytes: usize) {
        let is_usual = key.to_bytes() == spelling;
        let stored = self.keys.entry(key).or_default();
        if !is_usual && !stored.spellings.iter().any(|known| **known == *spelling) {
            stored.spellings.push(spelling.into());
        }
        let bytes = KEY_BYTES + value_bytes + stored.spellings.iter().map(|known| known.len()).sum::<usize>();
        self.bytes = self.bytes - std::mem::replace(&mut stored.bytes, bytes) + bytes;
    }

    fn remove(&mut self, key: &Key, spelling: &[u8]) {
        match key {
            Key::Schema { subject, version } => self.versions.delete(&(subject.clone(), *version)),
            Key::Config { subject } => drop(self.configs.remove(subject)),
            Key::Mode { subject } => drop(self.modes.remove(subject)),
            Key::Context { context } => drop(self.contexts.remove(context)),
            _ => {}
        }
        let Some(mut stored) = self.keys.remove(key) else {
            return;
        };
        self.bytes -= std::mem::take(&mut stored.bytes);
        stored.spellings.retain(|known| **known != *spelling);
        if !stored.spellings.is_empty() {
            self.keys.insert(key.clone(), stored);
        }
    }

    /// One for each spelling of the key. Otherwise, compaction would bring an old value back.
    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let others = self
            .keys
            .get(key)
            .into_iter()
            .flat_map(|stored| &stored.spellings);
        let spellings = others.map(|spelling| spelling.to_vec()).chain([key.to_bytes()]);
        spellings.map(|key| Record { key, value: None }).collect()
    }

    /// With the settings that the subject inherits.
    pub(crate) fn config_of(&self, subject: &Subject) -> Config {
        let [own, context, global] = subject
            .scopes()
            .map(|scope| self.configs.get(&scope).cloned().unwrap_or_default());
        own.or(context).or(global)
    }

    pub(crate) fn mode_of(&self, subject: &Subject) -> Mode {
        let modes = subject.scopes().map(|scope| self.modes.get(&scope).copied());
        match modes.contains(&Some(Mode::ReadOnlyOverride)) {
            true => Mode::ReadOnlyOverride,
            false => modes.into_iter().flatten().next().unwrap_or_default(),
        }
    }

    /// The subject that an alias stands for, or the subject itself.
    pub(crate) fn resolve_alias(&self, subject: &Subject) -> Subject {
        let alias = self
            .configs
            .get(subject)
            .and_then(|config| config.alias.as_deref());
        match alias.filter(|alias| !alias.is_empty() && !subject.is_context()) {
            Some(alias) => subject.context.resolve(alias),
            None => subject.clone(),
        }
    }

    /// The subject, and those with its name in other contexts unless it names a context. Reads try them in this order.
    pub(crate) fn namesakes(&self, subject: &Subject) -> impl Iterator<Item = Subject> + use<'_> {
        let (name, searches) = (subject.name.clone(), subject.context.is_default());
        let others = self.contexts.iter().take_while(move |_| searches);
        [subject.clone()]
            .into_iter()
            .chain(others.map(move |context| context.subject(&name)))
    }
}
