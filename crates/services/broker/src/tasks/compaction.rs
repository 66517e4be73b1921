//! Log compaction: selects the logs that are due, dirtiest first, and compacts as many at once as there are cleaner
//! threads (Kafka's `LogCleaner`).

mod uncompactable_batches;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::Display;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::{BrokerContext, Images, images};
use strom_broker_core::log_failures::warn_unless_deleted;
use strom_broker_core::partition::Partition;
use strom_broker_core::partitions::Partitions;
use strom_broker_core::throttle::Throttle;
use strom_config::{Effective, TopicConfig};
use strom_log::{
    CompactionConfig, CompactionControl, CompactionError, CompactionMemory, CompactionStats, CompactionTerms,
    LogError,
};
use strom_metadata::COMPACTION_LEVEL;
use strom_tasks::{Shutdown, join};
use strom_types::{Mono, TopicIdPartition};
use tokio::task::{Id, JoinError, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, error, info, warn};

use self::uncompactable_batches::UncompactableBatches;

/// Time until compaction of a failed log is retried.
const UNCLEANABLE_FOR: Duration = Duration::from_secs(600);
/// A topic that has just been left out of the backup still keeps tombstones for it. A pass would set their delete horizons
/// a day ahead, so it waits this long for the restore point that ends that.
const LEFT_OUT_WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum sleep of a throttled pass before it checks for a shutdown and a new rate.
const SLEEP_MAX: Duration = Duration::from_millis(50);
/// Maximum number of logs to open in one scan, of those that have not been read since the start.
const OPENED_PER_SCAN: usize = 64;

/// The broker's `log.cleaner.*`.
#[derive(Clone, Copy)]
struct Settings {
    threads: usize,
    backoff: Duration,
    /// Memory for each thread.
    memory: CompactionMemory,
}

/// How a compaction pass ended. The outer error is a panic.
type Outcome = Result<Result<CompactionStats, CompactionError>, JoinError>;

/// The broker's log cleaner.
#[derive(Clone)]
pub(crate) struct Cleaner {
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) context: Arc<BrokerContext>,
    pub(crate) images: Images,
}

/// Compacts logs until the broker stops.
pub(crate) async fn compact(cleaner: Cleaner, stop: Shutdown) {
    let mut logs = CleanerLogs::default();
    let throttle = Arc::new(Throttle::default());
    let mut passes = Passes::default();
    let mut next_scan = Instant::now();
    loop {
        let settings = cleaner.settings();
        while passes.len() < settings.threads
            && let Some(partition) = logs.due.pop_front()
        {
            logs.under_way.insert(partition.key());
            let pass = CompactionPass {
                partition: partition.clone(),
                throttle: throttle.clone(),
                cleaner: cleaner.clone(),
                stop: stop.clone(),
            };
            passes.spawn(partition, move || pass.run(settings.memory));
        }
        tokio::select! {
            () = stop.cancelled() => break,
            Some((partition, outcome)) = passes.next(), if passes.len() > 0 => {
                // The pass may have compacted only a part of the log, because not all keys fitted into memory.
                if logs.finish_pass(&cleaner.context, &partition, &outcome) && logs.due.is_empty() {
                    next_scan = Instant::now();
                }
            }
            () = sleep_until(next_scan) => {
                let cleaner = cleaner.clone();
                logs = join(spawn_blocking(move || logs.find_due(&cleaner))).await;
                next_scan = Instant::now() + settings.backoff.max(SLEEP_MAX);
            }
        }
    }
    // The passes also see the shutdown, and leave only temporary files behind.
    while passes.next().await.is_some() {}
}

/// Passes on blocking threads. `P` identifies the subject of a pass even if it panics.
struct Passes<P, T> {
    tasks: JoinSet<T>,
    running: HashMap<Id, P>,
}

impl<P, T> Default for Passes<P, T> {
    fn default() -> Self {
        Passes {
            tasks: JoinSet::new(),
            running: HashMap::new(),
        }
    }
}

impl<P, T: Send + 'static> Passes<P, T> {
    fn len(&self) -> usize {
        self.running.len()
    }

    fn spawn(&mut self, subject: P, pass: impl FnOnce() -> T + Send + 'static) {
        let task = self.tasks.spawn_blocking(pass);
        self.running.insert(task.id(), subject);
    }

    /// Waits for the next pass to end. `None` if no pass is running. Cancel-safe.
    async fn next(&mut self) -> Option<(P, Result<T, JoinError>)> {
        let (id, outcome) = match self.tasks.join_next_with_id().await? {
            Ok((id, done)) => (id, Ok(done)),
            Err(error) => (error.id(), Err(error)),
        };
        Some((self.running.remove(&id)?, outcome))
    }
}

