//! The administration commands without the services. It builds in seconds, and works with any Kafka cluster.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use strom_cli::{BrokerVerb, Verb};

#[derive(Parser)]
#[command(name = "strom", version, about = "Strom's administration commands")]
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

fn main() -> ExitCode {
    let verb = match Cli::parse().command {
        Command::Broker(verb) => Verb::Broker(verb),
        Command::Verb(verb) => *verb,
    };
    strom_cli::execute(verb, None).into()
}
