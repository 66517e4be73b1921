//! Runs commands against a scripted broker in the test process.

mod apply;
mod backup;
mod brokers;
mod built_in_registry;
mod client;
mod cluster;
mod completion;
mod doctor;
mod doctor_nodes;
mod downgrade;
mod fake_broker;
mod golden;
mod group;
mod group_offsets;
mod inventory;
mod mirror;
mod mirror_check;
mod mirror_clusters;
mod mirror_create;
mod mirror_failover;
mod mirror_move;
mod mirror_plan;
mod mirror_promote;
mod mirror_recopy;
mod mirror_registry;
mod mirror_source;
mod mistakes;
mod partition_evidence;
mod producer;
mod record_copy;
mod recovery;
mod scripted_cluster;
mod security;
mod services;
mod share_groups;
mod streams_groups;
mod support_bundle;
mod terminal;
mod top;
mod topic_patterns;
mod topic_restore;
mod transactions;
mod trash;
mod unenforced_acls;

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use clap::{Parser, Subcommand};

use crate::{
    BrokerVerb, ControllerConnection, ControllerLocationArgs, ExitCode, LocalNode, LocalNodeExaminer, Output,
    Verb,
};

/// The administration commands, in the same structure as in `crates/strom`.
#[derive(Parser)]
#[command(name = "strom")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Manage brokers
    #[command(subcommand)]
    Broker(BrokerVerb),
    #[command(flatten)]
    Verb(Box<Verb>),
}

/// A stream whose contents the test can read.
#[derive(Clone, Default)]
pub(crate) struct CapturedOutput(pub(crate) Arc<Mutex<Vec<u8>>>);

impl Write for CapturedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CapturedOutput {
    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

/// The exit code and the output of a command.
struct CommandResult {
    code: ExitCode,
    out: String,
    err: String,
}

/// Runs `line`, whose words are separated by spaces, against `bootstrap` with this standard input.
async fn strom(bootstrap: &str, line: &str, input: &str) -> CommandResult {
    run(parse(bootstrap, line), input).await
}

/// Runs `line` at a terminal, where a person types `input`.
async fn strom_at_terminal(bootstrap: &str, line: &str, input: &str) -> CommandResult {
    run_with(parse(bootstrap, line), input, None, Output::attended).await
}

/// Returns the same node for all files.
struct FixedNode(LocalNode);

impl LocalNodeExaminer for FixedNode {
    fn examine(&self, _: &[PathBuf]) -> LocalNode {
        self.0.clone()
    }

    fn controller(&self, _: &ControllerLocationArgs) -> Result<ControllerConnection, String> {
        Err("this node has no controller".to_owned())
    }
}

/// Runs `line` on a machine with this node.
async fn strom_with_node(bootstrap: &str, line: &str, node: LocalNode) -> CommandResult {
    run_with(parse(bootstrap, line), "", Some(&FixedNode(node)), |output| {
        output
    })
    .await
}

fn parse(bootstrap: &str, line: &str) -> Verb {
    parse_words(&format!("{line} --bootstrap-server {bootstrap}")).unwrap_or_else(|error| panic!("{error}"))
}

pub(crate) fn parse_words(line: &str) -> Result<Verb, clap::Error> {
    let words = ["strom"].into_iter().chain(line.split(' '));
    Ok(match Cli::try_parse_from(words)?.command {
        Command::Broker(verb) => Verb::Broker(verb),
        Command::Verb(verb) => *verb,
    })
}

async fn run(verb: Verb, input: &str) -> CommandResult {
    run_with(verb, input, None, |output| output).await
}

async fn run_with(
    verb: Verb,
    input: &str,
    examiner: Option<&dyn LocalNodeExaminer>,
    with: impl FnOnce(Output) -> Output,
) -> CommandResult {
    let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
    let input = io::Cursor::new(input.as_bytes().to_vec());
    let mut output = with(Output::to_writers(out.clone(), err.clone()).with_input(input));
    let code = crate::run(verb, examiner, &mut output).await;
    CommandResult {
        code,
        out: out.text(),
        err: err.text(),
    }
}
