//! Finds the problem of a node, disk, link, partition or mirror that explains an error or a wait, if it serves that request.

use strom_proto::v1::ClientProblem;
use strom_types::{
    ErrorCode, GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, TopicPartition, coordinator_partition,
};

use super::errors::error_of;
use super::reports::ProblemReport;
use crate::facts::{Facts, PartitionFacts, Placement};
use crate::finding::{Finding, FindingKind, Subject};
use crate::rules::gateways::gateway_name;
use crate::rules::mirrors::waiting_groups;

/// A broker serves its partitions again within this time after its start.
const START_MS_MAX: u64 = 15_000;
/// Errors that continue for longer after a loss have another cause.
const LOSS_DELAY_MS_MAX: u64 = 30_000;
/// A leader waits for a restore point for 25 s at most, so a longer wait has another cause.
const DELETE_RECORDS_WAIT_MS_MAX: u64 = 30_000;

/// What a request depends on.
struct RequestPath<'a> {
    gateway: String,
    partition: Option<TopicPartition>,
    /// The leader or the coordinator.
    broker: Option<i32>,
    /// The other brokers that can make this request fail or wait.
    peers: Vec<i32>,
    shortage: Option<&'a PartitionFacts>,
    group: Option<&'a String>,
    reads: bool,
    writes: bool,
    needs_restore_point: bool,
    error: Option<ErrorCode>,
}

/// States in which the cluster refuses requests on purpose. They become findings only if clients run into them.
pub(super) fn intended_causes(facts: &Facts) -> impl Iterator<Item = Finding> {
    facts.mirrors.iter().flat_map(waiting_groups)
}

/// Whether a deletion is late or has timed out, because the backup must have the records first.
pub(super) fn waits_for_restore_point(facts: &Facts, problem: &ClientProblem) -> bool {
    let has_backups =
        facts.nodes.restore_point_age_ms.is_some() || facts.nodes.restore_point_obstacle.is_some();
    has_backups
        && matches!(error_of(problem), None | Some(ErrorCode::RequestTimedOut))
        && match problem.operation.as_str() {
            "DeleteTopics" => true,
            "DeleteRecords" => problem.waited_ms < DELETE_RECORDS_WAIT_MS_MAX,
            _ => false,
        }
}

/// The index of the most severe finding that explains the problem.
pub(super) fn find_cause(facts: &Facts, report: ProblemReport<'_>, findings: &[Finding]) -> Option<usize> {
    if error_of(report.problem) == Some(ErrorCode::OffsetOutOfRange) {
        return findings
            .iter()
            .position(|loss| has_deleted_offsets(loss, report.problem));
    }
    let path = RequestPath::of(facts, report)?;
    let causes = findings
        .iter()
        .enumerate()
        .filter(|(_, finding)| !finding.is_event && path.is_disturbed_by(finding));
    causes
        .min_by_key(|(_, finding)| (finding.severity, finding.kind))
        .map(|(index, _)| index)
}

/// Whether a group has lost records of the topic at about the time of the error. Compaction causes no errors.
fn has_deleted_offsets(loss: &Finding, problem: &ClientProblem) -> bool {
    let is_recent = |ms_ago: &u64| *ms_ago <= problem.last_ms_ago.saturating_add(LOSS_DELAY_MS_MAX);
    loss.kind != FindingKind::CompactedRecords
        && loss.lost_topics.get(&problem.resource).is_some_and(is_recent)
}

/// The partition of the topic, or the one that coordinates the group or the transaction.
fn partition_of<'a>(facts: &'a Facts, problem: &ClientProblem) -> Option<(TopicPartition, &'a Placement)> {
    let topic = match problem.resource_type.as_str() {
        "GROUP" => GROUP_METADATA_TOPIC,
        "TRANSACTIONAL_ID" => TRANSACTION_STATE_TOPIC,
        _ => problem.resource.as_str(),
    };
    let partitions = facts.placement.get(topic)?;
    let index = match problem.resource_type.as_str() {
        "TOPIC" => problem.partition?,
        _ => coordinator_partition(&problem.resource, i32::try_from(partitions.len()).ok()?),
    };
    Some((TopicPartition::new(topic, index), partitions.get(&index)?))
}

/// The leader or coordinator, or else the broker that the client has addressed.
pub(super) fn serving_broker(facts: &Facts, problem: &ClientProblem) -> Option<i32> {
    partition_of(facts, problem).map_or(problem.broker_id, |(_, placement)| placement.leader)
}

