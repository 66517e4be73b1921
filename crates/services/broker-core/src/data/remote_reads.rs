//! Reads of records that only the object store has (KIP-405).
//!
//! A fetch first waits until the disk cache has its records, at most `remote.fetch.max.wait.ms`. Meanwhile it uses no
//! memory for replies and no permit for reads, so a slow object store does not delay consumers of local records. Then it
//! reads from the cache. What arrives later stays in the cache for the next fetch.

mod footer_cache;
mod lookups;
mod segment_reader;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use strom_config::TieredStorageConfig;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_object_store::{CacheConfig, CacheReader, DiskCache};
use strom_proto::convert::topic_id;
use strom_remote_log::{PartitionFolder, RemoteSegment, topic_folder};
use strom_types::{ErrorCode, Mono, Offset, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use crate::broker_context::{BrokerContext, Images};
use crate::partition::{Partition, RemoteOutcome, RemoteRecords};
use crate::partitions::Partitions;
use crate::throttle::Throttle;
use footer_cache::FooterCache;
use segment_reader::{SegmentError, SegmentReader, object_of};

/// Size of the disk cache's pieces.
const PIECE_BYTES: u64 = 4 << 20;
/// Number of pieces that are fetched before a consumer needs them.
const PIECES_AHEAD: usize = 2;
/// Limit for the records of one partition in a reply.
const RECORDS_BYTES_MAX: usize = 4 << 20;
/// If a fetch names many partitions, it reads only some of them, so that each returns at least this much.
const RECORDS_BYTES_MIN: usize = 256 << 10;
/// How often a fetch checks whether a new leader has read the newest manifest.
const MANIFEST_POLL: Duration = Duration::from_millis(20);
/// Consumers repeat failed fetches all the time. Only one failure in this interval is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A read of one partition at an offset below its local log start offset.
#[derive(Clone)]
pub(crate) struct RemoteRead {
    pub(crate) partition: Arc<Partition>,
    pub(crate) offset: Offset,
    pub(crate) max_bytes: usize,
    pub(crate) read_committed: bool,
}

/// What the reads of one fetch have returned.
#[derive(Default)]
pub(crate) struct RemoteOutcomes(HashMap<TopicIdPartition, RemoteOutcome>);

impl RemoteOutcomes {
    pub(crate) fn get(&self, partition: &Partition) -> Option<&RemoteOutcome> {
        self.0.get(&partition.key())
    }

    /// Size of all records.
    pub(crate) fn len(&self) -> usize {
        let found = self.0.values().flatten().flatten();
        found.map(|remote| remote.records.len()).sum()
    }
}

/// Reads from the object store for all consumers of this broker. Cheap to clone.
#[derive(Clone)]
pub struct RemoteReads {
    /// `None` = the broker has no object store, so no topic is tiered.
    shared: Option<Arc<SharedReads>>,
}

struct SharedReads {
    cache: DiskCache,
    cluster_id: Arc<str>,
    footers: FooterCache,
    throttle: Throttle,
    partitions: Arc<Partitions>,
    context: Arc<BrokerContext>,
    images: Images,
    /// When the next failure may be logged.
    silent_until: Mutex<Mono>,
    /// The index of the last purge of the trash that the cache has applied.
    purged: tokio::sync::Mutex<u64>,
}

impl RemoteReads {
    /// Empties the `folder` of the disk cache.
    pub fn open(
        partitions: Arc<Partitions>,
        context: Arc<BrokerContext>,
        images: Images,
        folder: PathBuf,
    ) -> Self {
        let shared = context.remote_storage().cloned().map(|storage| {
            let config = partitions.config();
            let cache = CacheConfig {
                folder,
                bytes_max: u64::try_from(config.settings.int("strom.remote.cache.bytes")).unwrap_or(0),
                disk_free_bytes_min: config.disk_reserve_bytes.saturating_mul(2),
                fetches_max: config.settings.size("remote.log.reader.threads"),
            };
            SharedReads {
                cache: DiskCache::open(storage.store.clone(), cache),
                cluster_id: storage.cluster_id.clone(),
                footers: FooterCache::default(),
                throttle: Throttle::default(),
                partitions,
                context,
                images,
                silent_until: Mutex::default(),
                purged: tokio::sync::Mutex::default(),
            }
        });
        RemoteReads {
            shared: shared.map(Arc::new),
        }
    }

    /// Removes newly purged topics from the disk cache. Returns the ids of the purges for which that has failed.
    pub async fn apply_purges(&self, image: &Image) -> Vec<u64> {
        let Some(shared) = &self.shared else {
            return Vec::new();
        };
        let mut purged = shared.purged.lock().await;
        let (mut ids, mut folders, mut last) = (Vec::new(), Vec::new(), *purged);
        for purge in image.trash_purges().filter(|purge| purge.index > *purged) {
            let topic = topic_id(&purge.topic_id)
                .ok()
                .filter(|_| !purge.topic_id.is_empty());
            folders.push(topic.map_or_else(String::new, |id| topic_folder(&shared.cluster_id, id)));
            ids.push(purge.id);
            last = last.max(purge.index);
        }
        if !ids.is_empty() && shared.cache.purge(&folders).await {
            *purged = last;
            ids.clear();
        }
        ids
    }

    /// For the consumers of one stream. They share the limits of one reader.
    pub(crate) fn of_stream(&self) -> StreamRemoteReads {
        let reader = self.shared.clone().map(|shared| {
            let cache = shared.cache.reader();
            Arc::new(StreamReader { shared, cache })
        });
        StreamRemoteReads { reader }
    }
}

/// The reads of one stream. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StreamRemoteReads {
    reader: Option<Arc<StreamReader>>,
}

