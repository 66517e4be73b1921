//! Reports the problems of the broker's disks, object store and clock to the active controller.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_config::configured_keys;
use strom_grpc_client::StatusReporter;
use strom_history::DiskTrend;
use strom_log::first_neighbour;
use strom_proto::v1::node_problem::Kind;
use strom_proto::v1::{ConfiguredKeys, FollowerLag, NodeProblem, NodeStatus};
use strom_tasks::Shutdown;
use strom_telemetry::{CertificateExpiries, Probes};
use strom_types::{Mono, human_bytes, human_duration, quantity};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::follower_lags::sample_follower_lags;
use super::producer_memory::follow_producer_memory;
use crate::disk_space::DiskSpace;

/// The limit of the alert StromFsyncSlow.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// Fewer syncs count only if there are several, and they have taken `FEW_SYNCS_MIN` together.
const SYNCS_MIN: u32 = 5;
const FEW_SYNCS_MIN: Duration = Duration::from_secs(5);
/// The time of syncs is averaged over this number of reports.
const REPORTS_AVERAGED: usize = 6;
/// For each kind of problem. Limits the size of a report.
const LOGS_MAX: usize = 8;
/// An early eviction from the trash is reported for this time.
const EVICTION_REPORTED: Duration = Duration::from_secs(3_600);
const STALL_MIN: Duration = Duration::from_secs(3);

pub(crate) async fn report_status(
    broker: Broker,
    certificates: CertificateExpiries,
    probes: Probes,
    shutdown: Shutdown,
) {
    let (controller, metadata) = (broker.controller().clone(), broker.metadata().clone());
    let reporter = StatusReporter::new(controller, metadata, certificates, probes, broker.clock().clone());
    let mut syncs = RecentSyncs::default();
    let mut evictions = vec![RecentEvictions::default(); broker.dirs().all().len()];
    let (lags, last_lags) = watch::channel(Vec::<FollowerLag>::new());
    let names = configured_keys(broker.config().settings.static_layer());
    check_file_systems(&broker);
    let status = || {
        let slow = syncs.slow_average(broker.metrics().sync_totals());
        let slow = slow.map(|average| format!("a sync takes {} ms on average", average.as_millis()));
        let store = broker.context().remote_storage();
        let store = store.and_then(|storage| storage.problem());
        let others = [
            (Kind::SlowDisk, slow),
            (Kind::ObjectStore, store),
            (Kind::WrongClock, clock_problem(&broker)),
        ]
        .into_iter();
        let others = others.filter_map(|(kind, detail)| Some(problem(kind, Path::new(""), detail?)));
        let others = others.chain(io_problems(&broker)).chain(damage_problems(&broker));
        let others = others.chain(trash_problems(&broker, &mut evictions));
        let others = others.chain(broker.context().risks().problems(broker.clock().mono()));
        let follower_lags = last_lags.borrow().clone();
        NodeStatus {
            broker_id: Some(broker.id().get()),
            rack: broker.config().rack.clone().unwrap_or_default(),
            follower_lags,
            throttles: broker.context().replication_quotas().throttles(),
            problems: directory_problems(&broker).into_iter().chain(others).collect(),
            events: broker.context().history().report(broker.id()),
            configured_keys: Some(ConfiguredKeys { names: names.clone() }),
            ..NodeStatus::default()
        }
    };
    tokio::select! {
        () = reporter.run(status, shutdown) => {}
        never = follow_free_space(&broker) => match never {},
        never = follow_producer_memory(&broker) => match never {},
        never = sample_follower_lags(&broker, &lags) => match never {},
    }
}

async fn follow_free_space(broker: &Broker) -> ! {
    let mut trends = vec![DiskTrend::default(); broker.dirs().all().len()];
    loop {
        sleep(DiskTrend::INTERVAL).await;
        for (dir, trend) in broker.dirs().all().iter().zip(&mut trends) {
            let measured = dir.clone();
            let Ok(Some(space)) = spawn_blocking(move || DiskSpace::of(&measured)).await else {
                continue;
            };
            let (now, path) = (broker.clock().mono(), dir.path().display().to_string());
            let left = trend.record(now, space.usable_bytes);
            let detail = left
                .filter(|_| !dir.is_full() && dir.failure().is_none())
                .map(|left| {
                    let free = human_bytes(space.usable_bytes.unsigned_abs());
                    let left = human_duration(left.as_secs().div_ceil(60).max(1) * 60_000);
                    format!("{path} has {free} free, which lasts about {left} at its recent growth")
                });
            let until = now + DiskTrend::INTERVAL * 3;
            broker
                .context()
                .risks()
                .set_until(Kind::FillingDisk, &path, detail, until);
        }
    }
}

