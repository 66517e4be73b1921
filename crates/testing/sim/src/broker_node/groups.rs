//! Consumer groups of both protocols, and offset commits in transactions.

use std::sync::mpsc::Receiver;

use strom_broker_core::coordinator::CurrentTime;
use strom_broker_core::groups::{ClusterEvents, GroupCore, GroupMetrics};
use strom_broker_core::transactions::Task as TransactionTask;
use strom_groups::{
    BoundedSetting, Config, ConsumerConfig, Event, FetchedOffset, Reply, RequestedOffset, ShareConfig,
    TxnOffsetCommit,
};
use strom_grpc_client::MetadataChange;
use strom_types::{ErrorCode, LeaderEpoch, TopicId, TopicIdPartition};

use super::BrokerNode;
use super::answer_checks::AnswerChecker;
use super::coordinator::{Active, Coordinator, CoordinatorKind, CoordinatorMap, Coordinators};
use super::peers::PeerCallPurpose;
use super::request_handler::RequestHandler;
use crate::message::{Answer, GroupRequest, TransactionalId};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;
use crate::scenario::{OFFSETS_RETENTION_MS, Scenario};
use crate::times::millis;

fn config(ctx: &NodeContext) -> Config {
    let defaults = Config::default();
    let (retention_ms, check_ms) = match ctx.scenario {
        // Shorter than a client's absence.
        Scenario::Idle if ctx.is_without(Mutant::OffsetRetention) => (1, 100),
        Scenario::Idle => (OFFSETS_RETENTION_MS, 100),
        _ => (
            defaults.offsets_retention_ms,
            defaults.offsets_retention_check_interval_ms,
        ),
    };
    let fixed = |ms| BoundedSetting {
        default: ms,
        min: ms,
        max: ms,
    };
    Config {
        group_min_session_timeout_ms: 100,
        group_initial_rebalance_delay_ms: 100,
        offsets_commit_timeout_ms: millis(ctx.times.coordinator_append_max),
        offsets_retention_ms: retention_ms,
        offsets_retention_check_interval_ms: check_ms,
        consumer: ConsumerConfig {
            session_timeout_ms: fixed(900),
            heartbeat_interval_ms: fixed(150),
            assignment_interval_ms: fixed(50),
            ..ConsumerConfig::default()
        },
        share: ShareConfig {
            session_timeout_ms: fixed(900),
            heartbeat_interval_ms: fixed(150),
            assignment_interval_ms: fixed(50),
            ..ShareConfig::default()
        },
        ..defaults
    }
}

impl CoordinatorKind for GroupCore {
    fn all(coordinators: &mut Coordinators) -> &mut CoordinatorMap<Self> {
        &mut coordinators.groups
    }

    fn create(ctx: &NodeContext, _: LeaderEpoch) -> (Self, Option<Receiver<TransactionTask>>) {
        (GroupCore::new(config(ctx), GroupMetrics::default()), None)
    }

    fn answer(reply: Reply) -> Answer {
        match reply {
            Reply::EndTransaction(ErrorCode::None) => Answer::Done,
            Reply::EndTransaction(code) => Answer::error(code),
            reply => Answer::Group(reply),
        }
    }

    fn introduce(active: &mut Active<Self>, now: CurrentTime, cluster: &ClusterEvents) {
        for (_, event) in cluster.all() {
            active.event(now, event);
        }
    }
}

/// The mutant: committed offsets belong to topic names.
fn forget_topic_ids(request: &mut GroupRequest) {
    match request {
        GroupRequest::Commit(commit) => {
            let partitions = commit.partitions.iter_mut();
            partitions.for_each(|partition| partition.topic_id = TopicId::ZERO);
        }
        GroupRequest::StableOffsets { partitions, .. } => {
            let partitions = partitions.iter_mut();
            partitions.for_each(|partition| partition.topic_id = TopicId::ZERO);
        }
        _ => {}
    }
}

impl BrokerNode {
    /// Passes a metadata change to the group coordinators of this broker.
    pub(super) fn notify_groups(&mut self, ctx: &mut NodeContext, change: &MetadataChange) {
        let Some(process) = &mut self.process else { return };
        let events = process.cluster.apply(change);
        let led: Vec<_> = process.coordinators.groups.keys().copied().collect();
        // The simulator has no settings of single groups, so every coordinator gets every event.
        for (_, event) in events {
            for key in &led {
                self.notify::<GroupCore>(ctx, *key, event.clone());
            }
        }
    }

    /// Whether no coordinator of this broker knows the group.
    pub(crate) fn has_forgotten(&self, group: &str) -> bool {
        let processes = self.process.iter();
        let led = processes.flat_map(|process| process.coordinators.groups.values());
        let mut active = led.filter_map(Coordinator::core);
        active.all(|core| {
            let groups = core.groups().progress();
            groups.iter().all(|known| *known.group_id != *group)
        })
    }
}

