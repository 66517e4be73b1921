//! Schema registries with the API of Confluent's registry, such as Karapace, Redpanda and Apicurio.

mod avro_comments;
mod changes;
mod incompatibility;
mod naming;
mod schema_text;
mod settings;
mod subjects;

pub use self::avro_comments::without_comments;
pub use self::changes::{NewSchema, Verdict};
pub use self::incompatibility::Incompatibility;
pub use self::naming::{MessagePart, SubjectTopic, subject_topic};
pub use self::schema_text::{Reference, SCHEMA_BYTES_MAX, SchemaKind, SchemaText};
pub use self::settings::SchemaRegistry;
pub use self::subjects::{CompatibilityLevel, SubjectVersion, VersionName};
