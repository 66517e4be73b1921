//! Checks messages with JSON Schema.

use std::error::Error;

use boon::{Compiler, Draft, InstanceToken, Schemas, UrlLoader, ValidationError};
use serde_json::Value;

use super::encode_error::EncodeError;
use super::registry::Source;

/// The address of a schema without an `$id`. References can be relative to it.
const ADDRESS: &str = "registry:///schema";

#[derive(Debug)]
pub(crate) struct JsonSchema {
    title: Option<String>,
    /// The name of each schema and its text. The references come first, and the schema itself is last.
    sources: Vec<(String, String)>,
}

impl JsonSchema {
    pub(super) fn new(sources: &[Source]) -> Self {
        let own = sources
            .last()
            .and_then(|own| serde_json::from_str(&own.text).ok());
        let title = own.and_then(|own: Value| Some(own.get("title")?.as_str()?.to_owned()));
        let sources = sources.iter();
        let sources = sources.map(|source| (source.name.clone(), source.text.clone()));
        JsonSchema {
            title,
            sources: sources.collect(),
        }
    }

    pub(super) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    pub(super) fn check(&self, json: &Value) -> Result<(), EncodeError> {
        let invalid =
            |error: &dyn std::fmt::Display| EncodeError::new(format!("the schema cannot be used: {error:#}"));
        let text = self.sources.last().map_or("", |(_, text)| text);
        let schema = serde_json::from_str(text).map_err(|error| invalid(&error))?;
        let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
        // The default of Confluent's serializers.
        compiler.set_default_draft(Draft::V7);
        compiler.use_loader(Box::new(References(self.sources.clone())));
        compiler
            .add_resource(ADDRESS, schema)
            .map_err(|error| invalid(&error))?;
        let root = compiler
            .compile(ADDRESS, &mut schemas)
            .map_err(|error| invalid(&error))?;
        schemas
            .validate(json, root)
            .map_err(|error| first_mistake(&error))
    }
}

/// Only knows the references from the registry. Schemas cannot refer to files or web servers.
struct References(Vec<(String, String)>);

impl UrlLoader for References {
    fn load(&self, url: &str) -> Result<Value, Box<dyn Error>> {
        let is_wanted = |name: &str| !name.is_empty() && (url == name || url.ends_with(&format!("/{name}")));
        let found = self.0.iter().find(|(name, _)| is_wanted(name));
        let (_, text) = found.ok_or("the registry has no such reference")?;
        Ok(serde_json::from_str(text)?)
    }
}

/// A mistake has the mistakes in its parts as causes. The first of them is the most specific one.
fn first_mistake(error: &ValidationError<'_, '_>) -> EncodeError {
    if let Some(cause) = error.causes.first() {
        return first_mistake(cause);
    }
    let tokens = error.instance_location.tokens.iter().rev();
    tokens.fold(
        EncodeError::new(error.kind.to_string()),
        |error, token| match token {
            InstanceToken::Prop(name) => error.inside(name),
            InstanceToken::Item(index) => error.at(*index),
        },
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ORDER: &str = r#"{"title": "Order", "type": "object", "required": ["id"], "properties": {
        "id": {"type": "integer"}, "items": {"type": "array", "items": {"$ref": "item.json"}}}}"#;
    const ITEM: &str = r#"{"type": "object", "properties": {"price": {"type": "number", "minimum": 0}}}"#;

    fn schema(own: &str) -> JsonSchema {
        let source = |name: &str, text: &str| Source {
            name: name.to_owned(),
            text: text.to_owned(),
        };
        JsonSchema::new(&[source("item.json", ITEM), source("", own)])
    }

    #[test]
    fn mistakes_name_the_field() {
        let order = schema(ORDER);
        assert_eq!(order.title().unwrap(), "Order");
        assert_eq!(order.check(&json!({"id": 1, "items": [{"price": 5}]})), Ok(()));
        let mistake = |json| order.check(&json).unwrap_err().to_string();
        assert!(mistake(json!({"id": 1, "items": [{}, {"price": "5"}]})).starts_with("items[1].price: "));
        assert!(mistake(json!({"id": "x"})).starts_with("id: "));
        assert!(mistake(json!({})).contains("'id'"));
    }

    #[test]
    fn schemas_cannot_refer_to_files() {
        let file = schema(r#"{"$ref": "file:///etc/hostname"}"#);
        let refused = file.check(&json!(1)).unwrap_err().to_string();
        assert!(
            refused.contains("the registry has no such reference"),
            "{refused}"
        );
        assert!(schema("<html>").check(&json!(1)).is_err());
    }
}
