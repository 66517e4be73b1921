//! The records of the topic, in the format of Confluent's registry and Karapace.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::json;
use crate::schema::SchemaVersion;
use crate::subject::{Context, Subject};

/// Confluent's registry has only this tenant, except in its cloud service.
pub(crate) const TENANT: &str = "default";

/// A record to append. Without a value, it is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(tag = "keytype", rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Key {
    Schema {
        subject: Subject,
        version: i32,
    },
    Config {
        #[serde(default)]
        subject: Subject,
    },
    Mode {
        #[serde(default)]
        subject: Subject,
    },
    Context {
        context: Context,
    },
    /// Soft-deletes the versions up to the one in the value.
    DeleteSubject {
        subject: Subject,
    },
    /// Removes the soft-deleted versions in a scope. Strom writes tombstones instead.
    ClearSubject {
        subject: Option<Subject>,
    },
    /// Other registries skip it, so Strom stores its counter of ids there.
    Noop,
    /// A feature of another registry.
    #[serde(other)]
    Unknown,
}

impl Key {
    pub(crate) fn of_version(version: &SchemaVersion) -> Key {
        let (subject, version) = version.key();
        Key::Schema { subject, version }
    }

    /// The spelling of Confluent's registry. Compaction compares keys as bytes.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let of_scope = |keytype: &str, subject: Option<&Subject>| match subject
            .filter(|named| **named != Subject::default())
        {
            Some(subject) => json!({ "keytype": keytype, "subject": subject, "magic": 0 }),
            None => json!({ "keytype": keytype, "magic": 0 }),
        };
        let key = match self {
            Key::Schema { subject, version } => {
                json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 })
            }
            Key::Config { subject } => of_scope("CONFIG", Some(subject)),
            Key::Mode { subject } => of_scope("MODE", Some(subject)),
            Key::Context { context } => {
                json!({ "keytype": "CONTEXT", "tenant": TENANT, "context": context, "magic": 0 })
            }
            Key::DeleteSubject { subject } => of_scope("DELETE_SUBJECT", Some(subject)),
            Key::ClearSubject { subject } => of_scope("CLEAR_SUBJECT", subject.as_ref()),
            Key::Noop | Key::Unknown => of_scope("NOOP", None),
        };
        key.to_string().into_bytes()
    }

    pub(crate) fn record(&self, value: &impl Serialize) -> Record {
        Record {
            key: self.to_bytes(),
            value: Some(Value::from(json::to_object(value)).to_string().into_bytes()),
        }
    }
}