struct StreamReader {
    shared: Arc<SharedReads>,
    cache: CacheReader,
}

/// A fetch whose records are in the disk cache, as far as they have arrived in time.
#[derive(Default)]
pub(crate) struct CachedFetch {
    reader: Option<Arc<StreamReader>>,
    cached: Vec<RemoteRead>,
    outcomes: RemoteOutcomes,
}

impl StreamRemoteReads {
    /// Waits until the disk cache has the records, at most `remote.fetch.max.wait.ms`.
    pub(crate) async fn prefetch(&self, reads: Vec<RemoteRead>) -> CachedFetch {
        let Some(reader) = self.reader.clone().filter(|_| !reads.is_empty()) else {
            return CachedFetch::default();
        };
        let deadline = Instant::now() + reader.shared.settings().fetch_wait_max;
        let prefetch = async |read: &RemoteRead| {
            read.partition
                .count(|traffic| traffic.remote_fetch_requests.add(1));
            timeout_at(deadline, reader.prefetch(read)).await
        };
        let prefetched = join_all(reads.iter().map(prefetch)).await;
        let (mut cached, mut outcomes) = (Vec::new(), RemoteOutcomes::default());
        for (read, prefetched) in reads.into_iter().zip(prefetched) {
            let key = read.partition.key();
            match prefetched {
                Ok(Ok(())) => cached.push(read),
                Ok(Err(code)) => drop(outcomes.0.insert(key, Err(code))),
                Err(_) => drop(outcomes.0.insert(key, Ok(None))),
            }
        }
        CachedFetch {
            reader: Some(reader),
            cached,
            outcomes,
        }
    }
}

impl CachedFetch {
    /// Whether [`read`](Self::read) may wait for the object store.
    pub(crate) fn may_wait(&self) -> bool {
        !self.cached.is_empty()
    }

    /// Reads at most `bytes_max` bytes, or one batch. Reserve memory for them first.
    pub(crate) async fn read(self, bytes_max: usize) -> RemoteOutcomes {
        let mut outcomes = self.outcomes;
        let Some(reader) = self.reader else {
            return outcomes;
        };
        let share = (bytes_max / self.cached.len().max(1)).max(RECORDS_BYTES_MIN);
        let mut left = bytes_max;
        let reads = self.cached.into_iter().enumerate().filter_map(|(index, read)| {
            let bytes = read.max_bytes.min(share).min(left).min(RECORDS_BYTES_MAX);
            left -= bytes;
            (bytes > 0 || index == 0).then_some((read, bytes, index == 0))
        });
        let wait_max = reader.shared.settings().fetch_wait_max;
        let read = async |(read, bytes, min_one): (RemoteRead, usize, bool)| {
            // Usually this does not wait for the object store. The cache may have dropped a piece meanwhile.
            let outcome = timeout(wait_max, reader.read(&read, bytes, min_one)).await;
            (read.partition.key(), outcome.unwrap_or(Ok(None)))
        };
        outcomes.0.extend(join_all(reads.map(read)).await);
        outcomes
    }
}

impl StreamReader {
    async fn prefetch(&self, read: &RemoteRead) -> Result<(), ErrorCode> {
        self.shared.await_quota().await;
        let Some(segment) = find_when_known(&read.partition, read.offset).await? else {
            return Ok(());
        };
        let fetched = async {
            let segment = self.open(&read.partition, segment).await?;
            let bytes = read.max_bytes.min(RECORDS_BYTES_MAX);
            segment.prefetch(read.offset, bytes).await
        };
        match fetched.await {
            Err(error) if !error.is_missing() => Err(self.shared.failed(&read.partition, &error)),
            // After a missing object, the next step looks for the records again.
            _ => Ok(()),
        }
    }

