//! `strom cluster`: commands for the cluster as a whole.

pub(crate) mod doctor;
mod health;
mod moves;
mod rebalance;
mod recover;
mod safe_mode;
mod scale;

use clap::{Args, Subcommand};

use crate::args::{CommandLineOptions, ConnectionArgs};
use crate::exit::Error;
use crate::local_node::LocalNodeExaminer;
use crate::output::Output;

/// Check the health of the cluster, find problems, rebalance, scale and recover
#[derive(Args, Clone, Debug)]
pub struct ClusterArgs {
    #[command(subcommand)]
    verb: ClusterVerb,
    #[command(flatten)]
    connect: CommandLineOptions<ConnectionArgs>,
}

#[derive(Subcommand, Clone, Debug)]
enum ClusterVerb {
    Health(health::HealthArgs),
    Doctor(doctor::DoctorArgs),
    Rebalance(rebalance::RebalanceArgs),
    Moves(moves::MovesArgs),
    Scale(Box<scale::ScaleArgs>),
    SafeMode(safe_mode::SafeModeArgs),
    Recover(Box<recover::ClusterRecoverArgs>),
}

pub(crate) async fn run(
    args: ClusterArgs,
    examiner: Option<&dyn LocalNodeExaminer>,
    output: &mut Output,
) -> Result<(), Error> {
    let connect = &args.connect.options;
    connect.apply(output);
    match args.verb {
        ClusterVerb::Health(verb) => health::run(&verb, connect, output).await,
        ClusterVerb::Doctor(verb) => doctor::run(&verb, connect, examiner, output).await,
        ClusterVerb::Rebalance(verb) => rebalance::run(&verb, connect, output).await,
        ClusterVerb::Moves(verb) => moves::run(&verb, connect, output).await,
        ClusterVerb::Scale(verb) => scale::run(&verb, connect, output).await,
        ClusterVerb::SafeMode(verb) => safe_mode::run(&verb, connect, output).await,
        ClusterVerb::Recover(verb) => recover::run(&verb, &args.connect, examiner, output).await,
    }
}
