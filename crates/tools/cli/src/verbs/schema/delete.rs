//! `strom schema delete`

use clap::Args;
use strom_http_clients::registry::SchemaRegistry;

use super::registry_error;
use crate::exit::Error;
use crate::output::{Output, joined};

/// Delete a subject, or one of its versions
///
/// Consumers can still read messages with a deleted schema, until it is deleted again with --permanent.
#[derive(Args, Clone, Debug)]
// `--version` is that of the schema.
#[command(disable_version_flag = true)]
pub(super) struct DeleteArgs {
    /// Name of the subject
    #[arg(value_name = "SUBJECT")]
    pub(super) subject: String,
    /// Version to delete [default: all versions]
    #[arg(long, value_name = "NUMBER")]
    version: Option<u32>,
    /// Delete schemas permanently that are already deleted
    #[arg(long)]
    permanent: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(
    args: &DeleteArgs,
    registry: &SchemaRegistry,
    output: &mut Output,
) -> Result<(), Error> {
    let subject = &args.subject;
    let mut versions = registry.all_versions(subject).await.map_err(registry_error)?;
    let active = registry.active_versions(subject).await.map_err(registry_error)?;
    versions.retain(|known| {
        let is_chosen = args.version.is_none_or(|version| version == *known);
        is_chosen && active.contains(known) != args.permanent
    });
    if versions.is_empty() {
        return Err(Error::Failed {
            message: format!("{subject} has no such version to delete"),
            hint: args
                .permanent
                .then(|| "delete it without --permanent first".to_owned()),
        });
    }
    let consequence = match args.permanent {
        true => ", permanently: consumers can then no longer read messages with these schemas",
        false => "",
    };
    output.note(&format!(
        "to delete: {subject} version {}{consequence}",
        joined(&versions)
    ));
    output.ask("Continue?", args.yes, "add --yes to confirm")?;
    registry
        .delete(subject, args.version, args.permanent)
        .await
        .map_err(registry_error)?;
    output.note(&format!("deleted {subject} version {}", joined(&versions)));
    Ok(())
}