/// Runs in the background, so that a hung disk does not delay the reports.
fn check_file_systems(broker: &Broker) {
    let (config, context) = (broker.config(), broker.context().clone());
    let log_dirs = config.data_dirs.iter().filter_map(|dir| dir.parent());
    let log_dirs = Vec::from_iter(log_dirs.map(Path::to_path_buf));
    let mut own = log_dirs.clone();
    own.extend(config.settings.text("metadata.log.dir").map(PathBuf::from));
    spawn_blocking(move || {
        for dir in log_dirs {
            let (name, other) = (dir.display().to_string(), first_neighbour(&dir, &own));
            let detail =
                other.map(|other| format!("{name} is on the same file system as {}", other.display()));
            context.risks().set(Kind::SharedFileSystem, &name, detail);
        }
    });
}

fn clock_problem(broker: &Broker) -> Option<String> {
    let clock = broker.context().expiry_clock();
    let skew = clock.skew_ms().map(|ms| {
        let side = if ms > 0 { "ahead of" } else { "behind" };
        format!(
            "it is {} {side} the cluster time",
            human_duration(ms.unsigned_abs())
        )
    });
    let disagreement = clock.disagreement_ms().map(|ms| {
        let effect = match clock.cluster_time() {
            Some(_) => "the cluster time continues from its last value",
            None => "nothing expires yet",
        };
        format!(
            "no majority of the nodes has agreed on the time for {}, so {effect}",
            human_duration(ms)
        )
    });
    match (skew, disagreement) {
        (Some(skew), Some(disagreement)) => Some(format!("{skew}, and {disagreement}")),
        (skew, disagreement) => skew.or(disagreement),
    }
}

fn problem(kind: Kind, path: &Path, detail: String) -> NodeProblem {
    NodeProblem {
        kind: kind.into(),
        path: path.display().to_string(),
        detail,
        ..NodeProblem::default()
    }
}

fn directory_problems(broker: &Broker) -> Vec<NodeProblem> {
    let missing = broker.dirs().missing().iter();
    let missing = missing.map(|dir| {
        problem(
            Kind::FailedDirectory,
            &dir.path,
            "it was not usable at the start".to_owned(),
        )
    });
    let opened = broker.dirs().all().iter().filter_map(|dir| {
        let (kind, detail) = match (dir.failure(), dir.stalled_for()) {
            (Some(error), _) => (Kind::FailedDirectory, error.to_string()),
            (None, stall) if stall >= STALL_MIN => (
                Kind::SlowDisk,
                format!("an operation has been waiting for {} s", stall.as_secs()),
            ),
            (None, _) => dir.is_full().then(|| (Kind::FullDisk, String::new()))?,
        };
        Some(problem(kind, dir.path(), detail))
    });
    missing.chain(opened).collect()
}

/// A failed directory explains the errors of its logs. A log that was never opened may have left the broker since, or
/// may be the copy for a directory move that was cancelled.
fn io_problems(broker: &Broker) -> Vec<NodeProblem> {
    let (image, mut problems) = (broker.metadata().image(), Vec::new());
    for dir in broker.dirs().online() {
        let mut assigned = dir.io_errors().into_iter().filter(|log| {
            let state = image.partition(log.id);
            let served = broker.partitions().get(log.id);
            state.is_some_and(|state| state.replicas.contains(&broker.id()))
                && served.is_none_or(|partition| partition.log().data_dir() == dir.path())
        });
        problems.extend(assigned.by_ref().take(LOGS_MAX).map(|log| {
            let detail = format!("partition {}-{}: {}", log.topic, log.id.partition, log.error);
            NodeProblem {
                topic: log.topic.to_string(),
                partition: log.id.partition,
                ..problem(Kind::IoError, dir.path(), detail)
            }
        }));
        if let more @ 1.. = assigned.count() {
            let detail = format!("there are errors in {}", quantity(more, "more partition"));
            problems.push(problem(Kind::IoError, dir.path(), detail));
        }
    }
    problems
}

