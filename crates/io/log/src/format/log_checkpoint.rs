//! The directory's checkpoint: up to which offset each log is fsynced, so that a restart does not have to scan
//! everything.

use std::collections::HashMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;

use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::error::LogError;
use crate::segment::LogPosition;
use crate::storage::{Storage, read_file};

pub(crate) const CHECKPOINT_FILE: &str = "log-checkpoint";
pub(crate) const HIGH_WATERMARK_FILE: &str = "replication-offset-checkpoint";
pub(crate) const CHECKPOINT_BYTES_MAX: u64 = 1 << 30;
const VERSION_LINE: &str = "strom-log-checkpoint 1";
const HIGH_WATERMARK_VERSION_LINE: &str = "strom-high-watermarks 1";

/// The state of one log at a checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CheckpointEntry {
    pub(crate) topic: Arc<str>,
    pub(crate) log_start: Offset,
    /// Everything below it was fsynced. After a clean stop it is the log's end.
    pub(crate) recovery: LogPosition,
    pub(crate) latest_epoch: LeaderEpoch,
    /// The epochs include the journal of epoch starts up to this sequence.
    pub(crate) journal_seq: u64,
    pub(crate) size_bytes: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Checkpoint {
    /// The first checkpoint has sequence 1. Each further one has a higher sequence.
    pub(crate) seq: u64,
    pub(crate) logs: HashMap<TopicIdPartition, CheckpointEntry>,
}

impl Checkpoint {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut text = format!("{VERSION_LINE}\nseq {}\nlogs {}\n", self.seq, self.logs.len());
        for (id, entry) in &self.logs {
            let LogPosition {
                offset,
                segment_base,
                position,
            } = entry.recovery;
            let _ = writeln!(
                text,
                "{id} {} {} {offset} {segment_base} {position} {} {} {}",
                entry.topic, entry.log_start, entry.latest_epoch, entry.journal_seq, entry.size_bytes
            );
        }
        with_checksum(text)
    }

    /// `None` when the bytes are not exactly what [`encode`](Self::encode) makes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = verified_lines(bytes)?;
        if lines.next()? != VERSION_LINE {
            return None;
        }
        let seq = number(lines.next(), "seq")?;
        let count: usize = number(lines.next(), "logs")?;
        let mut logs = HashMap::new();
        for line in lines {
            let (id, entry) = decode_entry(line)?;
            logs.insert(id, entry);
        }
        (logs.len() == count).then_some(Checkpoint { seq, logs })
    }
}

fn decode_entry(line: &str) -> Option<(TopicIdPartition, CheckpointEntry)> {
    let mut fields = line.split(' ');
    let id = fields.next()?.parse().ok()?;
    let topic = fields.next()?.into();
    let log_start = fields.next()?.parse().ok()?;
    let recovery = LogPosition {
        offset: fields.next()?.parse().ok()?,
        segment_base: fields.next()?.parse().ok()?,
        position: fields.next()?.parse().ok()?,
    };
    let latest_epoch = LeaderEpoch(fields.next()?.parse().ok()?);
    let journal_seq = fields.next()?.parse().ok()?;
    let size_bytes = fields.next()?.parse().ok()?;
    let sane = 0 <= log_start && 0 <= recovery.segment_base && recovery.segment_base <= recovery.offset;
    let entry = CheckpointEntry {
        topic,
        log_start,
        recovery,
        latest_epoch,
        journal_seq,
        size_bytes,
    };
    (sane && fields.next().is_none()).then_some((id, entry))
}

/// Returns `None` if the checkpoint is damaged or older than `seq_min`, and an empty one if there is no file.
pub(crate) fn read_checkpoint(
    storage: &dyn Storage,
    path: &Path,
    seq_min: u64,
) -> Result<Option<Checkpoint>, LogError> {
    let path = path.join(CHECKPOINT_FILE);
    let bytes = read_file(storage, &path, CHECKPOINT_BYTES_MAX)
        .map_err(|error| LogError::io("read", &path, error))?;
    let Some(bytes) = bytes else {
        return Ok(Some(Checkpoint::default()));
    };
    let checkpoint = Checkpoint::decode(&bytes).filter(|checkpoint| checkpoint.seq >= seq_min);
    if checkpoint.is_none() {
        tracing::warn!(path = %path.display(), "the log checkpoint is damaged: every log is checked in full");
    }
    Ok(checkpoint)
}

/// The contents are not those of Kafka's file with this name: they have topic ids instead of names.
pub(crate) fn encode_high_watermarks(offsets: &HashMap<TopicIdPartition, Offset>) -> Vec<u8> {
    let mut text = format!("{HIGH_WATERMARK_VERSION_LINE}\nlogs {}\n", offsets.len());
    for (id, offset) in offsets {
        let _ = writeln!(text, "{id} {offset}");
    }
    with_checksum(text)
}

pub(crate) fn decode_high_watermarks(bytes: &[u8]) -> Option<HashMap<TopicIdPartition, Offset>> {
    let mut lines = verified_lines(bytes)?;
    if lines.next()? != HIGH_WATERMARK_VERSION_LINE {
        return None;
    }
    let count: usize = number(lines.next(), "logs")?;
    let mut offsets = HashMap::new();
    for line in lines {
        let (id, offset) = line.split_once(' ')?;
        offsets.insert(
            id.parse().ok()?,
            offset.parse().ok().filter(|offset| *offset >= 0)?,
        );
    }
    (offsets.len() == count).then_some(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;
    use strom_types::TopicId;
    use uuid::Uuid;

    #[test]
    fn files_read_back_or_are_refused() {
        let id = |n| TopicIdPartition::new(TopicId(Uuid::from_u128(n)), 3);
        let entry = CheckpointEntry {
            topic: "a.b_c".into(),
            log_start: 5,
            recovery: LogPosition {
                offset: 30,
                segment_base: 20,
                position: 1_000,
            },
            latest_epoch: LeaderEpoch(-1),
            journal_seq: 4,
            size_bytes: 2_000,
        };
        let logs = [(id(1), entry.clone()), (id(2), entry)].into_iter().collect();
        let checkpoint = Checkpoint { seq: 8, logs };
        let bytes = checkpoint.encode();
        assert_eq!(Checkpoint::decode(&bytes), Some(checkpoint));
        let offsets: HashMap<_, _> = [(id(1), 7), (id(2), 0)].into_iter().collect();
        let offset_bytes = encode_high_watermarks(&offsets);
        assert_eq!(decode_high_watermarks(&offset_bytes), Some(offsets));
        for at in 0..bytes.len() {
            assert_eq!(Checkpoint::decode(&bytes[..at]), None, "cut at {at}");
        }
        assert_eq!(decode_high_watermarks(&bytes), None);
        assert_eq!(Checkpoint::decode(&offset_bytes), None);
        assert_eq!(Checkpoint::decode(&[0; 500]), None);
    }
}
