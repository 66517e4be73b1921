//! The record format of RocksDB's WAL files (`db/log_format.h`). A file consists of blocks of 32 KiB, and a record
//! never spans two blocks. A record has a masked CRC-32C of the type and the payload (4 bytes), the length of the
//! payload (2 bytes), the type (1 byte) and the payload. A write batch is one record, or several records of the types
//! first, middle and last.

pub(super) const HEADER: usize = 7;
pub(super) const BLOCK: usize = 32 * 1024;
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;
/// The types in recycled WAL files, which this store does not use.
const RECYCLED: std::ops::RangeInclusive<u8> = 5..=8;

/// A write batch, as far as its records are intact.
pub(super) struct Batch {
    pub(super) begin: usize,
    /// Where the next record starts, or the first broken one.
    pub(super) end: usize,
    pub(super) data: Vec<u8>,
    pub(super) whole: bool,
}

/// Where the last complete batch starts and ends. Stops at the first broken record.
pub(super) fn last_whole(data: &[u8]) -> (usize, usize) {
    let (mut at, mut begin, mut end) = (0, 0, 0);
    while let Some((kind, length)) = record(data, next_record(at)) {
        at = next_record(at) + length;
        if !(FIRST..LAST).contains(&kind) {
            (begin, end) = (end, at);
        }
    }
    (begin, end)
}

/// Where the record after `at` starts. A header is never split between two blocks.
pub(super) fn next_record(at: usize) -> usize {
    let left = BLOCK - at % BLOCK;
    if left < HEADER { at + left } else { at }
}

/// Type and total length of the record at `at`, if it is intact.
fn record(data: &[u8], at: usize) -> Option<(u8, usize)> {
    let header = data.get(at..)?.first_chunk::<HEADER>()?;
    let [c0, c1, c2, c3, l0, l1, kind] = *header;
    let length = HEADER + usize::from(u16::from_le_bytes([l0, l1]));
    if kind == 0 || RECYCLED.contains(&kind) || length > BLOCK - at % BLOCK {
        return None;
    }
    let covered = data.get(at + HEADER - 1..at + length)?;
    (checksum(covered) == [c0, c1, c2, c3]).then_some((kind, length))
}

fn checksum(covered: &[u8]) -> [u8; 4] {
    let masked = crc32c::crc32c(covered).rotate_right(15).wrapping_add(0xa282_ead8);
    masked.to_le_bytes()
}

/// All batches at or after `from` whose first record is intact, skipping anything between them.
pub(super) fn batches(data: &[u8], mut from: usize) -> Vec<Batch> {
    let mut batches = Vec::new();
    while let Some(begin) = beginning(data, from) {
        let batch = batch(data, begin);
        from = batch.end;
        batches.push(batch);
    }
    batches
}

/// Checks the type first, because a checksum at every byte would take minutes.
fn beginning(data: &[u8], from: usize) -> Option<usize> {
    (from..data.len())
        .filter(|at| matches!(data.get(at + HEADER - 1), Some(&FULL | &FIRST)))
        .find(|at| record(data, *at).is_some())
}

fn batch(data: &[u8], begin: usize) -> Batch {
    let begin = next_record(begin);
    let mut batch = Batch {
        begin,
        end: begin,
        data: Vec::new(),
        whole: false,
    };
    while let Some((kind, length)) = record(data, batch.end) {
        if batch.end > begin && matches!(kind, FULL | FIRST) {
            break;
        }
        let payload = data.get(batch.end + HEADER..batch.end + length);
        batch.data.extend_from_slice(payload.unwrap_or_default());
        batch.end += length;
        if matches!(kind, FULL | LAST) {
            batch.whole = true;
            break;
        }
        batch.end = next_record(batch.end);
    }
    batch
}

/// Whether the WAL file ends within the broken batch at `begin`.
pub(super) fn ends_within(data: &[u8], begin: usize) -> bool {
    let at = batch(data, begin).end;
    match data.get(at..).and_then(|rest| rest.first_chunk::<HEADER>()) {
        Some([_, _, _, _, l0, l1, _]) => {
            let length = HEADER + usize::from(u16::from_le_bytes([*l0, *l1]));
            length <= BLOCK - at % BLOCK && at + length > data.len()
        }
        None => true,
    }
}

/// Appends a batch to a WAL file.
pub(super) fn append(wal: &mut Vec<u8>, batch: &[u8]) {
    let (mut rest, mut begins) = (batch, true);
    loop {
        wal.resize(next_record(wal.len()), 0);
        let room = BLOCK - wal.len() % BLOCK - HEADER;
        let (payload, after) = rest.split_at(rest.len().min(room));
        let kind = match (begins, after.is_empty()) {
            (true, true) => FULL,
            (true, false) => FIRST,
            (false, false) => MIDDLE,
            (false, true) => LAST,
        };
        wal.extend(encode(kind, payload));
        if after.is_empty() {
            return;
        }
        (rest, begins) = (after, false);
    }
}

/// The payload must be shorter than a block.
pub(super) fn encode(kind: u8, payload: &[u8]) -> Vec<u8> {
    let covered = [&[kind], payload].concat();
    let length = u16::try_from(payload.len()).unwrap_or(u16::MAX);
    [&checksum(&covered)[..], &length.to_le_bytes(), &covered].concat()
}