fn damage_problems(broker: &Broker) -> Vec<NodeProblem> {
    let damaged = broker.context().damaged_logs();
    let unrepaired = damaged.unrepaired().into_iter().filter_map(|(key, ranges)| {
        let partition = broker.partitions().get(key)?;
        let first = ranges.iter().min_by_key(|range| range.start)?;
        let more = match ranges.len() - 1 {
            0 => String::new(),
            more => format!(", and in {}", quantity(more, "later range")),
        };
        let (topic, index, from, to) = (partition.topic(), key.partition, first.start, first.end - 1);
        let detail = format!("partition {topic}-{index} is damaged at offsets {from} to {to}{more}");
        Some(problem(Kind::DamagedRecords, partition.log().data_dir(), detail))
    });
    let set_aside = damaged.uncertain().into_iter().take(LOGS_MAX);
    let set_aside = set_aside.map(|path| {
        problem(
            Kind::SetAsideLog,
            &path,
            format!("the log is in {}", path.display()),
        )
    });
    unrepaired.take(LOGS_MAX).chain(set_aside).collect()
}

/// A disk without room for a trash is reported only once that has cost records.
fn trash_problems(broker: &Broker, evictions: &mut [RecentEvictions]) -> Vec<NodeProblem> {
    let dirs = broker.dirs().all().iter().zip(evictions);
    let problems = dirs.filter_map(|(dir, recent)| {
        let bytes = recent.bytes(dir.trash().evicted_early_bytes(), broker.clock().mono())?;
        let detail = format!(
            "{} of deleted records left the trash of {} early",
            human_bytes(bytes),
            dir.path().display()
        );
        Some(problem(Kind::EvictedTrash, dir.path(), detail))
    });
    problems.collect()
}

#[derive(Clone, Default)]
struct RecentEvictions {
    total_bytes: u64,
    /// The total before the evictions that are being reported.
    earlier_bytes: u64,
    last: Option<Mono>,
}

impl RecentEvictions {
    fn bytes(&mut self, total_bytes: u64, now: Mono) -> Option<u64> {
        if total_bytes > self.total_bytes {
            (self.total_bytes, self.last) = (total_bytes, Some(now));
        }
        if now.since(self.last?) >= EVICTION_REPORTED {
            self.earlier_bytes = self.total_bytes;
            return None;
        }
        Some(self.total_bytes - self.earlier_bytes)
    }
}

/// The number and the time of all syncs, at each of the last reports.
#[derive(Default)]
struct RecentSyncs(VecDeque<(u64, Duration)>);

impl RecentSyncs {
    fn slow_average(&mut self, (count, time): (u64, Duration)) -> Option<Duration> {
        self.0.truncate(REPORTS_AVERAGED);
        self.0.push_front((count, time));
        let (earlier_count, earlier_time) = self.0.back()?;
        let time = time - *earlier_time;
        let count = u32::try_from(count - earlier_count)
            .ok()
            .filter(|count| *count >= SYNCS_MIN || *count > 1 && time >= FEW_SYNCS_MIN)?;
        Some(time / count).filter(|average| *average >= SLOW_SYNC)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_eviction_is_reported_for_an_hour() {
        let (mut evictions, start) = (RecentEvictions::default(), Mono(0));
        assert_eq!(evictions.bytes(0, start), None);
        assert_eq!(evictions.bytes(5, start), Some(5));
        assert_eq!(evictions.bytes(5, start + EVICTION_REPORTED), None);
        assert_eq!(evictions.bytes(7, start + EVICTION_REPORTED), Some(2));
    }

    #[test]
    fn only_recent_syncs_count_and_not_a_single_one() {
        let (mut syncs, second) = (RecentSyncs::default(), Duration::from_secs(1));
        assert_eq!(syncs.slow_average((1_000_000, second)), None);
        assert_eq!(syncs.slow_average((1_000_001, second * 2)), None);
        assert_eq!(syncs.slow_average((1_000_002, second * 6)), Some(second * 5 / 2));
        assert_eq!(syncs.slow_average((1_000_005, second * 6)), Some(second));
        let later = (0..REPORTS_AVERAGED).map(|_| syncs.slow_average((1_000_005, second * 6)));
        assert_eq!(later.last(), Some(None));
    }
}
