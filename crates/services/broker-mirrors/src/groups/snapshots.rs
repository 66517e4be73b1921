//! Copies the offsets of a group only after the records that it may have written before it committed them.
//!
//! Otherwise a failover would lose that output for good. Each round of the periodic copy first takes snapshots of the
//! groups, and then reads the source's ends once for all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_mirror::{CopyDependency, CopyProgress, GroupMode, GroupWriter, SourceEnds, TopicRole};
use strom_types::{GroupSide, Mono};
use tokio::time::sleep;

use super::local_groups::LocalGroup;
use super::offset_copy::CopyScope;
use super::source_group::SourceGroup;
use super::{CONCURRENT_MAX, GroupCopier};

/// A copy without a lag reaches the source's ends within this time, so its snapshots need no further round.
const COPY_TIME: Duration = Duration::from_millis(300);
/// A snapshot that waits for longer is reported as a problem.
const REPORT_AFTER: Duration = Duration::from_secs(60);

/// The state of a group at the source, which has not been copied yet.
pub(super) struct OffsetSnapshot {
    /// When its round began.
    pub(super) round: Mono,
    pub(super) source: SourceGroup,
}

/// What the snapshots wait for.
#[derive(Default)]
pub(super) struct SnapshotEnds {
    /// By round: the source's ends after it that the copies have not reached.
    uncopied: BTreeMap<Mono, SourceEnds<TopicPartition>>,
    /// The source's last known log start offsets.
    pub(super) starts: Offsets,
}

impl GroupCopier {
    /// `rounds` are those of the snapshots, by group. Returns the groups that have problems, with the reasons.
    pub(super) async fn copy_snapshots(
        &self,
        client: &Client,
        ends: &mut SnapshotEnds,
        rounds: BTreeMap<String, Mono>,
    ) -> Vec<(String, String)> {
        let needed = BTreeSet::from_iter(rounds.values().copied());
        ends.uncopied.retain(|round, _| needed.contains(round));
        if !needed.is_empty()
            && let Err(error) = Box::pin(self.update_ends(client, ends, needed)).await
        {
            return vec![(
                String::new(),
                format!("the offsets of groups wait for the source's end offsets: {error}"),
            )];
        }
        let (names, mut problems) = (Vec::from_iter(rounds.into_keys()), Vec::new());
        let ends = &*ends;
        for names in names.chunks(CONCURRENT_MAX) {
            let found = join_all(names.iter().map(|name| self.copy_snapshot(name, ends))).await;
            for (name, problem) in names.iter().zip(found) {
                problems.extend(problem.map(|problem| (name.clone(), problem)));
            }
        }
        problems
    }

    async fn update_ends(
        &self,
        client: &Client,
        ends: &mut SnapshotEnds,
        rounds: BTreeSet<Mono>,
    ) -> Result<(), KafkaError> {
        let roles = self.roles();
        let is_copied = |topic: &str| roles.of_topic(topic) >= TopicRole::Following;
        let (starts, current) = Box::pin(self.source_ends(client, &is_copied)).await?;
        ends.starts = starts;
        sleep(COPY_TIME).await;
        let keys = Vec::from_iter(current.0.keys().cloned());
        let copied = self.shared_ends(&keys).await;
        // Applications move while large topics are still being copied. A standby exists only for the failover.
        let skips_backlog = self.mode() != GroupMode::Standby;
        let backlog = self.backlog.lock();
        let backlog = backlog.as_ref().filter(|_| skips_backlog);
        for round in rounds {
            let uncopied = ends.uncopied.entry(round).or_insert_with(|| current.clone());
            uncopied.retain_uncopied(&current, |key| {
                let (end, has_failed) = roles.copy_state(key, &copied)?;
                Some(CopyProgress {
                    dependency: CopyDependency::Output,
                    has_failed,
                    end,
                    backlog_end: backlog.and_then(|ends| ends.get(key)),
                })
            });
        }
        Ok(())
    }

    /// Returns the group's problem, if it has one.
    async fn copy_snapshot(&self, name: &str, ends: &SnapshotEnds) -> Option<String> {
        let mut followed = self.lock(name).await;
        let round = followed.snapshot.as_ref()?.round;
        let groups = self.listed.lock().clone().unwrap_or_default();
        let writer = GroupWriter {
            name,
            has_run: true,
            is_consumer: true,
            groups: &groups,
        };
        let uncopied = &ends.uncopied.get(&round)?.0;
        if let Some(key) = uncopied
            .keys()
            .find(|key| writer.dependency(&key.topic, false).is_some())
        {
            return (self.now().since(round) >= REPORT_AFTER).then(|| {
                format!("its offsets here are old, because they wait for the copy of {key}, which may contain its output")
            });
        }
        let source = followed.snapshot.take()?.source;
        let local = LocalGroup::read(self.broker.coordinators(), name).await.ok()?;
        if local.here.side == GroupSide::Here || self.mirror.gate.is_admitted(name, self.now()) {
            return None;
        }
        let facts = self.facts(&self.roles(), &local, &source, &followed.tracker);
        let copy = self
            .copy_offsets(name, &mut followed.tracker, &facts, &source, CopyScope::All)
            .await;
        if followed.is_stored {
            self.store_handled_offsets(name, &mut followed);
        }
        copy.err()
    }
}
