//! `strom schema list`

use clap::Args;
use futures::StreamExt;
use futures::stream::iter;
use serde::Serialize;
use strom_http_clients::RestError;
use strom_http_clients::registry::{SchemaKind, SchemaRegistry};

use super::registry_error;
use crate::exit::Error;
use crate::output::{Block, Output, View, or_dash};

/// Number of subjects that are fetched at the same time.
const FETCHES_MAX: usize = 8;

/// List subjects with their latest version
#[derive(Args, Clone, Debug)]
pub(super) struct ListArgs {
    /// Part of the subjects' names
    #[arg(value_name = "TEXT")]
    text: Option<String>,
}

#[derive(Debug, Serialize)]
struct Subject {
    subject: String,
    #[serde(rename = "type")]
    kind: SchemaKind,
    version: u32,
    id: u32,
    /// Null if the default of the registry applies.
    compatibility: Option<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Subjects(Vec<Subject>);

impl View for Subjects {
    fn blocks(&self) -> Vec<Block> {
        let row = |one: &Subject| {
            vec![
                one.subject.clone(),
                kind_name(one.kind).to_owned(),
                one.version.to_string(),
                one.id.to_string(),
                or_dash(one.compatibility.as_ref()),
            ]
        };
        let titles = &["SUBJECT", "TYPE", "VERSION", "ID", "COMPATIBILITY"];
        vec![Block::table(titles, self.0.iter().map(row).collect())]
    }
}

pub(super) fn kind_name(kind: SchemaKind) -> &'static str {
    match kind {
        SchemaKind::Avro => "avro",
        SchemaKind::Protobuf => "protobuf",
        SchemaKind::Json => "json",
    }
}

pub(super) async fn run(
    args: &ListArgs,
    registry: &SchemaRegistry,
    output: &mut Output,
) -> Result<(), Error> {
    let mut names = registry.subjects(false).await.map_err(registry_error)?;
    if let Some(text) = &args.text {
        names.retain(|name| name.to_lowercase().contains(&text.to_lowercase()));
    }
    let fetches = names.into_iter().map(|name| describe(registry, name));
    let mut fetches = iter(fetches).buffered(FETCHES_MAX);
    let mut subjects = Vec::new();
    while let Some(subject) = fetches.next().await {
        subjects.push(subject.map_err(registry_error)?);
    }
    output.show(&Subjects(subjects))
}

async fn describe(registry: &SchemaRegistry, subject: String) -> Result<Subject, RestError> {
    let latest = registry.version(&subject, None, false).await?;
    Ok(Subject {
        kind: latest.text.kind().map_err(|_| RestError::Malformed)?,
        version: latest.version,
        id: latest.id,
        compatibility: registry.own_compatibility(&subject).await?,
        subject,
    })
}