impl Cleaner {
    pub(crate) fn of(broker: &Broker) -> Self {
        Cleaner {
            partitions: broker.partitions().clone(),
            context: broker.context().clone(),
            images: images(broker.metadata()),
        }
    }

    fn settings(&self) -> Settings {
        self.partitions.with_layers(&(self.images)(), |layers| {
            let keys = Effective::broker(layers);
            let size = |name| usize::try_from(keys.int(name)).unwrap_or(0);
            let threads = match keys.bool("log.cleaner.enable") {
                true => size("log.cleaner.threads"),
                false => 0,
            };
            Settings {
                threads,
                backoff: Duration::from_millis(
                    u64::try_from(keys.int("log.cleaner.backoff.ms")).unwrap_or(0),
                ),
                memory: CompactionMemory {
                    keys_bytes_max: size("log.cleaner.dedupe.buffer.size") / threads.max(1),
                    load_factor: keys.double("log.cleaner.io.buffer.load.factor"),
                    // One half is for reads, and one for writes.
                    io_bytes: size("log.cleaner.io.buffer.size") / threads.max(1) / 2,
                },
            }
        })
    }

    fn bytes_per_second(&self) -> f64 {
        self.partitions.with_layers(&(self.images)(), |layers| {
            Effective::broker(layers).double("log.cleaner.io.max.bytes.per.second")
        })
    }
}

#[derive(Default)]
struct CleanerLogs {
    /// Logs to compact, dirtiest first.
    due: VecDeque<Arc<Partition>>,
    under_way: HashSet<TopicIdPartition>,
    /// Logs whose compaction failed, with the time of the next try.
    uncleanable: HashMap<TopicIdPartition, Mono>,
    /// Since when logs that are left out of the backup keep tombstones for it.
    left_out: HashMap<TopicIdPartition, Mono>,
    uncompactable: UncompactableBatches,
}

impl CleanerLogs {
    /// Finds the logs that are due.
    fn find_due(mut self, cleaner: &Cleaner) -> Self {
        self.uncompactable
            .prune(cleaner.context.risks(), &cleaner.partitions);
        // Older versions treat the gaps that compaction leaves as damage.
        if (cleaner.images)().feature_level() < COMPACTION_LEVEL || cleaner.context.expiry_clock().holds_all()
        {
            return self;
        }
        let now = cleaner.context.clock().mono();
        self.uncleanable.retain(|_, until| *until > now);
        let (mut due, mut dirtiest) = (Vec::new(), 0.0f64);
        let (mut opened, left_out) = (0, std::mem::take(&mut self.left_out));
        cleaner.partitions.for_each(|partition| {
            let key = partition.key();
            let config = partition.config();
            if !config.cleanup_policy.compact
                || self.under_way.contains(&key)
                || self.uncleanable.contains_key(&key)
            {
                return;
            }
            if config.backup.is_left_out && !partition.tombstone_retention().is_zero() {
                let since = left_out.get(&key).copied().unwrap_or(now);
                self.left_out.insert(key, since);
                if now.since(since) < LEFT_OUT_WAIT_MAX {
                    return;
                }
            }
            if opened < OPENED_PER_SCAN && partition.log().awaits_cleaner(partition.expiry_clock().now()) {
                opened += 1;
                open(partition);
            }
            match terms(partition, &config).map(|terms| partition.log().dirtiness(&terms)) {
                Some(Ok(Some(dirtiness))) => {
                    dirtiest = dirtiest.max(dirtiness.ratio);
                    if dirtiness.is_due {
                        due.push((dirtiness.ratio, partition.clone()));
                    }
                }
                Some(Err(error)) => {
                    debug!(topic = %partition.topic(), partition = key.partition, %error, "cannot read the state of a log for compaction");
                }
                _ => {}
            }
        });
        let metrics = cleaner.context.metrics();
        metrics.dirtiest_log(dirtiest);
        metrics.uncleanable_logs(self.uncleanable.len());
        due.sort_by(|one, other| other.0.total_cmp(&one.0));
        self.due = due.into_iter().map(|(_, partition)| partition).collect();
        self
    }

