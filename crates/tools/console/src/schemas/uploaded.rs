//! Schemas that users have uploaded, to read messages that were written without a registry.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use serde::Deserialize;
use strom_http_clients::registry::{SchemaError, parse_schema};
use strom_locks::Mutex;
use strom_schema_formats::{Definition, Schema, SchemaKind, Source};

const SCHEMAS_MAX: usize = 100;
/// Maximum size of the text of all schemas. Parsed schemas need about ten times as much memory.
const TEXT_BYTES_MAX: usize = 4 << 20;
const FILES_MAX: usize = 50;

#[derive(Debug, Deserialize)]
pub(crate) struct UploadedFile {
    name: String,
    text: String,
}

struct UploadedSchema {
    id: String,
    text_bytes: usize,
    schema: Arc<Schema>,
}

/// The most recently used schema comes first. The others are dropped when there are too many.
#[derive(Default)]
pub(crate) struct UploadedSchemas(Mutex<VecDeque<UploadedSchema>>);

impl UploadedSchemas {
    /// Returns the schema and its id. The same files always get the same id, so that links work again after they were
    /// uploaded again.
    pub(crate) async fn add(
        &self,
        kind: SchemaKind,
        files: Vec<UploadedFile>,
    ) -> Result<(String, Arc<Schema>), SchemaError> {
        let text_bytes = files.iter().map(|file| file.text.len()).sum();
        if text_bytes > TEXT_BYTES_MAX / 4 || files.len() > FILES_MAX {
            return Err(SchemaError::TooLarge);
        }
        let mut hasher = DefaultHasher::new();
        for file in &files {
            (&file.name, &file.text).hash(&mut hasher);
        }
        let id = format!("{:016x}", hasher.finish());
        let sources = files.iter().map(|file| Source {
            name: import_path(&file.name, &files),
            text: file.text.clone(),
        });
        let definition = Definition {
            kind,
            sources: sources.collect(),
        };
        let schema = Arc::new(parse_schema(definition).await?);
        let mut schemas = self.0.lock();
        schemas.retain(|known| known.id != id);
        schemas.push_front(UploadedSchema {
            id: id.clone(),
            text_bytes,
            schema: Arc::clone(&schema),
        });
        let mut total: usize = schemas.iter().map(|known| known.text_bytes).sum();
        while schemas.len() > SCHEMAS_MAX || total > TEXT_BYTES_MAX {
            total -= schemas.pop_back().map_or(total, |dropped| dropped.text_bytes);
        }
        Ok((id, schema))
    }

    pub(crate) fn find(&self, id: &str) -> Option<Arc<Schema>> {
        let mut schemas = self.0.lock();
        let at = schemas.iter().position(|known| known.id == id)?;
        let found = schemas.remove(at)?;
        let schema = Arc::clone(&found.schema);
        schemas.push_front(found);
        Some(schema)
    }
}

/// Browsers only send the name of a file. Other files may import it with its folder.
fn import_path(name: &str, files: &[UploadedFile]) -> String {
    let ending = format!("/{name}");
    let quoted = files
        .iter()
        .flat_map(|file| file.text.split('"').skip(1).step_by(2));
    let path = { quoted }.find(|path| !name.is_empty() && path.ends_with(&ending));
    path.unwrap_or(name).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn file(name: &str, text: &str) -> UploadedFile {
        UploadedFile {
            name: name.to_owned(),
            text: text.to_owned(),
        }
    }

    #[tokio::test]
    async fn protobuf_files_can_refer_to_each_other() {
        let uploaded = UploadedSchemas::default();
        let place = file(
            "place.proto",
            r#"syntax = "proto3"; message Place { string city = 1; }"#,
        );
        let order =
            r#"syntax = "proto3"; import "shop/place.proto"; message Order { Place to = 1; int64 id = 2; }"#;
        let files = vec![place, file("order.proto", order)];
        let (id, schema) = uploaded.add(SchemaKind::Protobuf, files).await.unwrap();
        assert_eq!(schema.message_types(), ["Place", "Order"]);
        let encoded = schema
            .encode_plain(r#"{"to": {"city": "Oslo"}, "id": "5"}"#, None)
            .unwrap()
            .bytes;
        assert_eq!(encoded, b"\x0a\x06\x0a\x04Oslo\x10\x05");
        let decode = |bytes: &[u8], name| {
            uploaded
                .find(&id)
                .unwrap()
                .decode_plain(bytes, name)
                .unwrap()
                .json
        };
        assert_eq!(
            decode(&encoded, None),
            Some(json!({"to": {"city": "Oslo"}, "id": "5"}))
        );
        assert_eq!(
            decode(b"\x0a\x04Oslo", Some("Place")),
            Some(json!({"city": "Oslo"}))
        );
        // With the header of a registry, and the index path of the first message.
        let registered = [b"\0\0\0\0\x07\0".as_slice(), &encoded].concat();
        assert_eq!(decode(&registered, None), decode(&encoded, None));
    }

    #[tokio::test]
    async fn avro_messages_can_have_a_header() {
        let uploaded = UploadedSchemas::default();
        let schema = r#"{"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}]}"#;
        let (id, _) = uploaded
            .add(SchemaKind::Avro, vec![file("", schema)])
            .await
            .unwrap();
        let schema = uploaded.find(&id).unwrap();
        for bytes in [&b"\x0e"[..], b"\0\0\0\0\x07\x0e", b"\xc3\x0112345678\x0e"] {
            assert_eq!(
                schema.decode_plain(bytes, None).unwrap().json,
                Some(json!({"id": 7}))
            );
        }
        assert!(schema.decode_plain(b"\x0e\x0e", None).is_err());
    }

    #[tokio::test]
    async fn old_schemas_are_dropped() {
        let uploaded = UploadedSchemas::default();
        let mut first = None;
        for size in 1..=10 {
            let text = format!(
                "{{\"type\": \"long\", \"doc\": \"{}\"}}",
                "x".repeat(500_000 + size)
            );
            let (id, _) = uploaded
                .add(SchemaKind::Avro, vec![file("", &text)])
                .await
                .unwrap();
            first.get_or_insert(id);
        }
        assert!(uploaded.find(&first.unwrap()).is_none());
        let large = vec![file("", &" ".repeat(2 << 20))];
        assert!(matches!(
            uploaded.add(SchemaKind::Avro, large).await,
            Err(SchemaError::TooLarge)
        ));
    }
}
