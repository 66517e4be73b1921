//! Metrics of a controller. `kafka_names` exposes those that Kafka has too. Gauges are computed at each scrape.

mod brokers;
mod kafka_names;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use strom_metadata::{Image, RestorePointStatus};
use strom_raft_node::{QuorumDescription, RaftHandle, RaftRole, RaftStatus};
use strom_tasks::Clock;
use strom_telemetry::{GrowthRate, SeriesWriter};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::state_machine::MetadataLog;

/// The raft thread answers late only if its disk is slow. After this time a scrape omits the quorum's metrics.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// A voter without an answer for this time counts as lost. This is several heartbeats, and about one election.
const IN_CONTACT_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Metrics {
    pub(crate) unclean_elections: Counter,
    pub(crate) fencings: Counter,
    pub(crate) demotions: Counter,
    pub(crate) restore_points: watch::Sender<RestorePointStatus>,
    commit_seconds: Histogram,
    commits: Arc<Commits>,
}

/// Committed metadata batches, for recent averages.
#[derive(Debug, Default)]
struct Commits {
    count: Counter,
    micros: Counter,
    count_rate: GrowthRate,
    micros_rate: GrowthRate,
    entries_rate: GrowthRate,
}

impl Metrics {
    pub(crate) fn new(
        registry: &strom_telemetry::Metrics,
        log: MetadataLog,
        raft: RaftHandle,
        clock: Clock,
    ) -> Self {
        let metrics = Metrics {
            unclean_elections: Counter::default(),
            fencings: Counter::default(),
            demotions: Counter::default(),
            restore_points: watch::Sender::new(RestorePointStatus::default()),
            commit_seconds: Histogram::new(exponential_buckets(0.000_5, 2.0, 14)),
            commits: Arc::default(),
        };
        let cluster = Cluster {
            log,
            status: raft.status(),
            unclean_elections: metrics.unclean_elections.clone(),
            restore_points: metrics.restore_points.subscribe(),
        };
        registry.register(|registry| {
            registry.register(
                "strom_controller_broker_fencings",
                "Brokers fenced because their session expired or their process ended, without a controlled shutdown",
                metrics.fencings.clone(),
            );
            registry.register(
                "strom_controller_broker_demotions",
                "Brokers demoted because of slow or broken links",
                metrics.demotions.clone(),
            );
            registry.register(
                "strom_controller_commit_seconds",
                "Time from the proposal of a metadata batch to its application",
                metrics.commit_seconds.clone(),
            );
            registry.register_collector(Box::new(cluster));
        });
        let commits = metrics.commits.clone();
        registry.register_async_collector(move || collect(raft.clone(), commits.clone(), clock.clone()));
        metrics
    }

    pub(crate) fn committed(&self, took: Duration) {
        self.commit_seconds.observe(took.as_secs_f64());
        self.commits.count.inc();
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.commits.micros.inc_by(micros);
    }
}

/// Computes metrics from the metadata and the raft status.
struct Cluster {
    log: MetadataLog,
    status: watch::Receiver<RaftStatus>,
    unclean_elections: Counter,
    restore_points: watch::Receiver<RestorePointStatus>,
}

/// The state of the cluster at the time of a scrape.
struct ClusterNow {
    image: Image,
    status: RaftStatus,
    unclean_elections: u64,
    /// Partitions without a leader, and partitions whose leader is not the preferred one.
    leaderless: u64,
    imbalanced: u64,
}

impl ClusterNow {
    fn is_active(&self) -> bool {
        self.status.role == RaftRole::Leader && self.status.ready_to_lead
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cluster")
    }
}

