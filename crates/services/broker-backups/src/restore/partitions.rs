//! Restores the partitions for which this broker is responsible, and reports them to the controllers.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::vec;

use futures::FutureExt;
use futures::future::join_all;
use strom_backup_reader::PartitionLogs;
use strom_broker_core::append_backpressure::AppendBackpressure;
use strom_grpc_client::RetrySafety;
use strom_locks::Mutex;
use strom_metadata::{Image, TopicRestore, restoring_broker};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_runtime::join;
use strom_types::{LeaderEpoch, MetadataOffset, TopicIdPartition};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::cluster::CLUSTER;
use super::filling::LogFilling;
use super::open_transactions::OpenTransactions;
use super::sources::RestoreError;
use super::{CALL_TIMEOUT, RETRY_PAUSE, Restores};

/// Logs that are filled at the same time. Each uses up to 8 MiB of memory.
const PARTITIONS_AT_ONCE: usize = 4;
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Most problems that one pass logs. The health lists the number of the others.
const LOGGED_MAX: usize = 20;

/// A partition, and where its records come from.
#[derive(Clone)]
struct PendingPartition {
    key: TopicIdPartition,
    restore: Arc<TopicRestore>,
}

/// What this broker is working on.
#[derive(Default)]
struct Attempts {
    running: BTreeSet<TopicIdPartition>,
    /// Partitions that have failed, and when to try them again.
    failed: BTreeMap<TopicIdPartition, Instant>,
}

impl Attempts {
    fn end(&mut self, key: TopicIdPartition, is_restored: bool) {
        self.running.remove(&key);
        if !is_restored {
            self.failed.insert(key, Instant::now() + RETRY_PAUSE);
        }
    }
}

/// Partitions from the same restore point.
struct PartitionQueue {
    partitions: Mutex<vec::IntoIter<PendingPartition>>,
    /// Problems that were logged.
    logged: AtomicUsize,
}

impl Restores {
    /// Runs until the broker stops.
    pub(super) async fn restore_partitions(&self) {
        let mut applied = self.broker.applied().subscribe();
        let attempts = Arc::new(Mutex::new(Attempts::default()));
        let mut jobs = JoinSet::new();
        let mut transactions = OpenTransactions::default();
        loop {
            let image = self.broker.metadata().image();
            let mut has_failed = false;
            if !is_incomplete(&image) {
                for job in self.due(&image, &attempts) {
                    let (this, attempts) = (self.clone(), attempts.clone());
                    jobs.spawn(async move { this.restore_all(job, &attempts).await });
                }
                has_failed = self.end_open_transactions(&image, &mut transactions).await;
            }
            // One look for many changes.
            sleep(LOOK_INTERVAL).await;
            let has_more = has_failed || !self.broker.partitions().restoring().is_empty();
            if !has_more {
                // The topics were deleted, or other brokers have restored them.
                self.progress().keep_only(CLUSTER);
                transactions.forget_decisions();
            }
            tokio::select! {
                changed = applied.changed() => if changed.is_err() { return },
                Some(_) = jobs.join_next() => {}
                () = sleep(RETRY_PAUSE), if has_more => {}
            }
        }
    }

    /// The partitions to begin with now, grouped by restore point.
    fn due(&self, image: &Image, attempts: &Mutex<Attempts>) -> Vec<Vec<PendingPartition>> {
        let own = self
            .broker
            .partitions()
            .restoring()
            .into_iter()
            .filter_map(|key| {
                let state = image.partition(key)?;
                let is_own = restoring_broker(image, state) == Some(self.broker.id());
                let restore = image.topic_restore(key.topic_id).filter(|_| is_own)?.clone();
                Some(PendingPartition { key, restore })
            });
        let own: Vec<PendingPartition> = own.collect();
        self.progress().set_partitions(own.len());
        let mut attempts = attempts.lock();
        let mut groups: BTreeMap<(Arc<str>, MetadataOffset), Vec<PendingPartition>> = BTreeMap::new();
        let now = Instant::now();
        attempts.failed.retain(|_, retry_at| *retry_at > now);
        for pending in own {
            if !attempts.failed.contains_key(&pending.key) && attempts.running.insert(pending.key) {
                let origin = &pending.restore.origin;
                let group = groups
                    .entry((origin.cluster_id.clone(), origin.index))
                    .or_default();
                group.push(pending);
            }
        }
        groups.into_values().collect()
    }

    /// Restores partitions from the same restore point.
    async fn restore_all(&self, mut job: Vec<PendingPartition>, attempts: &Mutex<Attempts>) {
        while !job.is_empty() {
            let logs = match catch_panic(self.open_logs(&job)).await {
                Ok(logs) => logs,
                Err(error) => {
                    let problem = error.to_string();
                    if self.progress().failed("backup", problem.clone()) {
                        warn!(%problem, partitions = job.len(), "cannot read the backup yet");
                    }
                    let mut attempts = attempts.lock();
                    return job.iter().for_each(|pending| attempts.end(pending.key, false));
                }
            };
            self.progress().solved("backup");
            // The others follow later, because their logs do not fit into memory.
            let (covered, others): (Vec<_>, Vec<_>) =
                job.into_iter().partition(|pending| logs.covers(pending.source()));
            job = others;
            let queue = PartitionQueue {
                partitions: Mutex::new(covered.into_iter()),
                logged: AtomicUsize::new(0),
            };
            join_all((0..PARTITIONS_AT_ONCE).map(|_| self.restore_queue(&queue, &logs, attempts))).await;
        }
    }