/// Whether a broker with a replica has just started, and was down while the problem lasted.
pub(super) fn has_restarted(facts: &Facts, problem: &ClientProblem) -> bool {
    let replicas = partition_of(facts, problem)
        .into_iter()
        .flat_map(|(_, placement)| &placement.replicas);
    let mut statuses = replicas
        .chain(&problem.broker_id)
        .filter_map(|id| facts.broker_status(*id));
    statuses.any(|(_, status)| {
        status.uptime_ms < problem.first_ms_ago
            && status.uptime_ms.saturating_sub(problem.last_ms_ago) < START_MS_MAX
    })
}

impl<'a> RequestPath<'a> {
    /// `None` for errors that no node can cause.
    fn of(facts: &'a Facts, ProblemReport { gateway, problem, .. }: ProblemReport<'a>) -> Option<Self> {
        use ErrorCode as E;
        let error = error_of(problem);
        let is_of_client = match error {
            None
            | Some(E::UnknownServerError | E::CorruptMessage | E::UnknownMemberId | E::FencedMemberEpoch) => {
                false
            }
            Some(E::UnreleasedInstanceId | E::ShareSessionLimitReached) => true,
            Some(_) => !problem.is_transient,
        };
        if is_of_client {
            return None;
        }
        let is_coordinated = ["GROUP", "TRANSACTIONAL_ID"].contains(&problem.resource_type.as_str());
        let writes = is_coordinated || problem.operation == "Produce";
        let partition = partition_of(facts, problem);
        let shortage = partition.as_ref().and_then(|(key, _)| facts.partitions.get(key));
        let is_unavailable = shortage.is_some_and(|one| !one.has_leader || writes && one.is_under_min_isr);
        let waits_for_followers =
            writes && (is_coordinated || matches!(error, None | Some(E::RequestTimedOut)));
        // A follower that has left the ISR delays nothing, unless too few are left.
        let matters = |id: &i32| match shortage.is_some_and(|one| one.missing.contains(id)) {
            true => is_unavailable,
            false => waits_for_followers,
        };
        let replicas = partition.iter().flat_map(|(_, placement)| &placement.replicas);
        let needs_restore_point = waits_for_restore_point(facts, problem);
        Some(RequestPath {
            gateway: gateway_name(facts, gateway),
            broker: serving_broker(facts, problem),
            peers: match needs_restore_point {
                true => facts.brokers.keys().copied().collect(),
                false => replicas.copied().filter(matters).collect(),
            },
            partition: partition.map(|(key, _)| key),
            shortage,
            group: (problem.resource_type == "GROUP").then_some(&problem.resource),
            reads: ["Fetch", "ShareFetch", "ListOffsets"].contains(&problem.operation.as_str()),
            writes,
            needs_restore_point,
            error,
        })
    }

    fn is_disturbed_by(&self, finding: &Finding) -> bool {
        use FindingKind as K;
        let on_broker = self.broker.is_some_and(|id| finding.is_about_broker(id));
        let on_peer = self.peers.iter().any(|id| finding.is_about_broker(*id));
        let on_gateway = matches!(&finding.subject, Subject::Gateway { name } if *name == self.gateway);
        let is_unavailable = self
            .shortage
            .is_some_and(|one| !one.has_leader || one.is_under_min_isr);
        let is_of_storage = matches!(
            self.error,
            None | Some(
                ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage | ErrorCode::UnknownServerError
            )
        );
        match finding.kind {
            K::NoQuorum | K::LostMetadata | K::BadNetwork | K::WaitingForBackup => true,
            K::NoLeader => self.needs_restore_point || self.shortage.is_some_and(|one| !one.has_leader),
            K::Mirror => {
                self.error == Some(ErrorCode::CoordinatorLoadInProgress)
                    && matches!(&finding.subject, Subject::Group { name } if Some(name) == self.group)
            }
            K::ObjectStore => self.needs_restore_point || self.reads && is_of_storage,
            K::NoRestorePoints | K::IncompleteBackup => self.needs_restore_point,
            K::DamagedLog => on_broker && self.reads && is_of_storage || on_peer && is_unavailable,
            K::UnusableLog => (on_broker || on_peer) && finding.covers(self.partition.as_ref()),
            K::FullDisk => self.writes && on_broker || on_peer,
            K::Restarting
            | K::DemotedBroker
            | K::ReplicasOutOfSync
            | K::ThrottledReplicas
            | K::OutdatedLeader => is_unavailable && (on_broker || on_peer),
            K::BadZone
            | K::BadMachine
            | K::CutOffNode
            | K::SlowNode
            | K::BrokenLink
            | K::SlowLink
            | K::HangingGateway
            | K::FailedDirectory
            | K::RestartLoop
            | K::HangingBroker
            | K::BrokerDown
            | K::SlowDisk => on_broker || on_peer || on_gateway,
            _ => false,
        }
    }
}
