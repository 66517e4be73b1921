//! Schema registries with the API of Confluent's registry, such as Karapace, Redpanda and Apicurio.

mod built_in;
mod changes;
mod incompatibility;
mod naming;
mod parsed_schemas;
mod schema_message;
mod schema_text;
mod settings;
mod subjects;

pub use strom_schema_formats::{MessagePart, SchemaKind};

pub use self::changes::{NewSchema, Verdict};
pub use self::incompatibility::Incompatibility;
pub use self::naming::{SubjectTopic, subject_topic};
pub use self::parsed_schemas::{RegisteredSchema, SchemaError, parse_schema};
pub use self::schema_message::SchemaMessage;
pub use self::schema_text::{Reference, SCHEMA_BYTES_MAX, SchemaText};
pub use self::settings::SchemaRegistry;
pub use self::subjects::{CompatibilityLevel, SubjectVersion, VersionName};
