//! Fills the logs of partitions from the same restore point or from the trash, and reports them to the controllers.

use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use futures::future::join_all;
use strom_backup_reader::{BackupError, PartitionLog, PartitionLogs};
use strom_broker_core::append_backpressure::AppendBackpressure;
use strom_grpc_client::RetrySafety;
use strom_locks::Mutex;
use strom_log::Log;
use strom_metadata::TopicRestore;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_tasks::join;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, TRANSACTION_STATE_TOPIC, TopicIdPartition};
use tokio::sync::OnceCell;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::filling::{LogFilling, OFFSETS_SKIPPED};
use super::losses::LossReporter;
use super::open_transactions::{BackupTransactions, RestoredLog, open_transactions};
use super::sources::RestoreError;
use super::trash_filling::TrashFilling;
use super::trash_space::{partitions_at_once, room_bytes};
use super::{CALL_TIMEOUT, RETRY_PAUSE, Restores};

/// Logs that are filled at the same time. Each uses about 16 MiB of memory.
const PARTITIONS_AT_ONCE: usize = 16;
/// Partitions in one call to the controllers.
const REPORTED_MAX: usize = 500;
/// Most problems that one job logs. The health lists the number of the others.
const LOGGED_MAX: usize = 20;

/// A partition, and where its records come from.
pub(super) struct PendingPartition {
    pub(super) key: TopicIdPartition,
    pub(super) restore: Arc<TopicRestore>,
}

impl PendingPartition {
    /// The partition in the backup or the trash.
    fn source(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.restore.topic, self.key.partition)
    }
}

/// What this broker is working on.
#[derive(Default)]
pub(super) struct Attempts {
    /// With whether the attempt allows missing records.
    running: BTreeMap<TopicIdPartition, bool>,
    /// Attempts that have failed, and when to repeat them. One that newly allows missing records does not wait.
    failed: BTreeMap<(TopicIdPartition, bool), Instant>,
}

impl Attempts {
    /// Lets partitions begin again that have failed long enough ago.
    pub(super) fn end_pauses(&mut self) {
        let now = Instant::now();
        self.failed.retain(|_, retry_at| *retry_at > now);
    }

    /// Returns whether the caller has to restore the partition now.
    pub(super) fn begin(&mut self, key: TopicIdPartition, allows_missing: bool) -> bool {
        let is_due = !self.failed.contains_key(&(key, allows_missing)) && !self.running.contains_key(&key);
        if is_due {
            self.running.insert(key, allows_missing);
        }
        is_due
    }

    fn end(&mut self, key: TopicIdPartition, is_restored: bool) {
        if let Some(allows_missing) = self.running.remove(&key)
            && !is_restored
        {
            self.failed
                .insert((key, allows_missing), Instant::now() + RETRY_PAUSE);
        }
    }
}

/// By the partition in the backup. Several copies of a topic may be restored at the same time.
type PendingBySource = BTreeMap<TopicIdPartition, Vec<PendingPartition>>;
/// Partitions whose records have been looked up.
type FillQueue = Mutex<VecDeque<(PendingPartition, Arc<Result<PartitionLog, BackupError>>)>>;

pub(super) struct RestoreJob {
    restores: Restores,
    attempts: Arc<Mutex<Attempts>>,
    /// Read when the first log has an open transaction. If that fails, the next job tries again.
    transactions: OnceCell<Result<BackupTransactions, String>>,
    /// Problems that were logged.
    logged: AtomicUsize,
}

impl RestoreJob {
    pub(super) fn new(restores: Restores, attempts: Arc<Mutex<Attempts>>) -> Self {
        RestoreJob {
            restores,
            attempts,
            transactions: OnceCell::new(),
            logged: AtomicUsize::new(0),
        }
    }

    /// Ends the attempts of all these partitions.
    pub(super) async fn run(self, partitions: Vec<PendingPartition>) {
        let mut left = PendingBySource::new();
        for pending in partitions {
            left.entry(pending.source()).or_default().push(pending);
        }
        let (filled, to_report) = unbounded_channel();
        let fill = Box::pin(catch_panic(self.fill_all(&mut left, filled)));
        let (outcome, ()) = tokio::join!(fill, Box::pin(self.report_all(to_report)));
        let Err(error) = outcome else { return };
        let problem = error.to_string();
        if self.restores.progress().failed("backup", problem.clone()) {
            warn!(%problem, partitions = left.len(), "cannot read the backup yet");
        }
        let mut attempts = self.attempts.lock();
        for pending in left.values().flatten() {
            attempts.end(pending.key, false);
        }
    }

