//! Goes through batches that are already in the log and rebuilds producer state, epochs and indexes from their headers.

use std::ops::Range;

use bytes::Bytes;
use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::{LeaderEpoch, Offset, WallMs};

use super::append_as_leader::marker_of;
use super::checkpoint::SNAPSHOT_EVERY_BYTES;
use super::snapshot_check::SnapshotCheck;
use super::{LogFiles, LogState};
use crate::error::LogError;
use crate::producers::{Producers, decode_snapshot_for};
use crate::segment::{Segment, snapshot_path};
use crate::storage::{StorageFile, read_file};

const BUFFER_BYTES: usize = 1 << 20;
/// Limit for the size of a snapshot file, enough for a million producers.
pub(super) const SNAPSHOT_BYTES_MAX: u64 = 256 << 20;
/// The batch of a transaction marker is smaller than 100 bytes. A larger control batch has no marker that this log
/// needs.
const CONTROL_BYTES_MAX: usize = 64 << 10;

/// Reads batches that are in the log. The caller holds the `state` lock.
pub(super) struct Replay<'a> {
    pub(super) files: &'a LogFiles,
}

impl Replay<'_> {
    /// Calls `visit` with the header of each batch in `from..to`, in order, with the segment's base offset and the
    /// batch's position. Control batches come with all their bytes. Damage is an error, so `to` must not exceed what is
    /// known to be good.
    pub(super) fn walk(
        &self,
        state: &mut LogState,
        from: Offset,
        to: Offset,
        mut visit: impl FnMut(&mut LogState, Offset, u64, &BatchHeader, Option<&Bytes>),
    ) -> Result<(), LogError> {
        if from >= to {
            return Ok(());
        }
        let tail_start = state.tail.start().unwrap_or(Offset::MAX);
        let disk_end = to.min(state.offsets.written.offset).min(tail_start);
        let first = state.segment_at(from).unwrap_or(0);
        for at in first..state.segments.len() {
            let on_disk = |segment: &&mut Segment| from < disk_end && segment.base_offset < disk_end;
            let Some(segment) = state.segments.get_mut(at).filter(on_disk) else {
                break;
            };
            let base = segment.base_offset;
            let file = self.files.segment_file(segment)?;
            let indexed = self.indexed_batch(segment, &*file, from);
            let end = if base == state.offsets.written.segment_base {
                state.offsets.written.position
            } else {
                segment.size
            };
            let mut position = indexed.map_or(0, |(position, _)| position);
            let mut buffer = Bytes::new();
            while position < end {
                let (header, bytes) = loop {
                    let header = BatchHeader::parse(&buffer).ok();
                    let need = match &header {
                        Some(header) if header.is_control() => header.total_len().min(CONTROL_BYTES_MAX),
                        _ => HEADER_LEN,
                    };
                    match header {
                        Some(header) if buffer.len() >= need => break (header, buffer.slice(..need)),
                        _ => {}
                    }
                    let left = usize::try_from(end - position).unwrap_or(usize::MAX);
                    let read = file
                        .read_at(position, BUFFER_BYTES.min(left))
                        .map_err(|error| self.files.io_error("read", base, error))?;
                    if read.len() <= buffer.len() || read.len() < need {
                        return Err(self.files.corrupt(base, format!("no batch at byte {position}")));
                    }
                    if header.is_none() && BatchHeader::parse(&read).is_err() {
                        return Err(self.files.corrupt(base, format!("no batch at byte {position}")));
                    }
                    buffer = read.into();
                };
                if header.base_offset >= disk_end {
                    break;
                }
                if header.base_offset >= from {
                    visit(
                        state,
                        base,
                        position,
                        &header,
                        header.is_control().then_some(&bytes),
                    );
                }
                let len = header.total_len();
                position += len as u64;
                buffer = if len <= buffer.len() {
                    buffer.slice(len..)
                } else {
                    Bytes::new()
                };
            }
        }
        self.walk_tail(state, from.max(disk_end), to, visit)
    }

    /// Looks up a batch that ends at or before `target` in the segment's index. Returns its position and header. An
    /// index entry that does not match its batch is ignored.
    fn indexed_batch(
        &self,
        segment: &Segment,
        file: &dyn StorageFile,
        target: Offset,
    ) -> Option<(u64, BatchHeader)> {
        let entry = self
            .files
            .find_entry(segment.base_offset, segment.look_up(target), target)?;
        let bytes = file.read_at(entry.position, HEADER_LEN).ok()?;
        let header = BatchHeader::parse(&bytes).ok()?;
        (header.last_offset() == entry.offset).then_some((entry.position, header))
    }

    /// Where to begin a walk that looks for the last batch before `offset`: at a batch that ends before it, or at the
    /// start of the segment.
    pub(super) fn walk_start_before(&self, state: &mut LogState, offset: Offset) -> Result<Offset, LogError> {
        let last = offset.min(state.offsets.written.offset) - 1;
        let segment = state.segment_at(last).and_then(|at| state.segments.get_mut(at));
        let Some(segment) = segment else {
            return Ok(state.log_start_of_segments());
        };
        let file = self.files.segment_file(segment)?;
        let indexed = self.indexed_batch(segment, &*file, last);
        Ok(indexed.map_or(segment.base_offset, |(_, header)| header.base_offset))
    }

    /// [`walk`](Self::walk) for batches in memory.
    fn walk_tail(
        &self,
        state: &mut LogState,
        from: Offset,
        to: Offset,
        mut visit: impl FnMut(&mut LogState, Offset, u64, &BatchHeader, Option<&Bytes>),
    ) -> Result<(), LogError> {
        let runs: Vec<_> = state
            .tail
            .from(from)
            .take_while(|batches| batches.base_offset < to)
            .cloned()
            .collect();
        for batches in runs {
            let whole = if batches.head.is_empty() {
                batches.body
            } else {
                [batches.head, batches.body].concat().into()
            };
            let mut at = 0;
            while let Some(rest) = Some(whole.slice(at..)).filter(|rest| !rest.is_empty()) {
                let header = BatchHeader::parse(&rest)
                    .map_err(|error| self.files.corrupt(batches.base_offset, error.to_string()))?;
                let bytes = rest.slice(..header.total_len().min(rest.len()));
                if header.base_offset >= from && header.base_offset < to {
                    let control = header.is_control().then_some(&bytes);
                    visit(
                        state,
                        batches.segment_base,
                        batches.position + at as u64,
                        &header,
                        control,
                    );
                }
                at += bytes.len();
            }
        }
        Ok(())
    }

    /// The epoch of the last batch before a gap, or none if there is no gap or no such batch. It is read from batches,
    /// since the epoch cache does not reach below the log start.
    pub(super) fn epoch_before(
        &self,
        state: &mut LogState,
        gap: Range<Offset>,
    ) -> Result<LeaderEpoch, LogError> {
        if gap.is_empty() {
            return Ok(LeaderEpoch::NONE);
        }
        let mut epoch = None;
        let near = self.walk_start_before(state, gap.start)?;
        let segments: Vec<_> = state.segments.iter().map(|segment| segment.base_offset).collect();
        let further = segments.into_iter().rev().filter(|from| *from < near);
        for from in std::iter::once(near).chain(further) {
            if epoch.is_some() {
                break;
            }
            self.walk(state, from, gap.start, |_, _, _, header, _| {
                epoch = Some(header.partition_leader_epoch);
            })?;
        }
        Ok(epoch.unwrap_or(LeaderEpoch::NONE))
    }

    /// Rebuilds the producer state as of `end`, from the newest good state before it and the batches in between. Also
    /// finds the aborted transactions in these batches. Returns the offset of that state.
    pub(super) fn rebuild_producers(
        &self,
        state: &mut LogState,
        end: Offset,
        now: WallMs,
    ) -> Result<Offset, LogError> {
        let (from, producers) = match self.recent_producers(state, end) {
            Some(recent) => {
                // The newest snapshot may have been removed together with the segments before it.
                state.snapshots.bytes_since = state.snapshots.bytes_since.max(SNAPSHOT_EVERY_BYTES);
                recent
            }
            None => {
                state.snapshots.bytes_since = 0;
                self.read_snapshot(state, end)
                    .unwrap_or((state.log_start_of_segments(), Producers::default()))
            }
        };
        state.producers = producers;
        for segment in &mut state.segments {
            segment.aborted.truncate(from);
        }
        self.walk(state, from, end, |state, segment_base, _, header, control| {
            let marker = control.and_then(|bytes| marker_of(header, bytes).ok().flatten());
            state.snapshots.bytes_since += header.total_len() as u64;
            if let Some(aborted) = state.producers.apply(header, marker.as_ref(), now.0)
                && let Some(segment) = state.segments.iter_mut().find(|s| s.base_offset == segment_base)
            {
                segment.aborted.push(aborted);
            }
        })?;
        self.files.update_stability(state);
        Ok(from)
    }

    /// The state that is kept in memory, unless there is a newer snapshot.
    fn recent_producers(&self, state: &LogState, upto: Offset) -> Option<(Offset, Producers)> {
        let recent = state.recent_producers.latest_at_most(upto)?;
        let is_newest = Some(recent.offset) >= state.latest_snapshot_at_most(upto);
        let is_good = is_newest
            && self
                .files
                .aborted_before(state, recent.offset)
                .is_some_and(|entries| entries.len() == recent.aborted);
        is_good.then(|| (recent.offset, recent.producers.clone()))
    }

    /// The newest good snapshot at or below `upto`.
    fn read_snapshot(&self, state: &LogState, mut upto: Offset) -> Option<(Offset, Producers)> {
        loop {
            let offset = state.latest_snapshot_at_most(upto)?;
            let path = snapshot_path(&self.files.path, offset);
            let bytes = read_file(&*self.files.dir.storage, &path, SNAPSHOT_BYTES_MAX);
            let snapshot = bytes
                .ok()
                .flatten()
                .and_then(|bytes| decode_snapshot_for(self.files.id, &bytes));
            let check = SnapshotCheck {
                files: self.files,
                state,
                offset,
            };
            let snapshot = snapshot.ok_or("it is damaged, or belongs to another partition");
            match snapshot.and_then(|snapshot| check.verify(snapshot)) {
                Ok(producers) => return Some((offset, producers)),
                Err(reason) => {
                    tracing::warn!(partition = %self.files.id, path = %path.display(), reason, "ignoring a producer snapshot");
                }
            }
            upto = offset - 1;
        }
    }
}

impl LogState {
    /// Which segment holds `offset`.
    pub(super) fn segment_at(&self, offset: Offset) -> Option<usize> {
        let next = self
            .segments
            .partition_point(|segment| segment.base_offset <= offset);
        next.checked_sub(1)
    }

    pub(super) fn log_start_of_segments(&self) -> Offset {
        self.segments
            .first()
            .map_or(self.offsets.start, |segment| segment.base_offset)
    }
}
