//! `strom cluster health`: checks the brokers, the partitions and the controller.

use clap::Args;

use crate::args::{ConnectionArgs, TimeSpan};
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::cluster::Health;
use crate::output::{Block, Output, View, or_dash};

/// Check whether the cluster is healthy; if not, show the reasons and exit with code 3
#[derive(Args, Clone, Debug)]
pub(crate) struct HealthArgs {
    /// Keep running and show each change
    #[arg(long, short)]
    watch: bool,
    /// Watch until the cluster is healthy
    #[arg(long, short)]
    exit_when_healthy: bool,
    /// Time between two checks
    #[arg(long, value_name = "TIME", default_value = "2s")]
    interval: TimeSpan,
}

impl View for Health {
    fn blocks(&self) -> Vec<Block> {
        let reasons = self.reasons.iter();
        let reasons = reasons.map(|reason| Block::Line(format!("  {reason}")));
        std::iter::once(headline(self)).chain(reasons).collect()
    }

    fn terminal_blocks(&self) -> Vec<Block> {
        let reasons = self.reasons.iter();
        let reasons = reasons.map(|reason| vec![String::new(), reason.clone()]);
        vec![headline(self), Block::table(&["", ""], reasons.collect())]
    }
}

fn headline(health: &Health) -> Block {
    let state = if health.healthy { "healthy" } else { "unhealthy" };
    let numbers = format!(
        "  cluster {}  controller {}  brokers {} of {}  topics {}  partitions {}",
        or_dash(health.cluster_id.as_ref()),
        or_dash(health.controller),
        health.brokers.saturating_sub(health.brokers_down.len()),
        health.brokers,
        health.topics,
        health.partitions,
    );
    Block::State(state, numbers)
}

pub(super) async fn run(
    args: &HealthArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let mut interrupts = Interrupts::listen()?;
    let client = connect.client();
    let mut shown = None;
    loop {
        let health = Health::check(&client).await;
        let watching = (args.watch || args.exit_when_healthy) && !(args.exit_when_healthy && health.healthy);
        if shown.as_ref() != Some(&health) {
            show(&health, args.watch || args.exit_when_healthy, output)?;
        }
        let pause = tokio::time::sleep(args.interval.0);
        let continues = watching
            && tokio::select! {
                () = pause => true,
                () = interrupts.recv() => false,
            };
        if !continues {
            return match health.reasons.len() {
                0 => Ok(()),
                1 => Err(Error::Unhealthy(
                    "the cluster is unhealthy for 1 reason".to_owned(),
                )),
                reasons => Err(Error::Unhealthy(format!(
                    "the cluster is unhealthy for {reasons} reasons"
                ))),
            };
        }
        shown = Some(health);
    }
}

/// In the formats for programs, a watch prints one item for each change.
fn show(health: &Health, watching: bool, output: &mut Output) -> Result<(), Error> {
    if watching && output.format.is_data() {
        output.item(health)?;
        return output.flush();
    }
    output.show(health)
}