    /// Removes partitions from `left` when it begins to fill their logs.
    async fn fill_all(
        &self,
        left: &mut PendingBySource,
        filled: UnboundedSender<Arc<Log>>,
    ) -> Result<(), RestoreError> {
        let Some(restore) = left.values().flatten().next().map(|first| first.restore.clone()) else {
            return Ok(());
        };
        if restore.trash.is_some() {
            let partitions = std::mem::take(left).into_values().flatten().collect();
            Box::pin(self.fill_all_from_trash(partitions, &filled)).await;
            return Ok(());
        }
        let (backup, point) = self.restores.sources.find(&restore.origin).await?;
        let mut sources: VecDeque<TopicIdPartition> = left.keys().copied().collect();
        while !sources.is_empty() {
            let wanted = sources.iter().copied().collect();
            let logs = PartitionLogs::open(backup.clone(), point.clone(), wanted).await?;
            self.restores.progress().solved("backup");
            // The others follow later, because their logs do not fit into memory.
            let mut covered = logs.take_covered(&mut sources);
            while !covered.is_empty() {
                let group = logs.next_group(&mut covered).await;
                let queue = self.begin_group(group, left).await;
                join_all((0..PARTITIONS_AT_ONCE).map(|_| self.fill_queue(&queue, &logs, &filled))).await;
            }
        }
        Ok(())
    }

    async fn begin_group(
        &self,
        group: Vec<(TopicIdPartition, Result<PartitionLog, BackupError>)>,
        left: &mut PendingBySource,
    ) -> FillQueue {
        let (mut queue, mut keys) = (VecDeque::new(), Vec::new());
        for (source, log) in group {
            let log = Arc::new(log);
            for pending in left.remove(&source).unwrap_or_default() {
                keys.push(pending.key);
                queue.push_back((pending, log.clone()));
            }
        }
        self.prepare_logs(keys).await;
        Mutex::new(queue)
    }

    async fn prepare_logs(&self, keys: Vec<TopicIdPartition>) {
        let broker = &self.restores.broker;
        let (partitions, image) = (broker.partitions().clone(), broker.metadata().image());
        // After a failure, each partition writes the file itself, and reports the error.
        let _ = spawn_blocking(move || partitions.prepare_restoring_logs(&image, &keys)).await;
    }

    async fn fill_all_from_trash(
        &self,
        partitions: VecDeque<PendingPartition>,
        filled: &UnboundedSender<Arc<Log>>,
    ) {
        let keys = partitions.iter().map(|pending| pending.key).collect();
        self.prepare_logs(keys).await;
        let broker = &self.restores.broker;
        let room = broker
            .dirs()
            .online()
            .map(|dir| room_bytes(broker, dir, dir.trash().free_bytes()))
            .min();
        let (queue, at_once) = (Mutex::new(partitions), partitions_at_once(room.unwrap_or(0)));
        join_all((0..at_once).map(|_| self.fill_trash_queue(&queue, filled))).await;
    }

    async fn fill_trash_queue(
        &self,
        queue: &Mutex<VecDeque<PendingPartition>>,
        filled: &UnboundedSender<Arc<Log>>,
    ) {
        loop {
            let Some(pending) = queue.lock().pop_front() else {
                return;
            };
            match catch_panic(self.fill_from_trash(&pending)).await {
                Ok(Some(log)) => drop(filled.send(log)),
                outcome => self.end(pending.key, outcome.err().as_ref()),
            }
        }
    }

    /// Returns the log once it has all records. `None` if this broker no longer has to restore it.
    async fn fill_from_trash(&self, pending: &PendingPartition) -> Result<Option<Arc<Log>>, RestoreError> {
        let (restores, key) = (&self.restores, pending.key);
        let (partitions, image) = (
            restores.broker.partitions().clone(),
            restores.broker.metadata().image(),
        );
        let epoch = image
            .partition(key)
            .map_or(LeaderEpoch(0), |state| state.leader_epoch);
        let Some(restoring) = join(spawn_blocking(move || partitions.restoring_log(&image, key))).await?
        else {
            return Ok(None);
        };
        let Some(trash) = pending.restore.trash.as_ref().filter(|_| !restoring.is_complete) else {
            return Ok(Some(restoring.log));
        };
        // A partition without a source gets no records.
        let source = trash.sources.get(&key.partition);
        let offsets = source.map_or(0..0, |source| source.start_offset..source.end_offset);
        let filling = self.filling(pending, restoring.log.clone(), epoch, offsets.start);
        if let Some(source) = source {
            let from_trash = TrashFilling::new(restores, &filling, pending.source(), trash.reason(), *source);
            Box::pin(from_trash.fill()).await?;
            info!(partition = %restores.name_of(key), end = restoring.log.log_end_offset(), "a partition has the records of the trash");
        }
        // Otherwise, groups whose offsets are after the end would skip the records that are written next.
        if trash.outdated_partitions.binary_search(&key.partition).is_ok() {
            filling
                .extend_to(offsets.end.saturating_add(OFFSETS_SKIPPED))
                .await?;
            filling.finish().await?;
        }
        Ok(Some(restoring.log))
    }

