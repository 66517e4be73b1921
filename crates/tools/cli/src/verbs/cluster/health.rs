//! `strom cluster health`: shows whether the cluster is healthy, and the causes of its problems.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use strom_diagnosis::{Finding, GatewaySummary, Severity};
use strom_operations::examiner::{Examination, Examiner};
use strom_operations::health::ClusterHealth;

use crate::admin_port::processes::AdminReports;
use crate::admin_port::servers::{AdminArgs, AdminServers, NodeReply};
use crate::args::{ConnectionArgs, TimeSpan};
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::admin::cluster::BalancerStatus;
use crate::output::{Block, Output, View, finding_blocks, human_bytes, human_duration, or_dash};

const ADMIN_WAIT_MAX: Duration = Duration::from_secs(2);

/// Check whether the cluster is healthy; if not, show the reasons and exit with code 3
///
/// If no gateway answers, it asks the servers of --admin for the reason.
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
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Serialize)]
struct HealthReport {
    #[serde(flatten)]
    health: ClusterHealth,
    gateways: Vec<GatewaySummary>,
    findings: Vec<Finding>,
}

impl HealthReport {
    /// The evidence and the ages change with each check, and the order depends on the ages.
    fn is_same(&self, other: &Self) -> bool {
        without_countdowns(&self.health) == without_countdowns(&other.health)
            && self.causes() == other.causes()
    }

    fn causes(&self) -> BTreeSet<(Severity, &String)> {
        self.findings
            .iter()
            .map(|finding| (finding.severity, &finding.cause))
            .collect()
    }
}

impl View for HealthReport {
    /// The reasons are the causes of findings.
    fn blocks(&self) -> Vec<Block> {
        let balancer = self.health.balancer.iter().flat_map(balancer_lines);
        let summary = std::iter::once(headline(self)).chain(balancer);
        summary.chain(finding_blocks(&self.findings)).collect()
    }
}

/// The messages of the balancer say how long it still waits.
fn without_countdowns(health: &ClusterHealth) -> ClusterHealth {
    let mut health = health.clone();
    if let Some(balancer) = &mut health.balancer {
        balancer.time_left_ms = None;
        balancer
            .obstacles
            .iter_mut()
            .for_each(|obstacle| obstacle.message.clear());
    }
    health
}

fn headline(HealthReport { health, gateways, .. }: &HealthReport) -> Block {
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
    let gateways = match gateways
        .iter()
        .filter(|gateway| gateway.state != "stopped")
        .count()
    {
        0 => String::new(),
        expected => format!(
            "  gateways {} of {expected}",
            gateways.iter().filter(|gateway| gateway.state == "up").count()
        ),
    };
    Block::State(state, numbers + &gateways)
}

fn balancer_lines(status: &BalancerStatus) -> Vec<Block> {
    let activity = match status.rule.as_deref() {
        Some("repair") => "replacing lost replicas",
        Some("free_space") => "freeing disk space",
        Some("drain") => "draining brokers",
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
    let examiner = Examiner::new(&connect.client());
    let admin = args.admin.servers(connect.profile());
    let mut shown = None;
    loop {
        let Examination {
            health,
            gateways,
            findings,
            ..
        } = examine(&examiner, admin.as_ref()).await;
        let report = HealthReport {
            health,
            gateways,
            findings,
        };
        let health = &report.health;
        let watching = (args.watch || args.exit_when_healthy) && !(args.exit_when_healthy && health.healthy);
        if !shown.is_some_and(|shown| report.is_same(&shown)) {
            show(&report, args.watch || args.exit_when_healthy, output)?;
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
        shown = Some(report);
    }
}

/// A gateway that has lost its cluster closes its Kafka ports, so only its admin port can give the reason.
async fn examine(examiner: &Examiner, admin: Result<&AdminServers, &Error>) -> Examination {
    let mut observation = examiner.observe().await;
    let facts = &mut observation.facts;
    if let Some(error) = &mut facts.unreachable {
        let failures = match admin {
            Ok(admin) => {
                let reports = AdminReports::fetch(admin, ADMIN_WAIT_MAX).await;
                facts.admin_ports = reports.processes;
                let describe = |node: &NodeReply| format!("cannot read {}: {}", node.address, node.failure());
                reports.failures.iter().map(describe).collect()
            }
            Err(invalid) => vec![format!("cannot read the admin ports: {invalid}")],
        };
        *error = [vec![error.clone()], failures].concat().join("; ");
    }
    observation.diagnose()
}

/// In the formats for programs, a watch prints one item for each change.
fn show(health: &HealthReport, watching: bool, output: &mut Output) -> Result<(), Error> {
    if watching && output.format.is_data() {
        output.item(health)?;
        return output.flush();
    }
    output.show(health)
}

#[cfg(test)]
mod tests {
    use strom_diagnosis::{Facts, QuorumFacts, diagnose};

    use super::*;
    use crate::kafka::admin::cluster::BalancerObstacle;

    #[test]
    fn a_watch_does_not_print_again_because_time_has_passed() {
        let report = |minutes: [u64; 2]| {
            let silent = (1..).zip(minutes.map(|minutes| Some(minutes * 60_000))).collect();
            let balancer = BalancerStatus {
                mode: "full".to_owned(),
                rule: None,
                moves_running: 0,
                moves_waiting: 0,
                bytes_left: 0,
                time_left_ms: None,
                obstacles: vec![BalancerObstacle {
                    reason: "unsettled".to_owned(),
                    broker: None,
                    message: format!("balancing waits another {} min", 10 - minutes[0]),
                }],
            };
            HealthReport {
                health: ClusterHealth {
                    balancer: Some(balancer),
                    ..ClusterHealth::default()
                },
                gateways: Vec::new(),
                findings: diagnose(&Facts {
                    quorum: QuorumFacts::Active { voters: 5, silent },
                    ..Facts::default()
                }),
            }
        };
        assert!(report([3, 3]).is_same(&report([6, 5])));
        assert!(
            !report([1, 3]).is_same(&report([2, 4])),
            "a restart has become a failure"
        );
    }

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
