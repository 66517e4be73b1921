//! Checks messages with JSON Schema, drafts 4 to 2020-12.
//!
//! The check must not be stricter than the serializers of applications. So numbers are compared as decimals, `format`
//! is only an annotation, and a rule that cannot be checked is skipped.
//!
//! [`JsonSchema`] is for the tools, and takes any text. [`ValidJsonSchema`] is for the registry. Both use the same
//! parser and the same check.

mod compatibility;
mod graph;
#[cfg(test)]
mod tests;
mod valid;
mod validation;

use self::graph::{Graph, parse_documents};
pub use self::valid::ValidJsonSchema;
use crate::definition::Source;
use crate::encode_error::EncodeError;
use crate::strictness::Strictness;

#[derive(Debug)]
pub struct JsonSchema {
    title: Option<String>,
    /// Messages are JSON already, so they can be shown even if the schema cannot be used.
    graph: Result<Graph, String>,
}

impl JsonSchema {
    /// The references come first, and the schema itself is last.
    pub(super) fn new(sources: &[Source]) -> Self {
        let documents = parse_documents(sources);
        let own = documents.as_ref().ok().and_then(|documents| documents.last());
        JsonSchema {
            title: own.and_then(|(_, own)| Some(own.get("title")?.as_str()?.to_owned())),
            graph: documents.and_then(|documents| Graph::parse(&documents, Strictness::Lenient)),
        }
    }

    pub(super) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }

    /// Returns a warning if the schema has a rule that cannot be checked.
    pub(super) fn check(&self, json: &str) -> Result<Option<String>, EncodeError> {
        let graph = self.graph.as_ref().map_err(EncodeError::new)?;
        validation::validate(graph, json.as_bytes(), &|| false)?;
        let warning = |rule| format!("The console cannot check {rule}. The message may not match it.");
        Ok(graph.skipped_rule().map(warning))
    }
}
