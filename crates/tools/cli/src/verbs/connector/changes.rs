//! `strom connector pause`, `resume`, `stop`, `restart` and `delete`

use clap::Args;
use strom_http_clients::connect::{Action, ConnectCluster};

use super::failure;
use crate::args::Confirmation;
use crate::exit::Error;
use crate::output::Output;

#[derive(Args, Clone, Debug)]
pub(super) struct ConnectorName {
    /// Name of the connector
    #[arg(value_name = "CONNECTOR")]
    pub(super) connector: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Restart a connector and its tasks
#[derive(Args, Clone, Debug)]
pub(super) struct RestartArgs {
    /// Name of the connector
    #[arg(value_name = "CONNECTOR")]
    pub(super) connector: String,
    /// Only restart what has failed
    #[arg(long)]
    failed: bool,
    /// Only restart this task
    #[arg(long, value_name = "NUMBER", conflicts_with = "failed")]
    task: Option<u32>,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Delete a connector; its topics and the offsets of its group stay
#[derive(Args, Clone, Debug)]
pub(super) struct DeleteArgs {
    /// Name of the connector
    #[arg(value_name = "CONNECTOR")]
    pub(super) connector: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Pauses, resumes or stops a connector.
pub(super) async fn set_state(
    args: &ConnectorName,
    action: Action,
    connect: &ConnectCluster,
    output: &mut Output,
) -> Result<(), Error> {
    let verb = match action {
        Action::Pause => "pause",
        Action::Stop => "stop",
        _ => "resume",
    };
    let name = &args.connector;
    output.confirm_at_terminal(&format!("to {verb}: {name}"), args.confirmation.yes)?;
    connect.act(name, action).await.map_err(failure)?;
    // Workers reply before the tasks have changed their state.
    output.note(&format!("{name} {verb}s"));
    Ok(())
}

pub(super) async fn restart(
    args: &RestartArgs,
    connect: &ConnectCluster,
    output: &mut Output,
) -> Result<(), Error> {
    let name = &args.connector;
    let (action, what) = match (args.task, args.failed) {
        (Some(task), _) => (Action::RestartTask(task), format!("task {task} of {name}")),
        (None, true) => (Action::RestartFailed, format!("what has failed in {name}")),
        (None, false) => (Action::Restart, format!("{name} and all its tasks")),
    };
    output.confirm_at_terminal(&format!("to restart: {what}"), args.confirmation.yes)?;
    connect.act(name, action).await.map_err(failure)?;
    output.note(&format!("{name} restarts"));
    Ok(())
}

pub(super) async fn delete(
    args: &DeleteArgs,
    connect: &ConnectCluster,
    output: &mut Output,
) -> Result<(), Error> {
    let name = &args.connector;
    // An unknown name fails before the question.
    connect.config(name).await.map_err(failure)?;
    output.confirm(&format!("to delete: {name}"), args.yes)?;
    connect.delete(name).await.map_err(failure)?;
    output.note(&format!("deleted {name}"));
    Ok(())
}