    fn filling(
        &self,
        pending: &PendingPartition,
        log: Arc<Log>,
        epoch: LeaderEpoch,
        log_start: Offset,
    ) -> LogFilling {
        let (broker, key) = (&self.restores.broker, pending.key);
        LogFilling {
            log,
            epoch,
            broker: broker.clone(),
            backpressure: self.backpressure(),
            losses: LossReporter {
                broker: broker.clone(),
                key,
            },
            skips_damage: self.restores.may_miss(key, &pending.restore),
            is_other_topic: pending.restore.topic != key.topic_id,
            log_start,
            time: pending.restore.origin.time,
        }
    }

    /// Fills one log after the other.
    async fn fill_queue(&self, queue: &FillQueue, logs: &PartitionLogs, filled: &UnboundedSender<Arc<Log>>) {
        loop {
            let Some((pending, source)) = queue.lock().pop_front() else {
                return;
            };
            match catch_panic(self.open_and_fill(&pending, &source, logs)).await {
                // The receiver outlives the sender.
                Ok(Some(log)) => drop(filled.send(log)),
                Ok(None) => self.end(pending.key, None),
                Err(error) => self.end(pending.key, Some(&error)),
            }
        }
    }

    /// Returns the log once it has all records. `None` if this broker no longer has to restore it.
    async fn open_and_fill(
        &self,
        pending: &PendingPartition,
        source: &Result<PartitionLog, BackupError>,
        logs: &PartitionLogs,
    ) -> Result<Option<Arc<Log>>, RestoreError> {
        let (restores, key) = (&self.restores, pending.key);
        let (partitions, image) = (
            restores.broker.partitions().clone(),
            restores.broker.metadata().image(),
        );
        let epoch = image
            .partition(key)
            .map_or(LeaderEpoch(0), |state| state.leader_epoch);
        // The restore ends all transactions itself, and their producers must not continue them.
        let stays_empty = image
            .topic(key.topic_id)
            .is_some_and(|topic| *topic.name == *TRANSACTION_STATE_TOPIC);
        let open = move || partitions.restoring_log(&image, key);
        let Some(restoring) = join(spawn_blocking(open)).await? else {
            return Ok(None);
        };
        if restoring.is_complete || stays_empty {
            return Ok(Some(restoring.log));
        }
        let source = source.as_ref().map_err(BackupError::clone)?;
        let may_miss = restores.may_miss(pending.key, &pending.restore);
        if !source.missing.is_empty() && !may_miss {
            return Err(RestoreError::Missing(source.missing.clone()));
        }
        let filling = self.filling(pending, restoring.log.clone(), epoch, source.end.log_start);
        let extent = restoring.log.extent();
        // The segments have the producers of the original topic, which a copy must not have.
        let begin = match restoring.is_tiered && !filling.is_other_topic && extent.start == extent.end {
            true => restores.copy_segments(key, epoch, source, logs, may_miss).await?,
            false => None,
        };
        let on_bytes = |bytes| restores.progress().add_bytes(bytes);
        let complete_from = filling.append_records(source, logs, begin, on_bytes).await?;
        self.end_transactions(pending, &filling, complete_from).await?;
        filling.finish().await?;
        info!(partition = %restores.name_of(key), end = restoring.log.log_end_offset(), "a partition has the records of the backup");
        Ok(Some(restoring.log))
    }