    /// Records a finished pass; returns whether it completed.
    fn finish_pass(&mut self, context: &BrokerContext, partition: &Partition, outcome: &Outcome) -> bool {
        let (key, topic) = (partition.key(), partition.topic());
        self.under_way.remove(&key);
        let failure: &dyn Display = match outcome {
            Ok(Ok(stats)) => {
                context.metrics().compacted(stats);
                self.uncompactable.record_pass(context.risks(), partition, stats);
                if stats.bytes_freed > 0 {
                    context.history().record_compaction((topic, key.partition));
                }
                info!(
                    %topic, partition = key.partition, end = stats.end, read = stats.bytes_read,
                    written = stats.bytes_written, freed = stats.bytes_freed, "log compacted"
                );
                return true;
            }
            Ok(Err(
                error @ (CompactionError::Stopped
                | CompactionError::ConcurrentChange
                | CompactionError::Log(LogError::Deleted(_))),
            )) => {
                debug!(%topic, partition = key.partition, %error, "a compaction pass was interrupted");
                return false;
            }
            Ok(Err(CompactionError::Log(error))) if error.is_resource_shortage() => {
                warn!(%topic, partition = key.partition, %error, "not enough resources to compact a log");
                return false;
            }
            Ok(Err(error)) => error,
            Err(panic) => panic,
        };
        error!(%topic, partition = key.partition, error = %failure, "cannot compact a log");
        if let Ok(Err(error)) = outcome
            && let Some(damage) = error.damage()
        {
            context.damaged_logs().request_repair(&damage);
        }
        let until = context.clock().mono() + UNCLEANABLE_FOR;
        self.uncleanable.insert(key, until);
        context.metrics().uncleanable_logs(self.uncleanable.len());
        false
    }
}

/// Reads the files of a log that have not been read since the start.
fn open(partition: &Partition) {
    if let Err(error) = partition.log().preload() {
        warn_unless_deleted(&partition.log(), "open a log to compact it", &error);
        partition.stop_if_damaged();
    }
}

/// `None` while the log is out of service.
fn terms(partition: &Partition, config: &TopicConfig) -> Option<CompactionTerms> {
    let for_backups = partition.tombstone_retention().as_millis();
    let for_backups = i64::try_from(for_backups).unwrap_or(i64::MAX);
    Some(CompactionTerms {
        config: CompactionConfig {
            min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
            min_compaction_lag_ms: config.min_compaction_lag_ms,
            max_compaction_lag_ms: config.max_compaction_lag_ms,
            delete_retention_ms: config.delete_retention_ms.max(for_backups),
        },
        below: partition.compactable_end()?,
        now: partition.expiry_clock().now(),
        hold: partition.expiry_clock().hold(),
        cluster_time: partition.expiry_clock().cluster_time(),
        may_drop_tombstones: partition.may_drop_tombstones(),
    })
}

/// One compaction pass, which throttles itself and stops on shutdown.
struct CompactionPass {
    partition: Arc<Partition>,
    throttle: Arc<Throttle>,
    cleaner: Cleaner,
    stop: Shutdown,
}

impl CompactionPass {
    fn run(&self, memory: CompactionMemory) -> Result<CompactionStats, CompactionError> {
        let terms =
            terms(&self.partition, &self.partition.config()).ok_or(CompactionError::ConcurrentChange)?;
        self.partition.log().compact(&terms, memory, self)
    }
}

impl CompactionControl for CompactionPass {
    fn proceed(&self, bytes: u64) -> bool {
        let is_wanted = || {
            let is_compacted = self.partition.config().cleanup_policy.compact;
            is_compacted && self.partition.log().is_in_service() && !self.partition.expiry_clock().holds_all()
        };
        let mut uncounted = bytes;
        while !self.stop.is_triggered() && is_wanted() {
            let now = self.cleaner.context.clock().mono();
            let until = self.throttle.take(
                now,
                std::mem::take(&mut uncounted),
                self.cleaner.bytes_per_second(),
            );
            let left = until.since(now);
            if left.is_zero() {
                return true;
            }
            thread::sleep(left.min(SLEEP_MAX));
        }
        false
    }

    fn may_drop_tombstones(&self) -> bool {
        self.partition.may_drop_tombstones()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pass_that_panics_frees_its_log() {
        let mut passes = Passes::default();
        passes.spawn("sound", || 1);
        passes.spawn("panics", || panic!("on purpose"));
        let mut ended = Vec::new();
        while let Some((of, outcome)) = passes.next().await {
            ended.push((of, outcome.ok()));
        }
        ended.sort_unstable();
        assert_eq!(ended, [("panics", None), ("sound", Some(1))]);
        assert_eq!(passes.len(), 0);
    }
}
