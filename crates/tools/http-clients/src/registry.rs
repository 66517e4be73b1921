//! Schema registries with the API of Confluent's registry, such as Karapace, Redpanda and Apicurio.

mod changes;
mod incompatibility;
mod naming;
mod schema_text;
mod settings;
mod subjects;

pub use strom_schemas::SchemaKind;

pub use self::changes::{NewSchema, Verdict};
pub use self::incompatibility::Incompatibility;
pub use self::naming::{MessagePart, SubjectTopic, subject_topic};
pub use self::schema_text::{Reference, SCHEMA_BYTES_MAX, SchemaText};
pub use self::settings::SchemaRegistry;
pub use self::subjects::{CompatibilityLevel, SubjectVersion, VersionName};
