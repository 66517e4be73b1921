//! OffsetCommit and OffsetDelete. An offset can be fetched only after its record is committed.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{ErrorCode, RequestId, WallMs};

use super::Coordinator;
use crate::appends::{AppendKind, Waiter};
use crate::context::{Context, Step};
use crate::event::{OffsetCommit, OffsetCommitPartition, OffsetDelete, TopicPartition};
use crate::group::Group;
use crate::offsets::tombstones;
use crate::record::{OffsetCommitValue, OffsetKey, Record};
use crate::replies::{OffsetDeleteReply, Reply};

impl Coordinator {
    pub(crate) fn on_offset_commit(&mut self, step: &mut Step<'_>, request: RequestId, commit: OffsetCommit) {
        let checked = self.groups.with_group(step, &commit.group_id, |group, cx| {
            group.check_commit(cx, &commit)
        });
        let checked = checked.unwrap_or_else(|| self.check_first_commit(&commit, ErrorCode::GroupIdNotFound));
        if let Err(error) = checked {
            let errors = vec![error; commit.partitions.len()];
            return step.reply(request, Reply::OffsetCommit(errors));
        }
        self.write_commit(step, request, commit, AppendKind::Plain);
    }

    /// Checks a commit for a group that does not exist. The first commit of a simple consumer creates the group.
    pub(crate) fn check_first_commit(
        &self,
        commit: &OffsetCommit,
        unknown_generation: ErrorCode,
    ) -> Result<(), ErrorCode> {
        if commit.generation >= 0 {
            Err(unknown_generation)
        } else if self.groups.is_full() {
            Err(ErrorCode::GroupMaxSizeReached)
        } else {
            Ok(())
        }
    }

    /// Writes the offsets of an allowed commit. Returns `false` if there are none to write.
    pub(crate) fn write_commit(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        commit: OffsetCommit,
        kind: AppendKind,
    ) -> bool {
        let count = commit.partitions.len();
        if self.groups.overwrites_trashed_offset(&commit) {
            let errors = vec![ErrorCode::CoordinatorLoadInProgress; count];
            step.reply(request, Reply::OffsetCommit(errors));
            return false;
        }
        let mut cx = self.groups.context(step);
        if cx.appends.records() + count > cx.config.limits.pending_records_max {
            let errors = vec![ErrorCode::CoordinatorNotAvailable; count];
            cx.reply(request, Reply::OffsetCommit(errors));
            return false;
        }
        let group_id = Arc::from(commit.group_id);
        let (records, errors) = commit_records(&cx, &group_id, commit.retention_ms, commit.partitions);
        if records.is_empty() {
            cx.reply(request, Reply::OffsetCommit(errors));
            return false;
        }
        cx.write(kind, records, Waiter::OffsetCommit { request, errors });
        true
    }

    pub(crate) fn on_offset_delete(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        delete: &OffsetDelete,
    ) {
        let refuse = |error| {
            Reply::OffsetDelete(OffsetDeleteReply {
                error,
                partition_errors: Vec::new(),
            })
        };
        let refused = self.groups.with_group(step, &delete.group_id, |group, cx| {
            group.check_offset_delete()?;
            let (records, partition_errors) = group.delete_records(cx, &delete.partitions);
            if records.is_empty() {
                let error = ErrorCode::None;
                let reply = OffsetDeleteReply {
                    error,
                    partition_errors,
                };
                cx.reply(request, Reply::OffsetDelete(reply));
            } else {
                let waiter = Waiter::OffsetDelete {
                    request,
                    partition_errors,
                };
                cx.append(records, waiter);
            }
            Ok(())
        });
        if let Err(error) = refused.unwrap_or(Err(ErrorCode::GroupIdNotFound)) {
            step.reply(request, refuse(error));
        }
    }
}

fn commit_records(
    cx: &Context<'_>,
    group: &Arc<str>,
    retention_ms: i64,
    partitions: Vec<OffsetCommitPartition>,
) -> (Vec<Record>, Vec<ErrorCode>) {
    let expire_timestamp = (retention_ms >= 0).then(|| WallMs(cx.wall.0.saturating_add(retention_ms)));
    let metadata_max = cx.config.offset_metadata_max_bytes;
    let mut records = Vec::with_capacity(partitions.len());
    let mut errors = Vec::with_capacity(partitions.len());
    // Partitions of one topic are adjacent, so they can share its name.
    let mut last_topic: Arc<str> = Arc::from("");
    for partition in partitions {
        // kafkajs commits -2 and -1 to restart from the earliest or latest record.
        if partition.offset < -2 || partition.partition < 0 {
            errors.push(ErrorCode::InvalidRequest);
            continue;
        }
        if partition.metadata.encode_utf16().count() > metadata_max {
            errors.push(ErrorCode::OffsetMetadataTooLarge);
            continue;
        }
        if cx
            .topics
            .is_under_another_id(&partition.topic, partition.topic_id)
        {
            // Either the coordinator or the client's gateway does not know yet that the topic was deleted and created
            // again. Only one topic's offsets can be kept.
            errors.push(ErrorCode::CoordinatorLoadInProgress);
            continue;
        }
        if *last_topic != *partition.topic {
            last_topic = Arc::from(partition.topic);
        }
        errors.push(ErrorCode::None);
        records.push(Record::OffsetCommit {
            key: OffsetKey {
                group: Arc::clone(group),
                topic: Arc::clone(&last_topic),
                partition: partition.partition,
            },
            value: OffsetCommitValue {
                offset: partition.offset,
                leader_epoch: partition.leader_epoch,
                metadata: Arc::from(partition.metadata),
                commit_timestamp: cx.wall,
                expire_timestamp,
                topic_id: partition.topic_id,
            },
        });
    }
    (records, errors)
}

impl Group {
    fn delete_records(
        &self,
        cx: &Context<'_>,
        partitions: &[TopicPartition],
    ) -> (Vec<Record>, Vec<ErrorCode>) {
        let subscribed = self.subscribed_topics();
        // Commits that are being written are included, because the tombstone follows them in the log.
        let known = self.all_offset_keys(cx);
        let mut doomed = BTreeSet::new();
        let errors = partitions.iter().map(|wanted| {
            if self.is_subscribed(subscribed.as_ref(), &wanted.topic) {
                return ErrorCode::GroupSubscribedToTopic;
            }
            let key = OffsetKey {
                group: Arc::clone(&self.id),
                topic: Arc::from(wanted.topic.as_str()),
                partition: wanted.partition,
            };
            if known.contains(&key) {
                doomed.insert(key);
            }
            ErrorCode::None
        });
        let errors = errors.collect();
        (tombstones(doomed), errors)
    }

    /// Keys of all committed offsets, of offsets in open transactions, and of offsets that are being written.
    pub(crate) fn all_offset_keys(&self, cx: &Context<'_>) -> BTreeSet<OffsetKey> {
        let mut keys = self.offsets.keys(&self.id);
        keys.extend(self.pending_keys());
        keys.extend(cx.appends.offset_keys(&self.id));
        keys
    }
}