impl RequestHandler<'_> {
    pub(super) fn serve_group(&mut self, group: &str, mut request: GroupRequest) {
        if self.ctx.is_without(Mutant::TopicIds) {
            forget_topic_ids(&mut request);
        }
        let Some(key) = self.node.led_coordinator::<GroupCore>(group) else {
            return self.refuse(ErrorCode::NotCoordinator);
        };
        let submitted = match request {
            GroupRequest::Share(action) => {
                let group_id = group.to_owned();
                self.submit::<GroupCore>(key, |request| Event::ShareGroup {
                    request,
                    group_id,
                    action,
                })
            }
            GroupRequest::Join(join) => self.submit::<GroupCore>(key, |id| Event::JoinGroup(id, join)),
            GroupRequest::Sync(sync) => self.submit::<GroupCore>(key, |id| Event::SyncGroup(id, sync)),
            GroupRequest::Heartbeat(beat) => self.submit::<GroupCore>(key, |id| Event::Heartbeat(id, beat)),
            GroupRequest::Leave(leave) => self.submit::<GroupCore>(key, |id| Event::LeaveGroup(id, leave)),
            GroupRequest::ConsumerHeartbeat(beat) => {
                self.submit::<GroupCore>(key, |id| Event::ConsumerGroupHeartbeat(id, beat))
            }
            GroupRequest::Commit(commit) => {
                self.submit::<GroupCore>(key, |id| Event::OffsetCommit(id, commit))
            }
            GroupRequest::CommitInTransaction { id, producer, commit } => {
                let commit = TxnOffsetCommit {
                    producer,
                    guard: None,
                    commit,
                };
                self.verify_commit(key, id, commit)
            }
            GroupRequest::Offsets(partitions) => self.fetch_offsets(key, group, &partitions, None),
            GroupRequest::StableOffsets { partitions, member } => {
                self.fetch_offsets(key, group, &partitions, Some(&member))
            }
        };
        if let Err(code) = submitted {
            self.refuse(code);
        }
    }

    /// Answers with committed offsets. `member` = the member that requires stable offsets.
    fn fetch_offsets(
        &mut self,
        key: TopicIdPartition,
        group: &str,
        partitions: &[RequestedOffset],
        member: Option<&(String, i32)>,
    ) -> Result<(), ErrorCode> {
        let fetched = self
            .node
            .with_coordinator::<GroupCore, _>(self.ctx, key, |coordinator, host| {
                let groups = coordinator.serving(host)?.core().groups();
                if let Some((id, epoch)) = member {
                    groups.check_offset_fetch(group, Some(id), *epoch)?;
                }
                let fetched = groups.fetch_offsets(group, partitions, member.is_some())?;
                let offset = |fetched: &FetchedOffset| match fetched.error {
                    ErrorCode::None => Ok((fetched.partition, fetched.offset)),
                    code => Err(code),
                };
                fetched.iter().map(offset).collect::<Result<Vec<_>, _>>()
            });
        let fetched = fetched.unwrap_or(Err(ErrorCode::NotCoordinator))?;
        AnswerChecker { node: self.node }.check_answer(self.ctx, key);
        self.answer(Answer::Offsets(fetched));
        Ok(())
    }

    /// Commits offsets of a transaction once the transaction's coordinator has added the group's partition to it, as in
    /// `crates/services/broker/src/grpc/groups/txn_offset_commit.rs`.
    fn verify_commit(
        &mut self,
        key: TopicIdPartition,
        id: TransactionalId,
        commit: TxnOffsetCommit,
    ) -> Result<(), ErrorCode> {
        let producer = commit.producer;
        let guard = self
            .node
            .with_coordinator::<GroupCore, _>(self.ctx, key, |coordinator, host| {
                let active = coordinator.serving(host)?;
                Ok(active.core().groups().begin_verification(producer))
            });
        let guard = guard.unwrap_or(Err(ErrorCode::NotCoordinator))?;
        let commit = TxnOffsetCommit { guard, ..commit };
        if guard.is_none() {
            return self.commit_in_transaction(key, commit);
        }
        let request = self.add_partition_request(key, id, (producer.id, producer.epoch));
        let caller = self.caller;
        let purpose = PeerCallPurpose::VerifyOffsets { caller, key, commit };
        if let Some(process) = &mut self.node.process {
            process.call_peer(self.ctx, request, purpose);
        }
        Ok(())
    }

    pub(super) fn commit_verified(
        &mut self,
        key: TopicIdPartition,
        commit: TxnOffsetCommit,
        verified: Result<(), ErrorCode>,
    ) {
        let committed = verified.and_then(|()| self.commit_in_transaction(key, commit));
        if let Err(code) = committed {
            self.refuse(code);
        }
    }

    fn commit_in_transaction(
        &mut self,
        key: TopicIdPartition,
        commit: TxnOffsetCommit,
    ) -> Result<(), ErrorCode> {
        let is_plain = self.ctx.is_without(Mutant::PendingOffsets);
        self.submit::<GroupCore>(key, |id| match is_plain {
            true => Event::OffsetCommit(id, commit.commit),
            false => Event::TxnOffsetCommit(id, commit),
        })
    }
}
