//! What is known about a cluster at one time. Facts that could not be fetched are empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_proto::v1::node_description::State;
use strom_proto::v1::{
    CertificateExpiry, DescribeNodesReply, GatewayWithoutController, GroupProgress, NodeDescription,
    NodeProblem, NodeStatus,
};
use strom_types::{Offset, TopicPartition};

use crate::inventory::Inventory;

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Why the cluster could not be described at all.
    pub unreachable: Option<String>,
    pub address_faults: Vec<AddressFault>,
    /// The bootstrap servers that have answered the tool.
    pub answering_addresses: Vec<String>,
    /// What the gateways advertise on the tool's listener, and why the tool cannot connect to it. `None` = it can.
    pub gateway_addresses: BTreeMap<String, Option<String>>,
    pub quorum: QuorumFacts,
    /// Why the cluster must not count as healthy, although no node is known to be missing.
    pub unconfirmed: Option<String>,
    /// The running controllers without a vote, except new disks of voters.
    pub observers: BTreeSet<i32>,
    /// Including those that only replicas name.
    pub brokers: BTreeMap<i32, BrokerFacts>,
    /// By broker, from the metadata. So they are also known for brokers that have not reported.
    pub racks: BTreeMap<i32, String>,
    /// Of all topics that the user may see, by topic and partition index.
    pub placement: BTreeMap<String, BTreeMap<i32, Placement>>,
    /// Only those without a leader, or with a replica that is not in sync.
    pub partitions: BTreeMap<TopicPartition, PartitionFacts>,
    /// Of the topics in `partitions`, if the user may see it.
    pub min_isr: BTreeMap<String, usize>,
    /// Only fetched if a replica is not in sync.
    pub moves: BTreeMap<TopicPartition, MoveFacts>,
    pub inventory: Arc<Inventory>,
    /// The cluster was started from a backup, and has not got its topics yet.
    pub waits_for_backup: bool,
    pub nodes: DescribeNodesReply,
    /// The nodes ping each other, so a link that they do not report works. Only needed if a node is missing.
    pub has_pings: bool,
    /// Only of the nodes whose admin ports the tool has read.
    pub admin_ports: Vec<ProcessFacts>,
    /// The active controller, and how many milliseconds its clock is ahead of the tool's.
    pub controller_clock: Option<(i32, i64)>,
    /// The clock of the tool's machine must be right, too.
    pub checks_own_clock: bool,
    pub groups: Vec<GroupFacts>,
    /// Only fetched if there are share groups.
    pub compacted_dead_letter_topics: Vec<String>,
    /// Of the partitions in which a group has lag.
    pub start_offsets: BTreeMap<TopicPartition, Offset>,
    pub stable_offsets: BTreeMap<TopicPartition, Offset>,
    /// Only those that have been open for some time, or that have waiting groups.
    pub transactions: Vec<OpenTransaction>,
    pub mirrors: Vec<MirrorFacts>,
    pub balancer: Vec<BalancerObstacle>,
    /// What could not be fetched, and why.
    pub gaps: Vec<String>,
}

/// An address to which the tool cannot connect.
#[derive(Clone, Debug, Default)]
pub struct AddressFault {
    pub address: String,
    /// `None` = a bootstrap server.
    pub broker: Option<i32>,
    /// The server has accepted the connection, but does not answer.
    pub hangs: bool,
    /// The server has accepted the connection, and has closed it without an answer.
    pub is_closed: bool,
    pub error: String,
}

