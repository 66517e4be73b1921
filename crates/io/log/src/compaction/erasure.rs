//! Rewrites a log's first segment without the records below the log start, for a purge.

use std::io::ErrorKind;

use strom_records::BatchHeader;
use strom_trash::purges::may_copy;
use strom_types::Offset;

use super::batches::SegmentBatches;
use super::pass::{Pass, TemporaryFiles};
use super::writer::SegmentWriter;
use super::{CompactionControl, CompactionError};
use crate::log::{Log, Replacement, SourceSegment};
use crate::segment::Segment;
use crate::trash::without_records_below;

const IO_BYTES: usize = 1 << 20;

/// Erases the deleted records that no entry of the trash needs. Returns `false` if that has to wait for a flush, a
/// checkpoint or a compaction pass.
pub(crate) fn erase_deleted(log: &Log, control: &dyn CompactionControl) -> Result<bool, CompactionError> {
    let dir = &log.files.dir;
    // A new log start gets its entry under this lock.
    let io = log.lock_io();
    let floor = log.log_start_offset().min(dir.trash.first_needed(log.id()));
    drop(io);
    if floor == 0 {
        return Ok(true);
    }
    log.preload()?;
    let first = log.state.lock().segments.first().map(|first| first.base_offset);
    let Some(base) = first.filter(|base| *base < floor) else {
        return Ok(true);
    };
    let Some(_turn) = log.compaction.try_lock() else {
        return Ok(false);
    };
    log.repair().complete_segment(base)?;
    let cleanable = log.state.lock().cleanable(Offset::MAX, &dir.wal);
    let Some(source) = cleanable
        .sources
        .first()
        .copied()
        .filter(|source| source.base == base)
    else {
        log.state.lock().checkpoint_dirty = true;
        log.flush_soon();
        return Ok(false);
    };
    let generation = cleanable.generation;
    // Nothing is left of them after a replacement.
    let _leftovers = TemporaryFiles { of: Some(log) };
    let Some(segment) = rewrite(&Pass::new(log, control, generation, IO_BYTES), source, floor)? else {
        return Ok(true);
    };
    let sources = &[source];
    Ok(log.replacer().replace_segments(Replacement {
        sources,
        segment,
        generation,
        lacks_markers: false,
        trashed: None,
    })?)
}

/// `None` if the segment has no such records.
fn rewrite(
    pass: &Pass<'_>,
    source: SourceSegment,
    floor: Offset,
) -> Result<Option<Segment>, CompactionError> {
    let mut batches = SegmentBatches::new(pass, source)?;
    let mut writer = SegmentWriter::new(pass, Segment::new(source.base), Some(batches.file().clone()));
    let (mut has_changed, mut has_room, mut unread) = (false, false, source.size);
    while let Some(batch) = batches.next()? {
        match without_records_below(&batch, floor)
            .map_err(|error| pass.io_error("rewrite", source.base, error))?
        {
            Some(bytes) => {
                has_changed = true;
                writer.push(&BatchHeader::parse(&bytes).unwrap_or(batch.header), &bytes)?;
            }
            None if !has_changed && batch.header.base_offset >= floor => return Ok(None),
            None => writer.keep(&batch.header, &batch.bytes)?,
        }
        unread = unread.saturating_sub(batch.bytes.len() as u64);
        // A copy that fails halfway would fill the disk and evict the trash, at every attempt.
        if has_changed && !has_room && batch.header.next_offset() >= floor {
            let dir = &pass.log.files.dir;
            has_room = may_copy(
                unread,
                dir.storage.available_bytes().unwrap_or(0),
                dir.disk_reserve(),
            );
            if !has_room {
                return Err(pass.io_error("rewrite", source.base, ErrorKind::StorageFull.into()));
            }
        }
    }
    let mut aborted = pass.log.aborted_transactions(source.base, source.end)?;
    aborted.retain(|txn| txn.last_offset < source.end);
    aborted.sort_unstable_by_key(|txn| txn.last_offset);
    writer.finish(source.end, source.has_aborted.then_some(aborted.as_slice()))
}
