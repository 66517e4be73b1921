//! Fetch: reads one partition for a consumer.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};
use strom_log::{Log, LogError, ReadError};
use strom_replication::{EpochEnd, FetchBounds, LogUnreadable, PrefixCheck, RoleKind};
use strom_types::{ErrorCode, LeaderEpoch, Offset};
use tracing::error;

use super::log_view::ConsumerLogView;
use super::remote_records::{RemoteOutcome, RemoteRecords};
use super::{Partition, Wake};

/// One partition of a fetch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionRead {
    pub offset: Offset,
    /// `None` = the consumer does not send it.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub read_committed: bool,
    pub max_bytes: usize,
    /// The whole first batch is returned, however large (KIP-74).
    pub min_one: bool,
}

/// Where a read may take records from.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Memory,
    /// The log's files. For an offset below the local log start offset, what the object store has returned.
    Files(Option<&'a RemoteOutcome>),
}

/// The conditions under which a reader may read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reader {
    /// `None` = the reader does not send it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Followers may serve the read, too (KIP-392).
    pub any_replica: bool,
    pub read_committed: bool,
}

/// When to wake a long poll.
#[derive(Clone, Copy)]
pub(crate) struct WakeAt<'a> {
    /// Wake it as soon as a record at this offset is readable.
    pub offset: Offset,
    /// Wake it also if this offset is already readable and more records become so.
    pub always: bool,
    pub wake: &'a Arc<dyn Wake>,
}

/// The offsets that a reader may see now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadBounds {
    pub fetch: FetchBounds,
    /// End of the readable records: the high watermark or the last stable offset.
    pub end: Offset,
}

/// Producer id and first offset of each transaction.
type AbortedTransactions = Vec<(i64, Offset)>;

/// The result of a read. `pieces` together are whole batches, the first of which contains the
/// requested offset. A batch's header may be a separate piece.
#[derive(Clone, Debug, Default)]
pub(crate) struct FetchedPartition {
    pub pieces: SmallVec<[Bytes; 1]>,
    pub len: usize,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// Includes records that only the object store has. -1 = it is not known yet where they begin.
    pub log_start: Offset,
    pub aborted: AbortedTransactions,
    /// There are records, but the object store has not returned them in time. The next fetch will find them.
    pub is_late: bool,
    /// Where the consumer's log diverges from this one. Then there are no records.
    pub diverging: Option<EpochEnd>,
}

/// Records in one or more buffers.
struct RecordsRead {
    pieces: SmallVec<[Bytes; 1]>,
    len: usize,
    next_offset: Offset,
}

