//! Appends whose outcome is not known yet, and what waits for each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use strom_types::{AppendQueue, AppendToken, ErrorCode, RequestId, TopicId};

use crate::classic_group_member::ClassicGroupMember;
use crate::record::{OffsetCommitValue, OffsetKey, Record};
use crate::replies::Reply;
use crate::transactions::{EndTransaction, Producer};

/// How records are written.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AppendKind {
    Plain,
    /// The records take effect when the producer's transaction is committed.
    Transactional(Producer),
    /// A transaction marker, without records.
    Marker(EndTransaction),
}

/// What is done, in addition to the changes that the records make, when the outcome of an append is known.
#[derive(Debug)]
pub(crate) enum Waiter {
    Nobody,
    OffsetCommit {
        request: RequestId,
        errors: Vec<ErrorCode>,
    },
    OffsetDelete {
        request: RequestId,
        partition_errors: Vec<ErrorCode>,
    },
    EndTransaction {
        request: RequestId,
    },
    /// One group of a DeleteGroups request. `index` is its position in the reply.
    DeleteGroup {
        request: RequestId,
        index: usize,
    },
    /// The leader's assignment is being stored.
    Assignment {
        group: Arc<str>,
        assignments: BTreeMap<Arc<str>, Bytes>,
    },
    /// A static member restarted in a stable group.
    StaticJoin {
        group: Arc<str>,
        join: Box<StaticJoin>,
    },
    /// A reply that only waits for the records.
    Reply {
        request: RequestId,
        reply: Reply,
    },
    /// The only pending append that changes the members of a consumer group or share group, with the replies to the
    /// requests in it.
    ConsumerGroup {
        group: Arc<str>,
        answers: Vec<(RequestId, Reply)>,
    },
}

/// See [`Waiter::StaticJoin`].
#[derive(Debug)]
pub(crate) struct StaticJoin {
    pub(crate) generation: i32,
    pub(crate) new_id: Arc<str>,
    /// The member before it restarted. It is restored if the append fails.
    pub(crate) old: ClassicGroupMember,
    /// The leader id reported to a client without KIP-814, so that it does not compute a new assignment.
    pub(crate) old_leader: Option<Arc<str>>,
    pub(crate) supports_skipping_assignment: bool,
}

#[derive(Debug)]
pub(crate) struct PendingAppend {
    pub(crate) kind: AppendKind,
    pub(crate) records: Arc<[Record]>,
    pub(crate) waiter: Waiter,
}

#[derive(Debug, Default)]
pub(crate) struct Appends {
    queue: AppendQueue<PendingAppend>,
    /// Tokens of the appends that contain records of each group.
    by_group: BTreeMap<Arc<str>, BTreeSet<AppendToken>>,
    records: usize,
}

impl Appends {
    pub(crate) fn push(&mut self, kind: AppendKind, records: &Arc<[Record]>, waiter: Waiter) -> AppendToken {
        let token = self.queue.push(PendingAppend {
            kind,
            records: Arc::clone(records),
            waiter,
        });
        self.records += records.len();
        for group in groups_of(records) {
            self.by_group.entry(Arc::clone(group)).or_default().insert(token);
        }
        token
    }

    /// Number of records in pending appends.
    pub(crate) fn records(&self) -> usize {
        self.records
    }

    pub(crate) fn mark_committed(&mut self, token: AppendToken) {
        self.queue.mark_committed(token);
    }

    /// See [`AppendQueue::pop_committed`].
    pub(crate) fn pop_committed(&mut self) -> Option<(AppendToken, PendingAppend)> {
        let (token, pending) = self.queue.pop_committed()?;
        self.uncount(token, &pending);
        Some((token, pending))
    }

    pub(crate) fn remove(&mut self, token: AppendToken) -> Option<PendingAppend> {
        let pending = self.queue.remove(token)?;
        self.uncount(token, &pending);
        Some(pending)
    }

