//! Reads the batches of an entry, and finds the end of segments that no open log describes.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use strom_records::{Batch, BatchHeader, HEADER_LEN};
use strom_trash::{EntryId, Reason, TrashEntry};
use strom_types::{LeaderEpoch, Offset};

use super::{Trash, names};
use crate::batch_reader::{BatchOrder, BatchReader, ReadFault};
use crate::batch_search::next_intact_batch;
use crate::error::LogError;
use crate::index::find_in_file;
use crate::intact_batches::segment_bases;
use crate::segment::{LogPosition, SegmentFile};
use crate::storage::{Storage, StorageFile};

pub(super) const READ_BYTES: usize = 1 << 20;
const REPLY_BYTES: usize = 4 << 20;

impl Trash {
    /// Fails if the entry is evicted or purged.
    pub(crate) fn entry(&self, id: EntryId) -> Result<TrashEntry, LogError> {
        self.measure();
        let state = self.state.lock();
        let entry = state.contents.get(id).and_then(|stored| stored.readable());
        let entry = entry.filter(|entry| !state.pending_scopes().removes(entry));
        entry.ok_or_else(|| LogError::Malformed {
            path: self.path.clone(),
            what: format!("entry {} has left the trash", id.0),
        })
    }

    /// See [`LogDir::read_trash`](crate::LogDir::read_trash). `log` is the directory of the partition's live log.
    pub(crate) fn read(
        &self,
        entry: &TrashEntry,
        offsets: &Range<Offset>,
        log: &Path,
    ) -> Result<Bytes, LogError> {
        let offsets = offsets.start..offsets.end.min(entry.offsets.end);
        if offsets.is_empty() {
            return Ok(Bytes::new());
        }
        // A segment's end is known only once it is read. Those before the last read are not read again.
        let cursor = self.state.lock().cursors.get(&entry.id).copied();
        let base_min = cursor
            .filter(|at| at.offset <= offsets.start)
            .map_or(0, |at| at.segment_base);
        let read = |base_min: Offset| {
            for (path, segment) in self.segments_with(entry, offsets.start, log)? {
                if segment.start >= base_min
                    && let Some(records) = self.read_segment(entry, &path, &segment, &offsets)?
                {
                    return Ok(records);
                }
            }
            Err(damaged("the trash lacks this offset".to_owned()))
        };
        // A segment may move from the log to the trash meanwhile.
        read(base_min)
            .or_else(|_| read(0))
            .map_err(|error: io::Error| match error.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::NotFound => LogError::Corrupt {
                    partition: entry.partition,
                    offset: offsets.start,
                    what: error.to_string(),
                },
                _ => LogError::io("read", &self.folder(entry), error),
            })
    }

    /// The files that may have the offset, oldest copy first, each with its base offset and a limit for its end.
    fn segments_with(
        &self,
        entry: &TrashEntry,
        offset: Offset,
        log: &Path,
    ) -> io::Result<Vec<(PathBuf, Range<Offset>)>> {
        let (mut segments, is_shared) = (Vec::new(), entry.reason == Reason::StartAdvanced);
        if offset < entry.offsets.start {
            return Ok(segments);
        }
        for stored in self.state.lock().contents.of(entry.partition) {
            if (stored.entry.id == entry.id || (is_shared && stored.entry.id > entry.id))
                && let Some((base, _)) = stored.segments.range(..=offset).next_back()
            {
                let next = stored.segments.range(offset + 1..).next();
                let last_end = match stored.entry.reason {
                    Reason::Compacted => stored.entry.offsets.end,
                    _ => stored.entry.log_end,
                };
                let end = next.map_or(last_end, |(next, _)| *next);
                segments.push((names::segment(&self.folder(&stored.entry), *base), *base..end));
            }
        }
        let bases = match is_shared.then(|| segment_bases(&*self.storage, log)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            listed => listed.and_then(Result::ok).unwrap_or_default(),
        };
        let end = bases
            .iter()
            .copied()
            .find(|base| *base > offset)
            .unwrap_or(Offset::MAX);
        segments.extend(
            bases
                .iter()
                .rfind(|base| **base <= offset)
                .map(|base| (SegmentFile::Log.path(log, *base), *base..end)),
        );
        Ok(segments)
    }

    /// `None` if the segment ends before the offsets. Compaction never removes a segment's last batch.
    fn read_segment(
        &self,
        entry: &TrashEntry,
        path: &Path,
        segment: &Range<Offset>,
        offsets: &Range<Offset>,
    ) -> io::Result<Option<Bytes>> {
        let file = self.storage.open(path, false)?;
        let size = file.size()?;
        let cursor = self.state.lock().cursors.get(&entry.id).copied();
        let cursor = cursor.filter(|at| {
            at.segment_base == segment.start && at.offset <= offsets.start && has_batch_at(&*file, at, size)
        });
        let start = cursor.unwrap_or(LogPosition::start_of(segment.start));
        let mut batches = BatchReader::new(start.position..size, READ_BYTES);
        let mut order = BatchOrder {
            next_offset: start.offset,
            epoch: LeaderEpoch::NONE,
        };
        let (mut records, mut last, mut follows_gap) = (Vec::new(), start, false);
        loop {
            let is_complete = order.next_offset >= offsets.end || records.len() >= REPLY_BYTES;
            // No CRC covers offsets. Only the next batch shows whether a gap is real.
            if is_complete && !follows_gap {
                break;
            }
            let position = batches.position();
            let batch = match next_batch(&mut batches, &*file) {
                Ok(Some(batch)) => batch,
                Ok(None) => break,
                Err(_) if !records.is_empty() && !follows_gap => break,
                Err(error) => {
                    let read = |position, len| file.read_at(position, len).map(Bytes::from);
                    let intact = next_intact_batch(position..size, order.next_offset, read)?;
                    let (position, _) = intact
                        .filter(|(_, header)| header.base_offset <= offsets.start)
                        .ok_or(error)?;
                    batches = BatchReader::new(position..size, READ_BYTES);
                    continue;
                }
            };
            let header = &batch.header;
            follows_gap = header.base_offset > order.next_offset;
            order.follow(header).map_err(damaged)?;
            if is_complete {
                break;
            }
            let is_wanted = header.next_offset() > offsets.start && header.base_offset < offsets.end;
            // After a restart of the log, later epochs may have used the offsets again.
            if header.next_offset() > segment.end
                || (is_wanted && header.partition_leader_epoch > entry.last_epoch)
            {
                return Err(damaged(format!(
                    "the batch at offset {} is not the deleted one",
                    header.base_offset
                )));
            }
            if is_wanted {
                records.extend_from_slice(&batch.bytes);
                (last.offset, last.position) = (header.base_offset, position);
            }
        }
        if order.next_offset <= offsets.start {
            return Ok(None);
        }
        file.drop_from_page_cache(start.position..last.position);
        self.state.lock().cursors.insert(entry.id, last);
        Ok(Some(records.into()))
    }
}

