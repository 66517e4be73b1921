//! `strom schema describe`

use clap::Args;
use serde::Serialize;
use strom_http_clients::registry::{CompatibilityLevel, Reference, SchemaKind, SchemaRegistry};

use super::list::kind_name;
use super::registry_error;
use crate::exit::Error;
use crate::output::{Block, Output, View, joined, lines};

/// Print a schema, and describe its subject
#[derive(Args, Clone, Debug)]
// `--version` is that of the schema.
#[command(disable_version_flag = true)]
pub(super) struct DescribeArgs {
    /// Name of the subject, such as orders-value
    #[arg(value_name = "SUBJECT")]
    pub(super) subject: String,
    /// Version [default: the latest one]
    #[arg(long, value_name = "NUMBER")]
    version: Option<u32>,
}

#[derive(Debug, Serialize)]
struct Description {
    subject: String,
    version: u32,
    id: u32,
    #[serde(rename = "type")]
    kind: SchemaKind,
    schema: String,
    references: Vec<Reference>,
    versions: Vec<u32>,
    compatibility: CompatibilityLevel,
}

impl View for Description {
    /// Everything except the schema.
    fn blocks(&self) -> Vec<Block> {
        let level = &self.compatibility;
        let default = if level.inherited { " (default)" } else { "" };
        let mut lines = vec![
            format!(
                "{} version {}, {}, id {}",
                self.subject,
                self.version,
                kind_name(self.kind),
                self.id
            ),
            format!("versions: {}", joined(&self.versions)),
            format!("compatibility: {}{default}", level.level),
        ];
        let references = self.references.iter();
        lines.extend(references.map(|one| format!("uses {} version {}", one.subject, one.version)));
        lines.into_iter().map(Block::Line).collect()
    }
}

pub(super) async fn run(
    args: &DescribeArgs,
    registry: &SchemaRegistry,
    output: &mut Output,
) -> Result<(), Error> {
    let subject = &args.subject;
    let found = registry.any_version(subject, args.version).await;
    let found = found.map_err(registry_error)?;
    let kind = found
        .text
        .kind()
        .map_err(|reason| Error::failed(reason, "update strom"))?;
    let description = Description {
        versions: registry.active_versions(subject).await.map_err(registry_error)?,
        compatibility: registry.compatibility(subject).await.map_err(registry_error)?,
        subject: subject.clone(),
        version: found.version,
        id: found.id,
        kind,
        references: found.text.references.unwrap_or_default(),
        schema: found.text.schema,
    };
    if output.format.is_data() {
        return output.show(&description);
    }
    // Only the schema goes to standard output, so that it can be saved in a file.
    output.show_as_note(&description);
    let text = match output.terminal() {
        Some(_) => lines(&description.schema).into_owned(),
        None => description.schema,
    };
    output.raw(format!("{}\n", text.trim_end_matches('\n')).as_bytes())?;
    output.flush()
}