impl Partition {
    /// The bounds for a coordinator that reads from the leader. See [`admit_fetch`](Self::admit_fetch).
    pub(crate) fn admit_read(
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
    pub(crate) fn admit_fetch(
        &self,
        reader: Reader,
        wake: Option<WakeAt<'_>>,
    ) -> Result<ReadBounds, ErrorCode> {
        let mut inner = self.inner.lock();
        let at = self.context.now_with_lease();
        let fetch = match reader.any_replica {
            true => inner.replica.admit_follower_read(at, reader.leader_epoch)?,
            false => inner.replica.admit_fetch(at, reader.leader_epoch)?,
        };
        let (end, waiters) = match reader.read_committed {
            true => (
                self.known_last_stable_offset(fetch.high_watermark),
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

    /// The log start offset that clients see: that of the object store, if the topic is tiered. Fails while it is
    /// unknown.
    pub(crate) fn log_start_offset(&self) -> Result<Offset, ErrorCode> {
        self.remote().log_start(self.log.load().log_start_offset())
    }

    /// Whether the object store has the record at `offset`, and this replica no longer does.
    pub(crate) fn is_only_remote(&self, offset: Offset) -> Result<bool, ErrorCode> {
        let local_start = self.log.load().log_start_offset();
        Ok(offset < local_start && offset >= self.remote().log_start(local_start)?)
    }

    /// Whether a read at `offset` needs the object store. True also while a leader does not know yet what that has.
    pub(crate) fn needs_object_store(&self, offset: Offset) -> bool {
        self.is_only_remote(offset)
            .unwrap_or_else(|_| self.led_epoch().is_some())
    }

    /// Reads within the `bounds` that [`Partition::admit_fetch`] returned. `None` means that the records are not in
    /// memory.
    pub(crate) fn read(
        &self,
        bounds: FetchBounds,
        read: &PartitionRead,
        source: Source<'_>,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        if matches!(source, Source::Memory) && !self.log.load().is_loaded() {
            return Ok(None);
        }
        let last_stable_offset = self.last_stable_offset(bounds.high_watermark)?;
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
        match source {
            Source::Memory if is_local => self.read_local(read, end, true, part),
            // A new leader may still be reading the newest manifest.
            Source::Memory => Ok(None),
            Source::Files(_) if is_local => self.read_local(read, end, false, part),
            Source::Files(remote) => {
                log_start?;
                let remote = self.remote_records(remote, read.offset)?;
                self.read_remote(remote, bounds, read, end, part)
            }
        }
    }

    /// Reads records that this replica has.
    fn read_local(
        &self,
        read: &PartitionRead,
        end: Offset,
        from_memory: bool,
        mut part: FetchedPartition,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        if read.offset >= end {
            return Ok(Some(part));
        }
        let found = if read.read_committed {
            self.read_with_aborted(read, end, from_memory)
        } else {
            let records = self.read_records(&self.log.load(), read, end, from_memory);
            records.map(|records| records.map(|records| (records, Vec::new())))
        };
        let found = match found {
            // Retention has moved the local log start offset meanwhile.
            Err(ErrorCode::OffsetOutOfRange) if self.is_only_remote(read.offset)? => {
                part.is_late = true;
                return Ok((!from_memory).then_some(part));
            }
            found => found?,
        };
        let Some((records, aborted)) = found else {
            return Ok(None);
        };
        (part.pieces, part.len) = (records.pieces, records.len);
        part.aborted = aborted;
        Ok(Some(part))
    }

    /// Returns what was read from the object store.
    fn read_remote(
        &self,
        remote: Option<RemoteRecords>,
        bounds: FetchBounds,
        read: &PartitionRead,
        end: Offset,
        mut part: FetchedPartition,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        match remote {
            Some(gap) if gap.records.is_empty() && gap.next_offset >= bounds.log_start => {
                let read = PartitionRead {
                    offset: gap.next_offset,
                    ..*read
                };
                return self.read_local(&read, end, false, part);
            }
            Some(remote) => {
                part.len = remote.records.len();
                part.pieces = smallvec![remote.records];
                let aborted = remote.aborted.iter();
                part.aborted = aborted
                    .map(|txn| (txn.producer_id.get(), txn.first_offset))
                    .collect();
            }
            None => {}
        }
        part.is_late = part.len == 0;
        Ok(Some(part))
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

    /// Reads records up to `end`. `None` = they are not in memory.
    fn read_records(
        &self,
        log: &Log,
        read: &PartitionRead,
        end: Offset,
        from_memory: bool,
    ) -> Result<Option<RecordsRead>, ErrorCode> {
        let tail = log.read_tail(read.offset, read.max_bytes, end, read.min_one);
        if let Some(tail) = tail.map_err(|e| self.read_failed(&e))? {
            return Ok(Some(RecordsRead {
                len: tail.size_bytes,
                pieces: tail.pieces.into(),
                next_offset: tail.next_offset,
            }));
        }
        if from_memory {
            return Ok(None);
        }
        let chunk = log.read(read.offset, read.max_bytes, end, read.min_one);
        let chunk = chunk.map_err(|e| self.read_failed(&e))?;
        Ok(Some(RecordsRead {
            len: chunk.records.len(),
            pieces: smallvec![chunk.records],
            next_offset: chunk.next_offset,
        }))
    }

    /// The same, with the aborted transactions among them. Compaction removes aborted records together with their
    /// index entries, so a read that overlaps with it starts over.
    fn read_with_aborted(
        &self,
        read: &PartitionRead,
        end: Offset,
        from_memory: bool,
    ) -> Result<Option<(RecordsRead, AbortedTransactions)>, ErrorCode> {
        loop {
            let log = self.log.load();
            let layout = log.layout();
            let Some(records) = self.read_records(&log, read, end, from_memory)? else {
                return Ok(None);
            };
            if records.len == 0 {
                return Ok(Some((records, Vec::new())));
            }
            let aborted = if from_memory {
                log.aborted_transactions_in_memory(read.offset, records.next_offset)
            } else {
                log.aborted_transactions(read.offset, records.next_offset)
                    .map(Some)
            };
            let Some(aborted) = aborted.map_err(|e| e.code())? else {
                return Ok(None);
            };
            if log.layout() == layout {
                let aborted = aborted
                    .iter()
                    .map(|txn| (txn.producer_id.get(), txn.first_offset));
                return Ok(Some((records, aborted.collect())));
            }
        }
    }

    /// The end of the records that a read_committed reader sees. May read the log's files.
    pub(crate) fn last_stable_offset(&self, high_watermark: Offset) -> Result<Offset, ErrorCode> {
        let stable = self.log.load().last_stable_offset(high_watermark);
        stable.map_err(|e| e.code())
    }

    /// The same from memory. It is the high watermark until the log's files have been read after a clean start.
    pub(super) fn known_last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let known = self.log.load().known_last_stable_offset(high_watermark);
        known.unwrap_or(high_watermark)
    }

    pub(super) fn read_failed(&self, error: &ReadError) -> ErrorCode {
        self.stop_if_damaged();
        error.code()
    }

    /// Takes the replica out of service if a read has found that its log is damaged.
    pub(crate) fn stop_if_damaged(&self) {
        if let Some(error) = self.log.load().quarantined() {
            let event = self.log_failed("read", &error);
            self.step(event);
        }
    }

    /// Handles damage that the scrub found in the log. If another replica has the data, this one goes out of service
    /// and is fetched again from there. A sole copy keeps serving the intact records.
    pub(crate) fn handle_damage(&self, log: &Arc<Log>, error: &LogError) {
        let has_others = {
            let inner = self.inner.lock();
            let leads = matches!(inner.replica.role(), RoleKind::Leader | RoleKind::LeaderPreparing);
            Arc::ptr_eq(&self.log.load(), log)
                && inner.replica.leader().0.is_some()
                && (!leads || inner.replica.isr().len() > 1)
        };
        if has_others {
            log.quarantine_damaged(error.clone());
            self.stop_if_damaged();
        } else {
            error!(topic = %self.topic, partition = self.key.partition, %error, "a log is damaged, and no other replica has a copy");
        }
    }

    fn check_position(&self, epoch: LeaderEpoch, offset: Offset) -> Result<PrefixCheck, ErrorCode> {
        // While the object store's history is unknown, the local log decides. That is correct for its own offsets, and
        // the others are refused anyway.
        let remote = self.remote_epoch_end(epoch).unwrap_or_default();
        let inner = self.inner.lock();
        let log = self.log.load();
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