    /// Reads whole batches. Without records, the next batch is larger than `bytes_max`, or in the local log.
    async fn read(&self, read: &RemoteRead, bytes_max: usize, min_one: bool) -> RemoteOutcome {
        let partition = &read.partition;
        let mut remote = RemoteRecords {
            leader_epoch: partition.leader().1,
            first_offset: read.offset,
            next_offset: read.offset,
            records: Bytes::new(),
            aborted: Vec::new(),
        };
        let mut missing = None;
        while let Some(segment) = find(partition, remote.next_offset)? {
            let found = async {
                let reader = self.open(partition, segment).await?;
                let found = reader.records(remote.next_offset, bytes_max, min_one).await?;
                if let Some(found) = &found {
                    self.read_ahead(partition, segment, found.end_position);
                    if read.read_committed {
                        remote.aborted = reader.aborted(&(read.offset..found.next_offset));
                    }
                }
                Ok::<_, SegmentError>(found)
            };
            match found.await {
                Ok(Some(found)) => {
                    self.shared.count(partition, found.records.len());
                    remote.next_offset = found.next_offset;
                    remote.records = found.records;
                    break;
                }
                Ok(None) => remote.next_offset = segment.end_offset,
                // The segment may have left the manifest meanwhile.
                Err(error) if error.is_missing() && missing != Some(segment.id) => missing = Some(segment.id),
                Err(error) => return Err(self.shared.failed(partition, &error)),
            }
        }
        Ok(Some(remote))
    }

    async fn open(
        &self,
        partition: &Partition,
        segment: RemoteSegment,
    ) -> Result<SegmentReader<'_>, SegmentError> {
        let folder = self.shared.folder(partition);
        SegmentReader::open(&self.cache, &self.shared.footers, &folder, segment).await
    }

    /// Begins to fetch the pieces after `position`, which a consumer usually reads next.
    fn read_ahead(&self, partition: &Partition, mut segment: RemoteSegment, mut position: u64) {
        let folder = self.shared.folder(partition);
        for _ in 0..PIECES_AHEAD {
            position = position.next_multiple_of(PIECE_BYTES);
            if position >= segment.object_len {
                let Ok(Some(next)) = find(partition, segment.end_offset) else {
                    return;
                };
                (segment, position) = (next, 0);
            }
            self.cache.read_ahead(&object_of(&folder, &segment), position);
            position += 1;
        }
    }
}

impl SharedReads {
    fn settings(&self) -> TieredStorageConfig {
        self.partitions
            .with_layers(&(self.images)(), TieredStorageConfig::resolve)
    }

    fn folder(&self, partition: &Partition) -> PartitionFolder {
        PartitionFolder::new(&self.cluster_id, partition.key())
    }

    /// Waits until `remote.log.manager.fetch.max.bytes.per.second` allows further reads.
    async fn await_quota(&self) {
        let now = self.context.clock().mono();
        let next = self.take_quota(now, 0);
        if next > now {
            sleep(next.since(now)).await;
        }
    }

    fn take_quota(&self, now: Mono, bytes: u64) -> Mono {
        let bytes_per_second = self.settings().read_bytes_per_second as f64;
        self.throttle.take(now, bytes, bytes_per_second)
    }

    fn count(&self, partition: &Partition, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        partition.count(|traffic| traffic.remote_fetch_bytes.add(bytes));
        self.take_quota(self.context.clock().mono(), bytes);
    }

    /// Counts a failed read. Clients repeat it after this error.
    fn failed(&self, partition: &Partition, error: &SegmentError) -> ErrorCode {
        partition.count(|traffic| traffic.remote_fetch_errors.add(1));
        let now = self.context.clock().mono();
        let mut silent_until = self.silent_until.lock();
        if now >= *silent_until {
            *silent_until = now + LOG_INTERVAL;
            warn!(topic = %partition.topic(), partition = partition.key().partition, %error, "cannot read records from the object store");
        }
        ErrorCode::KafkaStorageError
    }
}

/// The segment with the record at `offset`, or after it. `None` = the local log has that record.
fn find(partition: &Partition, offset: Offset) -> Result<Option<RemoteSegment>, ErrorCode> {
    if offset >= partition.log().log_start_offset() {
        return Ok(None);
    }
    let found = partition.remote().query(|remote| remote.find(offset))?;
    Ok(found.flatten())
}

/// The same, but waits until a new leader has read the newest manifest.
async fn find_when_known(partition: &Partition, offset: Offset) -> Result<Option<RemoteSegment>, ErrorCode> {
    loop {
        match find(partition, offset) {
            Err(ErrorCode::KafkaStorageError) if partition.led_epoch().is_some() => {
                sleep(MANIFEST_POLL).await;
            }
            found => return found,
        }
    }
}
