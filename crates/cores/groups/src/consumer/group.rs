//! A consumer group (KIP-848): its committed state, and the changes of the current step and of the pending append.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::RequestId;

use super::reconcile::MemberReport;
use super::state::{ConsumerGroupMember, ConsumerGroupState};
use super::topic_pattern::TopicPattern;
use crate::context::Context;
use crate::event::JoinGroup;
use crate::modern_group::{AppendQueue, Draft, ModernGroup};
use crate::record::{ConsumerGroupRecord, ConsumerMemberMetadata, CurrentAssignment, MemberState, Record};
use crate::replies::Reply;
use crate::state::GroupState;
use crate::timers::Timer;
use crate::topics::Subscriber;
use crate::usage::Usage;

#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) id: Arc<str>,
    /// The state that clients can see.
    pub(crate) committed: ConsumerGroupState,
    /// The committed state plus the records of this step and of the pending append.
    pub(crate) latest: ConsumerGroupState,
    pub(crate) draft: Draft<DeferredReply>,
    pub(crate) queue: AppendQueue,
    /// A refused append may have contained a change of topics.
    pub(crate) may_have_missed_topics: bool,
    /// The regular expressions by which members subscribe. The log does not contain the client that subscribes, so an
    /// expression from the log has no filter until a member sends a heartbeat.
    pub(crate) filters: BTreeMap<Arc<str>, TopicFilter>,
    /// Members whose partitions may have changed within their epoch, and that have not reported them since. Their epoch
    /// would not reveal a lost reply, so each reply repeats the assignment.
    pub(crate) unacknowledged: BTreeSet<Arc<str>>,
}

/// The topics that members with one regular expression get.
#[derive(Debug)]
pub(crate) struct TopicFilter {
    pub(crate) pattern: TopicPattern,
    /// The client whose ACLs limit the topics. `None` = all topics are visible.
    pub(crate) subscriber: Option<Subscriber>,
}

/// A reply that is completed at the end of the step, after the assignment.
#[derive(Debug)]
pub(crate) enum DeferredReply {
    Heartbeat {
        request: RequestId,
        member_id: Arc<str>,
        /// The assignment before the request.
        current: Arc<CurrentAssignment>,
        report: MemberReport,
        /// Whether the reply contains the assignment even if it has not changed.
        is_full: bool,
    },
    /// A classic member's request, with its member id filled in.
    Join {
        request: RequestId,
        join: Box<JoinGroup>,
        report: MemberReport,
    },
    /// A reply that only waits for the records.
    Ready { request: RequestId, reply: Reply },
}

impl ConsumerGroup {
    pub(crate) fn new(id: Arc<str>) -> ConsumerGroup {
        ConsumerGroup {
            id,
            committed: ConsumerGroupState::default(),
            latest: ConsumerGroupState::default(),
            draft: Draft::default(),
            queue: AppendQueue::default(),
            may_have_missed_topics: false,
            filters: BTreeMap::new(),
            unacknowledged: BTreeSet::new(),
        }
    }

    /// Whether the group has no state besides its id.
    pub(crate) fn is_pristine(&self) -> bool {
        self.is_idle() && self.latest == ConsumerGroupState::default()
    }

    /// The group was read from the log. All sessions start now.
    pub(crate) fn on_loaded(&mut self, cx: &mut Context<'_>) {
        self.committed = self.latest.clone();
        self.resume(cx);
    }

    /// Restores what the log does not contain about members that come from it, or whose removal could not be written.
    pub(crate) fn resume(&mut self, cx: &mut Context<'_>) {
        self.unacknowledged = self.latest.members.keys().cloned().collect();
        for (member_id, member) in &self.latest.members {
            let ids = || (Arc::clone(&self.id), Arc::clone(member_id));
            let (group, id) = ids();
            if !cx.timers.is_scheduled(&Timer::Session(group, id)) {
                self.renew_session(cx, member_id);
            }
            let must_revoke = member.current.state == MemberState::UnrevokedPartitions;
            let (group, id) = ids();
            if must_revoke && !cx.timers.is_scheduled(&Timer::Rebalance(group, id)) {
                self.expect_progress(cx, member_id);
            }
        }
    }

