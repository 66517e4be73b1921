//! Reads the intact batches from the files of a log, and passes over any damage.

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use strom_records::Batch;
use strom_types::Offset;

use crate::batch_reader::{BatchReader, ReadFault};
use crate::batch_search::next_intact_batch;
use crate::error::LogError;
use crate::segment::{SegmentFile, offset_of_name};
use crate::storage::{Storage, StorageFile};

const READ_BYTES: usize = 1 << 20;

/// The base offsets, in order.
pub(crate) fn segment_bases(storage: &dyn Storage, log: &Path) -> io::Result<Vec<Offset>> {
    let entries = storage.list(log)?;
    let mut bases = Vec::from_iter(
        entries
            .iter()
            .filter_map(|entry| offset_of_name(&entry.name, "log")),
    );
    bases.sort_unstable();
    Ok(bases)
}

/// Visits the batches that begin within `offsets`, for as long as `visit` returns `true`.
pub(crate) fn visit_intact(
    storage: &dyn Storage,
    log: &Path,
    offsets: &Range<Offset>,
    visit: &mut dyn FnMut(&Batch) -> bool,
) -> Result<(), LogError> {
    let failed = |error| LogError::io("read", log, error);
    let bases = segment_bases(storage, log).map_err(failed)?;
    let ends = bases.iter().copied().skip(1).chain([Offset::MAX]);
    let mut within = |batch: &Batch| {
        let offset = batch.header.base_offset;
        offset < offsets.start || (offset < offsets.end && visit(batch))
    };
    for (base, end) in bases.iter().copied().zip(ends) {
        if base < offsets.end && offsets.start < end {
            let file = storage
                .open(&SegmentFile::Log.path(log, base), false)
                .map_err(failed)?;
            if !visit_segment(&*file, &(base..end), &mut within).map_err(failed)? {
                break;
            }
        }
    }
    Ok(())
}

/// Returns `false` as soon as `visit` does.
fn visit_segment(
    file: &dyn StorageFile,
    offsets: &Range<Offset>,
    visit: &mut dyn FnMut(&Batch) -> bool,
) -> io::Result<bool> {
    let size = file.size()?;
    let read = |position, len| file.read_at(position, len).map(Bytes::from);
    let mut batches = BatchReader::new(0..size, READ_BYTES);
    let mut held: Option<Batch> = None;
    loop {
        match batches.next(read) {
            Ok(Some(batch)) if !offsets.contains(&batch.header.base_offset) => {}
            Ok(Some(batch)) => match held.take() {
                // No CRC covers offsets. If two batches are out of order, either may be the wrong one.
                Some(previous) if batch.header.base_offset < previous.header.next_offset() => {}
                Some(previous) if !visit(&previous) => return Ok(false),
                _ => held = Some(batch),
            },
            Ok(None) => return Ok(held.as_ref().is_none_or(visit)),
            Err(ReadFault::Damaged(_)) => {
                let intact = next_intact_batch(batches.position()..size, offsets.start, read)?;
                batches = BatchReader::new(intact.map_or(size, |(position, _)| position)..size, READ_BYTES);
            }
            Err(ReadFault::Unreadable(error)) => return Err(error),
        }
    }
}
