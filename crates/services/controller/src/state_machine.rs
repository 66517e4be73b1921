//! The state machine of the metadata quorum, and the metadata that it publishes to the rest of the process.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use strom_history::EventHistory;
use strom_locks::Mutex;
use strom_metadata::{Image, cluster_events};
use strom_proto::v1::{self, metadata_record::Record, metadata_update::Update};
use strom_raft_node::{ApplyError, RestoreError, StateMachine};
use strom_types::{MetadataOffset, WallMs};
use tokio::sync::watch;

#[derive(Clone, Copy, Debug)]
pub struct LogLimits {
    /// Recent entries kept for watchers. A watcher that is further behind gets a snapshot.
    pub recent_entries_max: usize,
    pub recent_bytes_max: usize,
    /// Bytes of encoded records in one chunk of a snapshot.
    pub chunk_bytes: usize,
}

impl Default for LogLimits {
    fn default() -> Self {
        LogLimits {
            recent_entries_max: 4096,
            recent_bytes_max: 16 * 1024 * 1024,
            chunk_bytes: 512 * 1024,
        }
    }
}

/// The newest image and the recent entries. Cheap to clone.
#[derive(Clone)]
pub struct MetadataLog {
    shared: Arc<Shared>,
}

struct Shared {
    limits: LogLimits,
    published: Mutex<PublishedMetadata>,
    /// Every controller derives the same events, with the times of their entries.
    events: Mutex<EventHistory>,
    index: watch::Sender<MetadataOffset>,
}

struct PublishedMetadata {
    image: Image,
    /// `recent` contains all entries above this index.
    floor: MetadataOffset,
    recent: VecDeque<RecentEntry>,
    recent_bytes: usize,
}

struct RecentEntry {
    index: MetadataOffset,
    /// Encoded. Decoded records take many times the bytes that the limit counts.
    batch: Arc<[u8]>,
}

/// The updates after an index.
pub enum UpdatesSince {
    Nothing,
    /// Encoded batches.
    Entries(Vec<(MetadataOffset, Arc<[u8]>)>),
    /// The entries are no longer kept. The watcher starts again from this image.
    Snapshot(Box<Image>),
}

/// Messages to a watcher, each with the index that the watcher has reached after it.
pub type Updates<'a> = Box<dyn Iterator<Item = (MetadataOffset, Update)> + Send + 'a>;

impl MetadataLog {
    pub fn image(&self) -> Image {
        self.shared.published.lock().image.clone()
    }

    /// What the entries of the last day have changed, and the reported events that they have stored.
    pub(crate) fn events(&self, now: WallMs) -> Vec<v1::ClusterEvent> {
        self.shared.events.lock().report(now)
    }

    /// Notifies about each applied entry.
    pub fn changes(&self) -> watch::Receiver<MetadataOffset> {
        self.shared.index.subscribe()
    }

    /// Returns at most `max` entries after `position`. Position 0 always gets a snapshot.
    pub fn updates_since(&self, position: MetadataOffset, max: usize) -> UpdatesSince {
        let published = self.shared.published.lock();
        if position >= published.image.index {
            return UpdatesSince::Nothing;
        }
        if position.get() == 0 || position < published.floor {
            return UpdatesSince::Snapshot(Box::new(published.image.clone()));
        }
        let from = published.recent.partition_point(|entry| entry.index <= position);
        let entries = published.recent.iter().skip(from).take(max);
        UpdatesSince::Entries(
            entries
                .map(|entry| (entry.index, Arc::clone(&entry.batch)))
                .collect(),
        )
    }

    /// Converts updates to messages, lazily.
    pub fn messages<'a>(&self, updates: &'a UpdatesSince) -> Updates<'a> {
        match updates {
            UpdatesSince::Nothing => Box::new(std::iter::empty()),
            UpdatesSince::Entries(entries) => Box::new(entries.iter().map_while(|(index, batch)| {
                let delta = v1::MetadataDelta {
                    index: index.get(),
                    // It has been decoded before, when it was applied.
                    batch: Some(v1::MetadataBatch::decode(&**batch).ok()?),
                };
                Some((*index, Update::Delta(delta)))
            })),
            UpdatesSince::Snapshot(image) => {
                let mut chunks = chunks(image, self.shared.limits.chunk_bytes).peekable();
                let mut last = false;
                Box::new(std::iter::from_fn(move || {
                    if last {
                        return None;
                    }
                    let chunk = chunks.next();
                    last = chunks.peek().is_none();
                    let index = image.index.get();
                    let part = v1::MetadataSnapshot { index, chunk, last };
                    Some((image.index, Update::Snapshot(part)))
                }))
            }
        }
    }

    fn publish(&self, image: Image, batch: Arc<[u8]>) {
        let index = image.index;
        let mut published = self.shared.published.lock();
        published.image = image;
        published.recent_bytes += batch.len();
        published.recent.push_back(RecentEntry { index, batch });
        let limits = &self.shared.limits;
        while published.recent.len() > limits.recent_entries_max
            || published.recent_bytes > limits.recent_bytes_max
        {
            let Some(oldest) = published.recent.pop_front() else {
                break;
            };
            published.recent_bytes = published.recent_bytes.saturating_sub(oldest.batch.len());
            published.floor = oldest.index;
        }
        drop(published);
        self.shared.index.send_replace(index);
    }

    fn reset(&self, image: Image) {
        let index = image.index;
        *self.shared.published.lock() = PublishedMetadata::at(image);
        self.shared.index.send_replace(index);
    }
}

