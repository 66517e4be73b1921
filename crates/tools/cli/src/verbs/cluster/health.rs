//! `strom cluster health`: checks the brokers, the partitions and the controller.

use clap::Args;

use crate::args::{ConnectionArgs, TimeSpan};
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::cluster::{BalancerStatus, Health};
use crate::output::{Block, Output, View, human_bytes, human_duration, or_dash};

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
        let balancer = self.balancer.iter().flat_map(balancer_lines);
        std::iter::once(headline(self))
            .chain(reasons)
            .chain(balancer)
            .collect()
    }

    fn terminal_blocks(&self) -> Vec<Block> {
        let reasons = self.reasons.iter();
        let reasons = reasons.map(|reason| vec![String::new(), reason.clone()]);
        let mut blocks = vec![headline(self), Block::table(&["", ""], reasons.collect())];
        blocks.extend(self.balancer.iter().flat_map(balancer_lines));
        blocks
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

fn balancer_lines(status: &BalancerStatus) -> Vec<Block> {
    let activity = match status.rule.as_deref() {
        Some("repair") => "replacing lost replicas",
        Some("free_space") => "freeing disk space",
        Some(_) => "balancing",
        None if status.moves_running > 0 => "other reassignments are running",
        None if status.obstacles.is_empty() => "nothing to do",
        None => "waiting",
    };
    let mut line = format!("balancer ({}): {activity}", status.mode);
    if status.moves_running > 0 || status.moves_waiting > 0 {
        let (running, waiting, bytes) = (
            status.moves_running,
            status.moves_waiting,
            human_bytes(status.bytes_left),
        );
        line += &format!(", {running} moving, {waiting} waiting, {bytes} to copy");
    }
    if let Some(ms) = status.time_left_ms.filter(|ms| *ms >= 1000) {
        line += &format!(", about {} left", human_duration(ms));
    }
    let obstacles = status
        .obstacles
        .iter()
        .map(|obstacle| format!("  {}", obstacle.message));
    std::iter::once(line).chain(obstacles).map(Block::Line).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::cluster::BalancerObstacle;

    #[test]
    fn the_balancer_has_a_line_and_each_obstacle_another() {
        let status = BalancerStatus {
            mode: "full".to_owned(),
            rule: Some("repair".to_owned()),
            moves_running: 4,
            moves_waiting: 20,
            bytes_left: 3 << 30,
            time_left_ms: Some(61_000),
            obstacles: vec![BalancerObstacle {
                reason: "broker_down".to_owned(),
                broker: Some(2),
                message: "broker 2 is down".to_owned(),
            }],
        };
        let lines = balancer_lines(&status).into_iter().map(|block| match block {
            Block::Line(line) => line,
            _ => unreachable!("only lines"),
        });
        let first = "balancer (full): replacing lost replicas, 4 moving, 20 waiting, 3.0 GiB to copy, about 1 min 1 s left";
        assert_eq!(lines.collect::<Vec<_>>(), [first, "  broker 2 is down"]);
    }
}