    /// Marks the empty group as being deleted, and returns its tombstones.
    pub(crate) fn mark_dead(&mut self) -> Vec<Record> {
        self.queue.begin_deletion();
        let records = group_tombstones(&self.latest).into_iter();
        records.map(|record| self.record(record)).collect()
    }

    pub(crate) fn usage(&self) -> Usage {
        let patterns = self.filters.values().map(|filter| filter.pattern.bytes());
        Usage {
            members: self.latest.members.len(),
            bytes: self.latest.bytes + patterns.sum::<usize>(),
        }
    }

    pub(crate) fn state(&self) -> GroupState {
        self.queue.visible_state(self.committed.group_state())
    }

    /// Changes the group by a record. There is no other way to change it.
    pub(crate) fn write(&mut self, record: ConsumerGroupRecord) {
        self.latest.apply(&record);
        self.draft.records.push(self.record(record));
    }

    pub(crate) fn record(&self, record: ConsumerGroupRecord) -> Record {
        Record::ConsumerGroup {
            group: Arc::clone(&self.id),
            record,
        }
    }

    pub(crate) fn write_member(&mut self, member_id: &Arc<str>, value: ConsumerMemberMetadata) {
        self.write(ConsumerGroupRecord::Member {
            member_id: Arc::clone(member_id),
            value: Some(Arc::new(value)),
        });
    }

    pub(crate) fn write_current(&mut self, member_id: &Arc<str>, value: CurrentAssignment) {
        self.write(ConsumerGroupRecord::Current {
            member_id: Arc::clone(member_id),
            value: Some(Arc::new(value)),
        });
    }

    /// Removes a member and its timers. The caller decides whether a new assignment is needed.
    pub(crate) fn write_removal(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) {
        for record in member_tombstones(member_id) {
            self.write(record);
        }
        cx.timers.cancel_member(&self.id, member_id);
        self.unacknowledged.remove(member_id);
    }

    pub(crate) fn member(&self, member_id: &str) -> Option<(&Arc<str>, &ConsumerGroupMember)> {
        self.latest.members.get_key_value(member_id)
    }

    /// Starts or restarts the member's session.
    pub(crate) fn renew_session(&self, cx: &mut Context<'_>, member_id: &str) {
        if let Some((id, member)) = self.member(member_id) {
            let timer = Timer::Session(Arc::clone(&self.id), Arc::clone(id));
            let timeout_ms = match &member.metadata.classic {
                Some(classic) => classic.session_timeout_ms,
                None => cx.session_timeout_ms(&self.id),
            };
            cx.schedule(timer, timeout_ms);
        }
    }

    /// The member has to make progress within its rebalance timeout.
    pub(crate) fn expect_progress(&self, cx: &mut Context<'_>, member_id: &Arc<str>) {
        if let Some(member) = self.latest.members.get(member_id) {
            let timer = Timer::Rebalance(Arc::clone(&self.id), Arc::clone(member_id));
            cx.schedule(timer, member.metadata.rebalance_timeout_ms);
        }
    }
}

fn member_tombstones(member_id: &Arc<str>) -> [ConsumerGroupRecord; 3] {
    let id = || Arc::clone(member_id);
    [
        ConsumerGroupRecord::Current {
            member_id: id(),
            value: None,
        },
        ConsumerGroupRecord::Target {
            member_id: id(),
            value: None,
        },
        ConsumerGroupRecord::Member {
            member_id: id(),
            value: None,
        },
    ]
}

/// All tombstones of a group. The tombstone of its epoch comes last, since it deletes the group.
pub(crate) fn group_tombstones(state: &ConsumerGroupState) -> Vec<ConsumerGroupRecord> {
    let mut records: Vec<_> = state.members.keys().flat_map(member_tombstones).collect();
    records.extend(
        state
            .regexes
            .keys()
            .map(|regex| ConsumerGroupRecord::RegularExpression {
                regex: Arc::clone(regex),
                value: None,
            }),
    );
    if state.has_partition_metadata {
        records.push(ConsumerGroupRecord::PartitionMetadata { exists: false });
    }
    records.push(ConsumerGroupRecord::TargetEpoch(None));
    records.push(ConsumerGroupRecord::Metadata(None));
    records
}
