//! `strom connector describe`

use clap::Args;
use serde::Serialize;
use strom_http_clients::connect::{ConnectCluster, ConnectorDetails, TaskError};

use super::{failure, without_package};
use crate::exit::Error;
use crate::output::{Block, Output, View, joined, or_dash};

/// Show the tasks, errors, settings and topics of a connector
#[derive(Args, Clone, Debug)]
pub(super) struct DescribeArgs {
    /// Name of the connector
    #[arg(value_name = "CONNECTOR")]
    pub(super) connector: String,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Description(ConnectorDetails);

impl View for Description {
    fn blocks(&self) -> Vec<Block> {
        let ConnectorDetails {
            connector,
            config,
            topics,
        } = &self.0;
        let headline = format!(
            "{}  state {}  type {}  worker {}  group {}  topics {}",
            connector.connector,
            connector.state,
            connector.kind,
            connector.worker,
            or_dash(connector.group.as_ref()),
            topics.as_deref().map_or_else(|| "-".to_owned(), joined),
        );
        let cause =
            |error: &TaskError| without_package(error.cause.as_ref().unwrap_or(&error.summary)).to_owned();
        let mut blocks = vec![Block::Line(headline)];
        blocks.extend(connector.error.as_ref().map(|error| Block::Line(cause(error))));
        let tasks = connector.tasks.iter().map(|task| {
            let error = task.error.as_ref().map(cause);
            vec![
                task.id.to_string(),
                task.state.clone(),
                task.worker.clone(),
                or_dash(error),
            ]
        });
        blocks.push(Block::table(
            &["TASK", "STATE", "WORKER", "ERROR"],
            tasks.collect(),
        ));
        let settings = config.iter();
        let settings = settings.map(|setting| vec![setting.key.clone(), setting.value.clone()]);
        blocks.push(Block::Line(String::new()));
        blocks.push(Block::table(&["SETTING", "VALUE"], settings.collect()));
        blocks
    }
}

pub(super) async fn run(
    args: &DescribeArgs,
    connect: &ConnectCluster,
    output: &mut Output,
) -> Result<(), Error> {
    let details = connect.describe(&args.connector).await.map_err(failure)?;
    let has_errors = details.connector.has_failed();
    output.show(&Description(details))?;
    if has_errors && !output.format.is_data() {
        output.note("-o json also shows the stack traces");
    }
    Ok(())
}
