//! The trash and the live log of the partition that a restore reads, and the pins that keep their records.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use strom_broker_core::broker::Broker;
use strom_broker_core::partition::Partition;
use strom_locks::Mutex;
use strom_log::{LogError, ReadError, TrashPin};
use strom_trash::copies::{DirectoryEntry, LiveLog, PartitionTrash, RecordLocation};
use strom_types::{Offset, TopicIdPartition};

use super::sources::RestoreError;
use super::trash_reader::RecordSource;

const READ_BYTES: usize = 4 << 20;

/// The part of a replica's log that a restore from the trash may read. May read the log's files.
pub fn live_log(partition: &Partition) -> Result<LiveLog, LogError> {
    let log = partition.log();
    let high_watermark = partition.high_watermark();
    let (epochs, extent) = (log.epoch_entries()?, log.extent());
    Ok(LiveLog {
        offsets: extent.start..high_watermark.min(extent.end).max(extent.start),
        epochs,
        bytes: extent.size_bytes,
    })
}

pub(super) struct SourceDisks {
    pub(super) broker: Broker,
    pub(super) key: TopicIdPartition,
    pub(super) reads_live_log: bool,
}

impl RecordSource for SourceDisks {
    fn snapshot(&self) -> PartitionTrash {
        // The log comes first, so that records on their way to the trash are seen twice rather than not at all.
        let partition = self
            .broker
            .partitions()
            .get(self.key)
            .filter(|_| self.reads_live_log);
        let mut trash = PartitionTrash {
            live: partition.and_then(|partition| live_log(&partition).ok()),
            ..Default::default()
        };
        for (dir, log_dir) in self.broker.dirs().all().iter().enumerate() {
            let own = log_dir.trash().entries_of(self.key).into_iter();
            trash
                .entries
                .extend(own.map(|(entry, remaining_ms)| DirectoryEntry {
                    dir,
                    entry,
                    remaining_ms,
                }));
        }
        trash
    }

    fn check_complete(&self, trash: &PartitionTrash) -> Result<(), RestoreError> {
        let dirs = self.broker.dirs();
        let problem = if !dirs.missing().is_empty() || dirs.online().count() < dirs.all().len() {
            "a log directory that may have the records is offline"
        } else if self.reads_live_log && trash.live.is_none() && dirs.online().any(|dir| dir.holds(self.key))
        {
            "this broker's replica of the original topic is out of service"
        } else {
            return Ok(());
        };
        Err(RestoreError::Waiting(problem.to_owned()))
    }

    fn read(&self, location: RecordLocation, offsets: Range<Offset>) -> Result<Bytes, LogError> {
        let gone = || LogError::Deleted(self.key);
        if let RecordLocation::Entry { dir, id } = location {
            return self
                .broker
                .dirs()
                .all()
                .get(dir)
                .ok_or_else(gone)?
                .read_trash(id, offsets);
        }
        let partition = self.broker.partitions().get(self.key).ok_or_else(gone)?;
        let bytes = if offsets.end - offsets.start > 1 {
            READ_BYTES
        } else {
            1
        };
        // A batch may reach across the end of `offsets`.
        match partition
            .log()
            .read(offsets.start, bytes, partition.high_watermark(), true)
        {
            Ok(chunk) => Ok(chunk.records),
            Err(ReadError::Log(error)) => Err(error),
            Err(ReadError::OffsetOutOfRange {
                offset,
                log_start,
                log_end,
            }) => Err(LogError::OutOfRange {
                partition: self.key,
                offset,
                log_start,
                log_end,
            }),
        }
    }
}

/// By restored partition, with a pin for each log directory. They outlast failed attempts.
#[derive(Default)]
pub(super) struct SourcePins(Mutex<BTreeMap<TopicIdPartition, Vec<TrashPin>>>);

impl SourcePins {
    /// Pins the sources of all partitions that wait for their records, until the broker stops.
    pub(super) async fn follow_metadata(&self, broker: &Broker) {
        let mut applied = broker.applied().subscribe();
        loop {
            // Older metadata may lack a restore.
            let is_current = broker.epoch().is_registered_by(*applied.borrow());
            self.update(broker);
            if is_current {
                for dir in broker.dirs().all() {
                    dir.trash().confirm_pins();
                }
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    fn update(&self, broker: &Broker) {
        let restoring = broker.partitions().restoring();
        let image = broker.metadata().image();
        let mut pins = self.0.lock();
        pins.retain(|key, _| restoring.binary_search(key).is_ok());
        for key in restoring {
            if let Some(restore) = image.topic_restore(key.topic_id)
                && let Some(source) = restore
                    .trash
                    .as_ref()
                    .and_then(|trash| trash.sources.get(&key.partition))
                && source.broker_id == broker.id().get()
            {
                let original = TopicIdPartition::new(restore.topic, key.partition);
                let new = broker
                    .dirs()
                    .all()
                    .iter()
                    .map(|dir| dir.trash().pin(original, source.start_offset));
                pins.entry(key).or_insert_with(|| new.collect());
            }
        }
    }

    /// The restore of the partition no longer needs the records below `offset`.
    pub(super) fn advance(&self, key: TopicIdPartition, offset: Offset) {
        for pin in self.0.lock().get(&key).into_iter().flatten() {
            pin.advance(offset);
        }
    }
}