    fn uncount(&mut self, token: AppendToken, pending: &PendingAppend) {
        self.records -= pending.records.len();
        for group in groups_of(&pending.records) {
            if let Some(tokens) = self.by_group.get_mut(group) {
                tokens.remove(&token);
                if tokens.is_empty() {
                    self.by_group.remove(group);
                }
            }
        }
    }

    /// Stops waiting for the append. Its records still take effect if they are committed later. An append whose records
    /// have no effect of their own is dropped, so that appends do not pile up while the log hangs.
    pub(crate) fn give_up(&mut self, token: AppendToken) -> Option<Waiter> {
        let pending = self.queue.get_mut(token)?;
        let inert = |record: &Record| matches!(record, Record::GroupMetadata { .. });
        if matches!(pending.kind, AppendKind::Plain) && pending.records.iter().all(inert) {
            return self.remove(token).map(|pending| pending.waiter);
        }
        // A consumer group keeps waiting: it makes no other change until the outcome is known.
        let left = match &pending.waiter {
            Waiter::ConsumerGroup { group, .. } => Waiter::ConsumerGroup {
                group: Arc::clone(group),
                answers: Vec::new(),
            },
            _ => Waiter::Nobody,
        };
        Some(std::mem::replace(&mut pending.waiter, left))
    }

    /// Whether a pending append contains records of the group.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.by_group.contains_key(group)
    }

    /// Keys of the group's offsets in pending appends.
    pub(crate) fn offset_keys(&self, group: &str) -> BTreeSet<OffsetKey> {
        offset_keys(self.of_group(group), group)
    }

    /// Keys of the group's transactional offsets in pending appends.
    pub(crate) fn transactional_keys(&self, group: &str) -> BTreeSet<OffsetKey> {
        let pending = self.of_group(group);
        let pending = pending.filter(|pending| matches!(pending.kind, AppendKind::Transactional(_)));
        offset_keys(pending, group)
    }

    /// Keys of the group's [`Record::TrashedOffset`]s in pending appends.
    pub(crate) fn trashed_keys(&self, group: &str) -> impl Iterator<Item = (&OffsetKey, TopicId)> {
        let records = self.of_group(group).flat_map(|pending| pending.records.iter());
        records.filter_map(move |record| match record {
            Record::TrashedOffset { key, topic_id, .. } if *key.group == *group => Some((key, *topic_id)),
            _ => None,
        })
    }

    /// Offset commits of all groups in pending appends.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = (&OffsetKey, &OffsetCommitValue)> {
        commits(self.queue.iter())
    }

    pub(crate) fn drain(&mut self) -> Vec<Waiter> {
        self.records = 0;
        self.by_group.clear();
        self.queue.drain().map(|pending| pending.waiter).collect()
    }

    fn of_group(&self, group: &str) -> impl Iterator<Item = &PendingAppend> {
        let tokens = self.by_group.get(group).into_iter().flatten();
        tokens.filter_map(|token| self.queue.get(*token))
    }
}

/// The groups of the records. A group whose records are not adjacent occurs more than once.
fn groups_of(records: &[Record]) -> impl Iterator<Item = &Arc<str>> {
    let runs = records.chunk_by(|a, b| a.group() == b.group());
    runs.filter_map(|run| run.first()).map(Record::group)
}

fn offset_keys<'a>(pending: impl Iterator<Item = &'a PendingAppend>, group: &str) -> BTreeSet<OffsetKey> {
    let keys = commits(pending).map(|(key, _)| key);
    keys.filter(|key| *key.group == *group).cloned().collect()
}

fn commits<'a>(
    pending: impl Iterator<Item = &'a PendingAppend>,
) -> impl Iterator<Item = (&'a OffsetKey, &'a OffsetCommitValue)> {
    let records = pending.flat_map(|pending| pending.records.iter());
    records.filter_map(|record| match record {
        Record::OffsetCommit { key, value } => Some((key, value)),
        _ => None,
    })
}