impl PublishedMetadata {
    fn at(image: Image) -> Self {
        PublishedMetadata {
            floor: image.index,
            image,
            recent: VecDeque::new(),
            recent_bytes: 0,
        }
    }
}

/// The metadata image on the raft thread.
pub struct MetadataStateMachine {
    image: Image,
    log: MetadataLog,
    /// The index of the last entry that has lowered the feature level, or 0.
    downgraded_at: u64,
    /// The time of the last entry.
    time: WallMs,
}

impl MetadataStateMachine {
    pub fn new(limits: LogLimits) -> (Self, MetadataLog) {
        let log = MetadataLog {
            shared: Arc::new(Shared {
                limits,
                published: Mutex::new(PublishedMetadata::at(Image::empty())),
                events: Mutex::default(),
                index: watch::channel(MetadataOffset(0)).0,
            }),
        };
        let machine = MetadataStateMachine {
            image: Image::empty(),
            log: log.clone(),
            downgraded_at: 0,
            time: WallMs(0),
        };
        (machine, log)
    }

    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The metadata that the rest of the process can read.
    pub fn log(&self) -> &MetadataLog {
        &self.log
    }
}

impl StateMachine for MetadataStateMachine {
    /// Applies a committed batch. The leader applied it to a copy of the image before the proposal, so an error means
    /// damage or a record of a newer version.
    fn apply(&mut self, index: u64, data: &[u8]) -> Result<(), ApplyError> {
        let batch = v1::MetadataBatch::decode(data).map_err(|error| ApplyError(error.to_string()))?;
        let old = self.image.clone();
        let delta = self
            .image
            .apply(MetadataOffset(index), &batch)
            .map_err(|error| ApplyError(error.to_string()))?;
        if self.image.feature_level() < old.feature_level() {
            self.downgraded_at = index;
        }
        self.time = WallMs(batch.timestamp_ms);
        for event in cluster_events(&old, &self.image, &batch, &delta) {
            self.log.shared.events.lock().record(self.time, event);
        }
        for record in &batch.records {
            if let Some(Record::ReportedEvents(reported)) = &record.record {
                for event in &reported.events {
                    self.log.shared.events.lock().merge(self.time, event.clone());
                }
            }
        }
        self.log.publish(self.image.clone(), data.into());
        Ok(())
    }

    fn snapshot(&self) -> Vec<Bytes> {
        let mut chunks = encode_snapshot(&self.image, self.log.shared.limits);
        let events = self.log.shared.events.lock().snapshot(self.time);
        if !events.is_empty() {
            let records = Vec::new();
            chunks.push(v1::SnapshotChunk { records, events }.encode_to_vec().into());
        }
        chunks
    }

    /// An older release stops at an entry with a feature level that it does not support, even if a later entry lowers
    /// the level again.
    fn snapshot_needed_at(&self) -> u64 {
        self.downgraded_at
    }

    fn restore(&mut self, index: u64, data: Vec<Bytes>) -> Result<(), RestoreError> {
        let (mut records, mut events) = (Vec::new(), Vec::new());
        for bytes in data {
            let chunk = v1::SnapshotChunk::decode(bytes).map_err(|error| RestoreError(error.to_string()))?;
            records.extend(chunk.records);
            events.extend(chunk.events);
        }
        self.image = Image::from_records(MetadataOffset(index), records)
            .map_err(|error| RestoreError(error.to_string()))?;
        *self.log.shared.events.lock() = EventHistory::from_iter(events);
        self.log.reset(self.image.clone());
        Ok(())
    }
}

pub(crate) fn encode_snapshot(image: &Image, limits: LogLimits) -> Vec<Bytes> {
    let chunks = chunks(image, limits.chunk_bytes);
    chunks.map(|chunk| Bytes::from(chunk.encode_to_vec())).collect()
}

/// Encodes the image in chunks of limited size, lazily.
fn chunks(image: &Image, bytes_max: usize) -> impl Iterator<Item = v1::SnapshotChunk> + '_ {
    let mut records = image.to_records().peekable();
    std::iter::from_fn(move || {
        records.peek()?;
        let mut chunk = v1::SnapshotChunk::default();
        let mut bytes = 0;
        while bytes < bytes_max {
            let Some(record) = records.next() else { break };
            bytes += record.encoded_len();
            chunk.records.push(record);
        }
        Some(chunk)
    })
}
