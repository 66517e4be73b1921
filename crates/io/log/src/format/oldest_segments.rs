//! The size and age of each log's first segment, and when the log needs compaction, as recorded by a clean stop. With
//! this file, retention and compaction need not open logs in which they have nothing to do.

use std::collections::HashMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::OnceLock;

use strom_types::TopicIdPartition;

use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::storage::{Storage, read_file, replace_file};

const FILE: &str = "oldest-segments";
const VERSION_LINE: &str = "strom-oldest-segments 1";
const BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct OldestSegment {
    pub(crate) size: u64,
    /// The largest timestamp of its records.
    pub(crate) newest_ms: i64,
    /// See [`LogState::cleanable_from_ms`](crate::log::LogState::cleanable_from_ms). 0 in files of older versions.
    pub(crate) cleanable_from_ms: i64,
}

type ByLog = HashMap<TopicIdPartition, OldestSegment>;

/// Read at first use.
#[derive(Default)]
pub(crate) struct OldestSegments(OnceLock<ByLog>);

impl OldestSegments {
    /// The entry of a log, if there is one. `seq` is the checkpoint that the directory was opened with. If the file
    /// belongs to another checkpoint, the logs have changed since and it is ignored.
    pub(crate) fn of(
        &self,
        storage: &dyn Storage,
        dir: &Path,
        seq: u64,
        id: TopicIdPartition,
    ) -> Option<OldestSegment> {
        let read = || {
            let bytes = read_file(storage, &dir.join(FILE), BYTES_MAX).ok().flatten();
            bytes.and_then(|bytes| decode(&bytes, seq)).unwrap_or_default()
        };
        self.0.get_or_init(read).get(&id).copied()
    }
}

/// Writes the file at the end of a clean stop, after the checkpoint `seq`. Without it, the next process has to open the
/// logs.
pub(crate) fn write(storage: &dyn Storage, dir: &Path, seq: u64, logs: &ByLog) {
    if let Err(error) = replace_file(storage, &dir.join(FILE), &encode(seq, logs), false) {
        tracing::warn!(dir = %dir.display(), %error, "cannot record the age of the logs");
    }
}

fn encode(seq: u64, logs: &ByLog) -> Vec<u8> {
    let mut text = format!("{VERSION_LINE}\nseq {seq}\nlogs {}\n", logs.len());
    for (id, oldest) in logs {
        let OldestSegment {
            size,
            newest_ms,
            cleanable_from_ms,
        } = oldest;
        let _ = writeln!(text, "{id} {size} {newest_ms} {cleanable_from_ms}");
    }
    with_checksum(text)
}

fn decode(bytes: &[u8], wanted_seq: u64) -> Option<ByLog> {
    let mut lines = verified_lines(bytes)?;
    if lines.next()? != VERSION_LINE || number::<u64>(lines.next(), "seq")? != wanted_seq {
        return None;
    }
    let count: usize = number(lines.next(), "logs")?;
    let mut logs = ByLog::new();
    for line in lines {
        let mut fields = line.split(' ');
        let id = fields.next()?.parse().ok()?;
        let oldest = OldestSegment {
            size: fields.next()?.parse().ok()?,
            newest_ms: fields.next()?.parse().ok()?,
            cleanable_from_ms: fields.next().map_or(Some(0), |field| field.parse().ok())?,
        };
        logs.insert(id, oldest);
    }
    (logs.len() == count).then_some(logs)
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_file_is_valid_only_for_its_checkpoint() {
        let id = |n| TopicIdPartition::new(TopicId(Uuid::from_u128(n)), 3);
        let oldest = OldestSegment {
            size: 7,
            newest_ms: -1,
            cleanable_from_ms: 9,
        };
        let logs: ByLog = [(id(1), oldest), (id(2), oldest)].into();
        let bytes = encode(4, &logs);
        assert_eq!(decode(&bytes, 4), Some(logs));
        assert_eq!(decode(&bytes, 5), None);
        for at in 0..bytes.len() {
            assert_eq!(decode(&bytes[..at], 4), None, "cut at {at}");
        }
    }
}