    /// Restores one partition after the other.
    async fn restore_queue(&self, queue: &PartitionQueue, logs: &PartitionLogs, attempts: &Mutex<Attempts>) {
        loop {
            let Some(pending) = queue.partitions.lock().next() else {
                return;
            };
            let is_restored = self.restore_partition(&pending, logs, &queue.logged).await;
            attempts.lock().end(pending.key, is_restored);
        }
    }

    async fn open_logs(&self, job: &[PendingPartition]) -> Result<PartitionLogs, RestoreError> {
        let Some(first) = job.first() else {
            return Err(RestoreError::Waiting("there is nothing to restore".to_owned()));
        };
        let (backup, point) = self.sources.find(&first.restore.origin).await?;
        let wanted: BTreeSet<TopicIdPartition> = job.iter().map(PendingPartition::source).collect();
        Ok(PartitionLogs::open(backup, point, wanted).await?)
    }

    async fn restore_partition(
        &self,
        pending: &PendingPartition,
        logs: &PartitionLogs,
        logged: &AtomicUsize,
    ) -> bool {
        let name = self.name_of(pending.key);
        let Err(error) = catch_panic(self.try_restore_partition(pending, logs)).await else {
            self.progress().solved(&name);
            return true;
        };
        let problem = error.to_string();
        let is_new = self.progress().failed(&name, problem.clone());
        if is_new && logged.fetch_add(1, Ordering::Relaxed) < LOGGED_MAX {
            warn!(partition = %name, %problem, "cannot restore a partition yet");
        }
        false
    }

    async fn try_restore_partition(
        &self,
        pending: &PendingPartition,
        logs: &PartitionLogs,
    ) -> Result<(), RestoreError> {
        let (partitions, key) = (self.broker.partitions().clone(), pending.key);
        let image = self.broker.metadata().image();
        let epoch = image
            .partition(key)
            .map_or(LeaderEpoch(0), |state| state.leader_epoch);
        let open = move || partitions.restoring_log(&image, key);
        let Some(restoring) = join(spawn_blocking(open)).await? else {
            return Ok(());
        };
        if !restoring.is_complete {
            let source = logs.partition(pending.source()).await?;
            let may_miss = self.may_miss(&pending.restore);
            if !source.missing.is_empty() && !may_miss {
                return Err(RestoreError::Missing(source.missing));
            }
            let is_other_topic = pending.restore.topic != key.topic_id;
            let filling = LogFilling {
                log: restoring.log.clone(),
                epoch,
                clock: self.broker.clock().clone(),
                backpressure: self.backpressure(),
                skips_damage: may_miss,
                is_other_topic,
                log_start: source.end.log_start,
            };
            let extent = restoring.log.extent();
            // The segments have the producers of the original topic, which a copy must not have.
            let begin = match restoring.is_tiered && !is_other_topic && extent.start == extent.end {
                true => self.copy_segments(key, epoch, &source, logs).await?,
                false => None,
            };
            filling
                .run(&source, logs, begin, |bytes| self.progress().add_bytes(bytes))
                .await?;
            let (partitions, log) = (self.broker.partitions().clone(), restoring.log.clone());
            join(spawn_blocking(move || partitions.complete_restored_log(&log))).await?;
            info!(partition = %self.name_of(key), end = restoring.log.log_end_offset(), "a partition has the records of the backup");
        }
        self.report(key).await
    }

    /// Asks the controllers to make this broker the leader, and waits until the metadata shows it.
    async fn report(&self, key: TopicIdPartition) -> Result<(), RestoreError> {
        let request = v1::CompleteRestoreRequest {
            broker_id: self.broker.id().get(),
            broker_epoch: self.broker.epoch().get(),
            partitions: vec![v1::RestoredPartition {
                topic_id: topic_id_bytes(key.topic_id),
                partition: key.partition,
            }],
        };
        let call = self.broker.controller().call(
            CALL_TIMEOUT,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.complete_restore(request).await },
        );
        let offset = MetadataOffset(call.await?.metadata_offset);
        let mut applied = self.broker.applied().subscribe();
        // After a timeout, it is reported again.
        let _ = timeout(CALL_TIMEOUT, applied.wait_for(|applied| *applied >= offset)).await;
        Ok(())
    }

    fn backpressure(&self) -> AppendBackpressure {
        let config = self.broker.config();
        // It polls, since nothing here wakes it.
        AppendBackpressure::new(
            self.broker.dirs().clone(),
            Arc::default(),
            config.write_queue_bytes_max,
        )
    }

    pub(super) fn name_of(&self, key: TopicIdPartition) -> String {
        let image = self.broker.metadata().image();
        match image.topic(key.topic_id) {
            Some(topic) => format!("{}-{}", topic.name, key.partition),
            None => key.to_string(),
        }
    }
}

impl PendingPartition {
    /// The partition in the backup.
    fn source(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.restore.topic, self.key.partition)
    }
}

/// A panic is a failure like any other. Otherwise, the job would end, and its partitions would count as running forever.
fn catch_panic<T>(
    attempt: impl Future<Output = Result<T, RestoreError>>,
) -> impl Future<Output = Result<T, RestoreError>> {
    let outcome = AssertUnwindSafe(attempt).catch_unwind();
    outcome.map(|outcome| outcome.unwrap_or(Err(RestoreError::Panicked)))
}

/// Whether more topics of the same restore point follow. They are restored together.
fn is_incomplete(image: &Image) -> bool {
    image
        .restored_cluster()
        .is_some_and(|restored| !restored.is_complete)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_on_a_blocking_thread_is_a_failed_attempt() {
        let attempt = join(spawn_blocking(|| -> Result<(), RestoreError> { panic!("a bug") }));
        assert!(matches!(catch_panic(attempt).await, Err(RestoreError::Panicked)));
    }
}
