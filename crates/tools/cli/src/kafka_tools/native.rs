//! Kafka's tools that are implemented with their own options and output, because scripts parse it or `strom` has no
//! such command.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::client_metrics::ClientMetrics;
use super::cluster::ClusterTool;
use super::offsets::GetOffsets;
use super::ready::ReadyTool;
use super::reassign::Reassign;
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::output::Output;

/// One of Kafka's tools, which the container image has under its own name
#[derive(Args, Clone, Debug)]
#[command(hide = true)]
pub struct KafkaToolArgs {
    #[command(subcommand)]
    tool: NativeTool,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
pub(super) enum NativeTool {
    KafkaGetOffsets(GetOffsets),
    KafkaClientMetrics(ClientMetrics),
    KafkaCluster(ClusterTool),
    KafkaReassignPartitions(Reassign),
    /// A tool of Confluent's images, called `ub` in newer ones
    Cub(ReadyTool),
}

/// Renamed options: the tool, the old name and the new name.
const RENAMED: &[(&str, &str, &str)] = &[
    ("kafka-get-offsets", "--broker-list", "--bootstrap-server"),
    ("kafka-cluster", "--config", "--command-config"),
    ("kafka-cluster", "-c", "--command-config"),
    ("cub", "-c", "--command-config"),
];

/// The command line of `strom` for one of these tools, or `None` for other tools.
pub(super) fn translate(name: &str, arguments: &[OsString]) -> Option<Vec<OsString>> {
    let name = if name == "ub" { "cub" } else { name };
    if !NativeTool::has_subcommand(name) {
        return None;
    }
    let renamed = |argument: &OsString| {
        let text = argument.to_str()?;
        let (option, value) = text.split_at(text.find('=').unwrap_or(text.len()));
        let mut all = RENAMED.iter();
        let (_, _, now) = all.find(|(tool, before, _)| *tool == name && *before == option)?;
        Some(OsString::from(format!("{now}{value}")))
    };
    let words = ["strom", "kafka-tool", name].map(OsString::from).into_iter();
    let given = arguments.iter().skip(1);
    Some(
        words
            .chain(given.map(|argument| renamed(argument).unwrap_or_else(|| argument.clone())))
            .collect(),
    )
}

pub(crate) async fn run(args: KafkaToolArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    match args.tool {
        NativeTool::KafkaGetOffsets(tool) => tool.run(&client, output).await,
        NativeTool::KafkaClientMetrics(tool) => tool.run(&client, output).await,
        NativeTool::KafkaCluster(tool) => tool.run(&client, output).await,
        NativeTool::KafkaReassignPartitions(tool) => tool.run(&client, output).await,
        NativeTool::Cub(tool) => tool.run(&args.connect).await,
    }
}
