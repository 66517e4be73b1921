//! Fetch: reads one partition for a consumer.

use std::sync::Arc;

use strom_replication::{FetchBounds, LogUnreadable, PrefixCheck};
use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::log_view::ConsumerLogView;
use super::remote_records::{RemoteOutcome, RemoteRecords};
use super::{FetchedPartition, Partition, PartitionRead, Wake};

/// Where a read may take records from.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    Memory,
    /// The log's files. For an offset below the local log start offset, what the object store has returned.
    Files(Option<&'a RemoteOutcome>),
    /// The same, but the result may end with a range of a file.
    FileRanges(Option<&'a RemoteOutcome>),
}

/// The conditions under which a reader may read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reader {
    /// `None` = the reader does not send it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Followers may serve the read, too (KIP-392).
    pub any_replica: bool,
    pub read_committed: bool,
}

/// When to wake a long poll.
#[derive(Clone, Copy)]
pub struct WakeAt<'a> {
    /// Wake it as soon as a record at this offset is readable.
    pub offset: Offset,
    /// Wake it also if this offset is already readable and more records become so.
    pub always: bool,
    pub wake: &'a Arc<dyn Wake>,
}

/// The offsets that a reader may see now.
#[derive(Clone, Copy, Debug)]
pub struct ReadBounds {
    pub fetch: FetchBounds,
    /// End of the readable records: the high watermark or the last stable offset.
    pub end: Offset,
}

impl Partition {
    /// The bounds for a coordinator that reads from the leader. See [`admit_fetch`](Self::admit_fetch).
    pub fn admit_read(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        wake: Option<WakeAt<'_>>,
    ) -> Result<FetchBounds, ErrorCode> {
        let reader = Reader {
            leader_epoch,
            ..Reader::default()
        };
        self.admit_fetch(reader, wake).map(|bounds| bounds.fetch)
    }

    /// Returns the bounds of a read and registers its wake-up. Both happen under one lock, so that no advance is
    /// missed.
    pub fn admit_fetch(&self, reader: Reader, wake: Option<WakeAt<'_>>) -> Result<ReadBounds, ErrorCode> {
        let mut inner = self.inner.lock();
        let at = &self.context.now_with_lease();
        let fetch = match reader.any_replica {
            true => inner.replica.admit_follower_read(at, reader.leader_epoch)?,
            false => inner.replica.admit_fetch(at, reader.leader_epoch)?,
        };
        let (end, waiters) = match reader.read_committed {
            true => (
                self.log.known_last_stable_offset(fetch.high_watermark),
                &mut inner.committed_fetches,
            ),
            false => (fetch.high_watermark, &mut inner.fetches),
        };
        match wake {
            Some(at) if at.always || at.offset >= end => {
                waiters.push(at.offset.max(end), at.wake.clone());
            }
            _ => {}
        }
        Ok(ReadBounds { fetch, end })
    }

    /// Whether a read at `offset` needs the object store. True also while a leader does not know yet what that has.
    pub(crate) fn needs_object_store(&self, offset: Offset) -> bool {
        self.log
            .is_only_remote(offset)
            .unwrap_or_else(|_| self.led_epoch().is_some())
    }

    /// Reads within the `bounds` that [`Partition::admit_fetch`] returned. `None` means that the records are not in
    /// memory.
    pub fn read(
        &self,
        bounds: FetchBounds,
        read: &PartitionRead,
        source: Source<'_>,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        if matches!(source, Source::Memory) && !self.log.local().is_loaded() {
            return Ok(None);
        }
        let last_stable_offset = self.log.last_stable_offset(bounds.high_watermark)?;
        let log_start = self.remote().log_start(bounds.log_start);
        let mut part = FetchedPartition {
            high_watermark: bounds.high_watermark,
            last_stable_offset,
            log_start: log_start.unwrap_or(-1),
            ..FetchedPartition::default()
        };
        if let Some(epoch) = read.last_fetched_epoch {
            match self.check_position(epoch, read.offset)? {
                PrefixCheck::Shared => {}
                PrefixCheck::Diverges(end) => {
                    part.diverging = Some(end);
                    return Ok(Some(part));
                }
                PrefixCheck::Unknown => return Err(ErrorCode::OffsetOutOfRange),
            }
        }
        let is_local = read.offset >= bounds.log_start;
        let is_deleted = !is_local && log_start.is_ok_and(|start| read.offset < start);
        if is_deleted || read.offset > bounds.log_end {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let end = if read.read_committed {
            last_stable_offset
        } else {
            bounds.high_watermark
        };
        let fetched = match source {
            _ if is_local => self.log.read_local(read, end, source, part),
            // A new leader may still be reading the newest manifest.
            Source::Memory => Ok(None),
            Source::Files(remote) | Source::FileRanges(remote) => {
                log_start?;
                let remote = self.remote_records(remote, read.offset)?;
                self.log.read_remote(remote, bounds, read, end, part)
            }
        };
        fetched.inspect_err(|_| self.stop_if_damaged())
    }

    /// The records from `offset` on that the object store has returned in this leadership.
    fn remote_records(
        &self,
        outcome: Option<&RemoteOutcome>,
        offset: Offset,
    ) -> Result<Option<RemoteRecords>, ErrorCode> {
        match outcome {
            Some(Err(code)) => Err(*code),
            Some(Ok(Some(remote))) if remote.leader_epoch != self.leader().1 => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(Ok(Some(remote))) => Ok(remote.starting_at(offset)),
            Some(Ok(None)) | None => Ok(None),
        }
    }

    /// Takes the replica out of service if its log is too damaged to be opened.
    pub fn stop_if_damaged(&self) {
        if let Some(error) = self.log.local().quarantined() {
            let event = self.log_failed("read", &error);
            self.step(event);
        }
    }

    /// Requests a check of the segment with this offset, and a repair if it is damaged.
    pub(crate) fn suspect_damage(&self, offset: Offset) {
        self.context.damaged_logs().suspect(self.key, offset);
    }

    fn check_position(&self, epoch: LeaderEpoch, offset: Offset) -> Result<PrefixCheck, ErrorCode> {
        // While the object store's history is unknown, the local log decides. That is correct for its own offsets, and
        // the others are refused anyway.
        let remote = self.log.remote_epoch_end(epoch).unwrap_or_default();
        let inner = self.inner.lock();
        let log = self.log.local();
        let view = ConsumerLogView {
            local: inner.view(&log),
            remote,
        };
        let checked = inner.replica.check_consumer_position(&view, epoch, offset);
        drop(inner);
        checked.map_err(|LogUnreadable| {
            self.stop_if_damaged();
            ErrorCode::KafkaStorageError
        })
    }
}