    /// An attempt that is resumed finds only the transactions that have no marker yet.
    async fn end_transactions(
        &self,
        pending: &PendingPartition,
        filling: &LogFilling,
        complete_from: Offset,
    ) -> Result<(), RestoreError> {
        let open = open_transactions(filling.log.clone()).await?;
        if open.is_empty() {
            return Ok(());
        }
        let origin = &pending.restore.origin;
        let read = || async {
            let read = Box::pin(BackupTransactions::read(&self.restores.sources, origin)).await;
            read.map_err(|error| format!("cannot read the transactions in the backup: {error}"))
        };
        let transactions = self.transactions.get_or_init(read).await.as_ref();
        let transactions = transactions.map_err(|problem| RestoreError::Waiting(problem.clone()))?;
        let log = RestoredLog {
            source: pending.source(),
            is_copy: filling.is_other_topic,
            may_miss: filling.skips_damage,
            may_be_outdated: pending.restore.allow_outdated,
        };
        for producer in open {
            let marker = transactions
                .marker(log, &producer, complete_from, &filling.losses)
                .await?;
            filling.append_marker(&producer, marker).await?;
            info!(
                partition = %self.restores.name_of(pending.key), producer = %producer.producer_id, kind = ?marker.kind,
                "ended a transaction that was open in the backup"
            );
        }
        Ok(())
    }

    /// Logs that are filled during a call share the next one.
    async fn report_all(&self, mut filled: UnboundedReceiver<Arc<Log>>) {
        let mut logs: Vec<Arc<Log>> = Vec::new();
        while filled.recv_many(&mut logs, REPORTED_MAX).await > 0 {
            let keys: Vec<TopicIdPartition> = logs.iter().map(|log| log.id()).collect();
            let error = catch_panic(self.report(std::mem::take(&mut logs))).await.err();
            for key in keys {
                self.end(key, error.as_ref());
            }
        }
    }

    /// Asks the controllers to make this broker the leader, and waits until the metadata shows it.
    async fn report(&self, logs: Vec<Arc<Log>>) -> Result<(), RestoreError> {
        let broker = &self.restores.broker;
        let request = v1::CompleteRestoreRequest {
            broker_id: broker.id().get(),
            broker_epoch: broker.epoch().get(),
            partitions: logs.iter().map(|log| restored_partition(log.id())).collect(),
            losses: Vec::new(),
        };
        let partitions = broker.partitions().clone();
        join(spawn_blocking(move || partitions.complete_restored_logs(&logs))).await?;
        let call = broker.controller().call(
            CALL_TIMEOUT,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.complete_restore(request).await },
        );
        let offset = MetadataOffset(call.await?.metadata_offset);
        let mut applied = broker.applied().subscribe();
        // After a timeout, it is reported again.
        let _ = timeout(CALL_TIMEOUT, applied.wait_for(|applied| *applied >= offset)).await;
        Ok(())
    }

    /// Ends the attempt of a partition, and shows its outcome in the health.
    fn end(&self, key: TopicIdPartition, error: Option<&RestoreError>) {
        let (name, progress) = (self.restores.name_of(key), self.restores.progress());
        match error.map(RestoreError::to_string) {
            None => progress.solved(&name),
            Some(problem) => {
                let is_new = progress.failed(&name, problem.clone());
                if is_new && self.logged.fetch_add(1, Ordering::Relaxed) < LOGGED_MAX {
                    warn!(partition = %name, %problem, "cannot restore a partition yet");
                }
            }
        }
        self.attempts.lock().end(key, error.is_none());
    }

    fn backpressure(&self) -> AppendBackpressure {
        let broker = &self.restores.broker;
        // It polls, since nothing here wakes it.
        AppendBackpressure::new(
            broker.dirs().clone(),
            Arc::default(),
            broker.config().write_queue_bytes_max,
        )
    }
}

fn restored_partition(key: TopicIdPartition) -> v1::RestoredPartition {
    v1::RestoredPartition {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
    }
}

/// A panic is a failure like any other. Otherwise, the job would end, and its partitions would count as running
/// forever.
fn catch_panic<T>(
    attempt: impl Future<Output = Result<T, RestoreError>>,
) -> impl Future<Output = Result<T, RestoreError>> {
    let outcome = AssertUnwindSafe(attempt).catch_unwind();
    outcome.map(|outcome| outcome.unwrap_or(Err(RestoreError::Panicked)))
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    #[test]
    fn allowing_missing_records_ends_the_pause() {
        let (mut attempts, key) = (Attempts::default(), TopicIdPartition::new(TopicId::ZERO, 0));
        for allows_missing in [false, true] {
            assert!(attempts.begin(key, allows_missing));
            assert!(!attempts.begin(key, true), "it is running");
            attempts.end(key, false);
            assert!(!attempts.begin(key, allows_missing));
        }
    }

    #[tokio::test]
    async fn a_panic_on_a_blocking_thread_is_a_failed_attempt() {
        let attempt = join(spawn_blocking(|| -> Result<(), RestoreError> { panic!("a bug") }));
        assert!(matches!(catch_panic(attempt).await, Err(RestoreError::Panicked)));
    }
}