/// The file may have been rewritten since the position was found.
fn has_batch_at(file: &dyn StorageFile, at: &LogPosition, size: u64) -> bool {
    let batch = next_batch(&mut BatchReader::new(at.position..size, HEADER_LEN), file);
    matches!(batch, Ok(Some(batch)) if batch.header.base_offset == at.offset)
}

fn damaged(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

pub(super) fn next_batch(batches: &mut BatchReader, file: &dyn StorageFile) -> io::Result<Option<Batch>> {
    batches
        .next(|position, len| file.read_at(position, len).map(Bytes::from))
        .map_err(|fault| match fault {
            ReadFault::Damaged(what) => damaged(what),
            ReadFault::Unreadable(error) => error,
        })
}

/// The last of the intact batches that follow each other from `position` on.
pub(crate) fn last_batch_from(file: &dyn StorageFile, position: u64) -> Option<BatchHeader> {
    let mut batches = BatchReader::new(position..file.size().ok()?, READ_BYTES);
    std::iter::from_fn(|| next_batch(&mut batches, file).ok()?)
        .last()
        .map(|batch| batch.header)
}

/// The last intact batch of these segments. Reads only what follows the last index entry, if that is valid.
pub(crate) fn last_batch(storage: &dyn Storage, dir: &Path, bases: &[Offset]) -> Option<BatchHeader> {
    bases.iter().rev().find_map(|base| {
        let open = |kind: SegmentFile| storage.open(&kind.path(dir, *base), false).ok();
        let indexed = open(SegmentFile::OffsetIndex)
            .and_then(|index| find_in_file(&*index, *base, u64::MAX, |_| true).ok()?);
        let file = open(SegmentFile::Log)?;
        indexed
            .and_then(|entry| last_batch_from(&*file, entry.position))
            .or_else(|| last_batch_from(&*file, 0))
    })
}
