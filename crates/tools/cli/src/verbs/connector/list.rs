//! `strom connector list`

use clap::Args;
use serde::Serialize;
use strom_http_clients::connect::{ConnectCluster, ConnectorSummary};

use super::{failure, without_package};
use crate::exit::Error;
use crate::output::{Block, Output, Table, View, or_dash};

/// List connectors with their state, and why they have failed
#[derive(Args, Clone, Debug)]
pub(super) struct ListArgs {
    /// Only list connectors that have failed, or whose tasks have
    #[arg(long)]
    failed: bool,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Connectors(Vec<ConnectorSummary>);

impl View for Connectors {
    fn blocks(&self) -> Vec<Block> {
        if self.0.is_empty() {
            return vec![Block::Line("no matching connector exists".to_owned())];
        }
        let row = |one: &ConnectorSummary| {
            vec![
                one.connector.clone(),
                one.kind.clone(),
                if one.has_failed {
                    "FAILED".to_owned()
                } else {
                    one.state.clone()
                },
                one.tasks.to_string(),
                one.failed_tasks.to_string(),
                one.class.clone(),
                or_dash(one.error.as_deref().map(without_package)),
            ]
        };
        let titles = &[
            "CONNECTOR",
            "TYPE",
            "STATE",
            "TASKS",
            "FAILED TASKS",
            "CLASS",
            "ERROR",
        ];
        let table = Table::new(titles, self.0.iter().map(row).collect());
        vec![Block::Table(table.optional(&["CLASS", "TYPE", "TASKS"]))]
    }
}

pub(super) async fn run(args: &ListArgs, connect: &ConnectCluster, output: &mut Output) -> Result<(), Error> {
    let mut connectors = connect.overview().await.map_err(failure)?.connectors;
    connectors.retain(|one| !args.failed || one.has_failed);
    output.show(&Connectors(connectors))
}