impl Collector for Cluster {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let image = self.log.image();
        let (mut leaderless, mut imbalanced) = (0, 0);
        for (_, state) in image.partitions() {
            match state.leader {
                None => leaderless += 1,
                Some(leader) if Some(leader) != state.preferred_leader() => imbalanced += 1,
                Some(_) => {}
            }
        }
        let now = ClusterNow {
            image,
            status: self.status.borrow().clone(),
            unclean_elections: self.unclean_elections.get(),
            leaderless,
            imbalanced,
        };
        let mut out = SeriesWriter::new(encoder);
        out.gauge(
            "strom_raft_term",
            "Current Raft term of the metadata quorum",
            now.status.term,
        )?;
        out.gauge(
            "strom_raft_commit_index",
            "Index of the last committed entry",
            now.status.commit,
        )?;
        out.gauge(
            "strom_raft_applied_index",
            "Index of the last applied entry",
            now.status.applied,
        )?;
        let backup = self.restore_points.borrow().clone();
        if let Some(age) = backup.age.or(backup.enabled_for).filter(|_| now.is_active()) {
            out.gauge(
                "strom_controller_restore_point_age_seconds",
                "Age of the last restore point, not counting the time in which nothing has changed. Before the first one, \
                 the time since backups were enabled",
                age.as_secs_f64(),
            )?;
            out.gauge(
                "strom_controller_restore_point_interval_seconds",
                "Configured time between two restore points",
                backup.interval.as_secs_f64(),
            )?;
            out.gauge(
                "strom_controller_postponed_partitions",
                "Partitions with a leader whose last records the last restore point lacks",
                u64::from(backup.postponed.map_or(0, |postponed| postponed.count)),
            )?;
        }
        out.gauge(
            "strom_controller_safe_mode",
            "1 if the cluster is in safe mode and deletes nothing automatically, else 0",
            i64::from(now.image.safeguards().is_safe_mode()),
        )?;
        brokers::write(&now.image, &mut out)?;
        kafka_names::write_cluster(&now, &mut out)
    }
}

/// The state of the quorum at the time of a scrape.
#[derive(Debug)]
struct QuorumNow {
    /// `None` if the raft thread did not answer.
    quorum: Option<QuorumDescription>,
    /// Entries per second that the log grows by.
    entries_rate: f64,
    commit_millis: f64,
}

async fn collect(raft: RaftHandle, commits: Arc<Commits>, clock: Clock) -> Box<dyn Collector> {
    let answer = timeout(ANSWER_MAX, raft.describe()).await;
    let quorum = answer.ok().and_then(Result::ok);
    let now = clock.mono();
    let log_end = quorum.as_ref().map_or(0, |quorum| quorum.log_end);
    let count = commits.count_rate.at(now, commits.count.get() as f64);
    let micros = commits.micros_rate.at(now, commits.micros.get() as f64);
    Box::new(QuorumNow {
        entries_rate: match &quorum {
            Some(_) => commits.entries_rate.at(now, log_end as f64),
            None => 0.0,
        },
        commit_millis: if count > 0.0 {
            micros / count / 1_000.0
        } else {
            0.0
        },
        quorum,
    })
}

impl Collector for QuorumNow {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(quorum) = &self.quorum else {
            return Ok(());
        };
        let mut out = SeriesWriter::new(encoder);
        kafka_names::write_quorum(self, quorum, &mut out)?;
        // Only the leader knows the state of all voters.
        if quorum.status.role != RaftRole::Leader {
            return Ok(());
        }
        let voters = quorum.voters.iter();
        let silent = |silence: Option<Duration>| silence.is_none_or(|silence| silence > IN_CONTACT_MAX);
        let in_contact = voters.clone().filter(|voter| !silent(voter.last_contact));
        out.gauge(
            "strom_raft_voters",
            "Voters of the metadata quorum",
            quorum.voters.len(),
        )?;
        out.gauge(
            "strom_raft_voters_in_contact",
            "Voters that respond to the leader",
            in_contact.count(),
        )?;
        out.gauge(
            "strom_raft_learners",
            "Observers of the metadata quorum",
            quorum.learners.len(),
        )?;
        let behind = voters.map(|voter| {
            let lag = quorum.log_end.saturating_sub(voter.matched.unwrap_or(0));
            ([("voter", voter.node.get())], lag)
        });
        out.gauges(
            "strom_raft_voter_lag_entries",
            "Number of log entries that a voter is behind the leader",
            behind,
        )
    }
}