/// What the admin port of a node shows. Controllers have one too, and so do nodes that cannot report.
#[derive(Clone, Debug, Default)]
pub struct ProcessFacts {
    /// Of the admin port.
    pub address: String,
    /// As in the reports of the process. Empty before 0.5.
    pub id: String,
    pub version: Option<String>,
    /// How far its clock is ahead of the tool's.
    pub ahead_ms: Option<i64>,
    /// Why it fails its liveness or readiness probe.
    pub not_ready: Vec<String>,
    pub degraded: Vec<String>,
    /// The open files, and their limit.
    pub files: Option<(u64, u64)>,
    /// The used bytes, and their limit.
    pub memory: Option<(u64, u64)>,
    pub partitions: Option<u64>,
    pub connections: Option<u64>,
    pub certificates: Vec<CertificateExpiry>,
    /// Only the active controller has it.
    pub restore_point_age_ms: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub enum QuorumFacts {
    #[default]
    Unknown,
    NoLeader {
        error: String,
        /// The only report that is available, because the others come through the active controller.
        gateway: Box<GatewayWithoutController>,
    },
    Active {
        voters: usize,
        /// The voters that do not fetch, and for how many milliseconds. `None` = not since the election.
        silent: BTreeMap<i32, Option<u64>>,
    },
}

#[derive(Clone, Debug, Default)]
pub struct BrokerFacts {
    pub is_up: bool,
    pub directories: Vec<DirectoryFacts>,
}

#[derive(Clone, Debug, Default)]
pub struct DirectoryFacts {
    pub path: String,
    pub error: Option<String>,
    /// The free and the total bytes of its file system.
    pub space: Option<(u64, u64)>,
    /// The broker rejects writes if no more than these bytes are free. Only needed if it does not report that itself.
    pub reserve: u64,
    /// It takes no new replicas, as during a drain.
    pub is_cordoned: bool,
}

/// Whether less than 15% of a file system is free, as in the alert StromDiskNearlyFull.
pub fn is_nearly_full(free: u64, total: u64) -> bool {
    free / 15 < total / 100
}

#[derive(Clone, Debug, Default)]
pub struct Placement {
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
}

#[derive(Clone, Debug, Default)]
pub struct PartitionFacts {
    pub has_leader: bool,
    pub is_under_min_isr: bool,
    /// The brokers whose replicas are out of sync or offline, except those that a reassignment is adding.
    pub missing: Vec<i32>,
}

#[derive(Clone, Debug, Default)]
pub struct MoveFacts {
    /// The number of replicas after the move.
    pub replicas: usize,
    /// The brokers whose new replicas are not in sync yet.
    pub copying: Vec<i32>,
}

#[derive(Clone, Debug, Default)]
pub struct GroupFacts {
    pub progress: GroupProgress,
    pub is_rebalancing: bool,
    /// Kafka Streams and Kafka Connect commit rarely.
    pub default_commit_interval_ms: u64,
    /// `None` = the assignment is unknown, or partitions have no single owner.
    pub owners: Option<BTreeMap<TopicPartition, Owner>>,
    pub dead_letter_failures: BTreeSet<String>,
    /// The cluster has had no transactions, so a lag of 1 is a record and not a marker.
    pub lacks_markers: bool,
}

/// The member to which a partition is assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    pub member_id: String,
    pub client_id: String,
    pub host: String,
}

#[derive(Clone, Debug, Default)]
pub struct OpenTransaction {
    pub id: String,
    pub started_ms: i64,
    pub timeout_ms: u64,
    pub partitions: BTreeSet<TopicPartition>,
    /// The groups that are at its first record just now, with the partitions. Only known if certain groups are examined.
    pub waiting_groups: BTreeMap<String, Vec<TopicPartition>>,
}

#[derive(Clone, Debug, Default)]
pub struct MirrorFacts {
    pub name: String,
    pub failed_topics: Vec<String>,
    pub diverged_topics: Vec<String>,
    pub groups_on_both_sides: Vec<String>,
    /// What each group whose new members may not join yet waits for.
    pub waiting_groups: BTreeMap<String, String>,
    /// Written to the source after the promotion.
    pub late_records: i64,
    /// Deleted by the source before they were copied.
    pub missed_records: i64,
    pub lag_ms: u64,
    /// What brokers report, by topic or group. The empty name stands for the whole mirror.
    pub problems: BTreeSet<(String, String)>,
}

#[derive(Clone, Debug, Default)]
pub struct BalancerObstacle {
    pub reason: String,
    pub broker: Option<i32>,
    pub message: String,
}

impl Facts {
    /// The nodes with their last reports.
    pub(crate) fn statuses(&self) -> impl Iterator<Item = (&NodeDescription, &NodeStatus)> {
        self.nodes
            .nodes
            .iter()
            .filter_map(|node| Some((node, node.status.as_ref()?)))
    }

    /// The last reports of the nodes that run, and their ages.
    pub(crate) fn current_statuses(&self) -> impl Iterator<Item = (&NodeStatus, u64)> {
        let answering = match &self.quorum {
            QuorumFacts::NoLeader { gateway, .. } => gateway.status.as_ref(),
            QuorumFacts::Unknown | QuorumFacts::Active { .. } => None,
        };
        let running = self.statuses().filter(|(node, _)| node.state() == State::Running);
        let running = running.map(|(node, status)| (status, node.reported_ms_ago));
        running.chain(answering.map(|status| (status, 0)))
    }

    /// How long the oldest of these problems has lasted, on one broker or else on all that are up.
    pub(crate) fn problem_age_ms(
        &self,
        broker: Option<i32>,
        is_wanted: impl Fn(&NodeProblem) -> bool,
    ) -> Option<u64> {
        let is_chosen = |id| broker.map_or_else(|| self.is_up(id), |chosen| chosen == id);
        let reports = self
            .statuses()
            .filter(|(_, status)| status.broker_id.is_some_and(is_chosen));
        let ages = reports.filter_map(|(node, status)| {
            let problems = status.problems.iter().filter(|problem| is_wanted(problem));
            let lasted_ms = problems.filter_map(|problem| problem.lasted_ms).max()?;
            Some(lasted_ms.saturating_add(node.reported_ms_ago))
        });
        ages.max()
    }

    pub(crate) fn is_up(&self, broker: i32) -> bool {
        self.brokers.get(&broker).is_some_and(|broker| broker.is_up)
    }

    pub(crate) fn placement_of(&self, key: &TopicPartition) -> Option<&Placement> {
        self.placement.get(&*key.topic)?.get(&key.partition)
    }

    pub(crate) fn broker_status(&self, id: i32) -> Option<(&NodeDescription, &NodeStatus)> {
        self.statuses().find(|(_, status)| status.broker_id == Some(id))
    }
}
