//! Stores the start offsets of new leader epochs for many logs in one file. Without it, a broker that becomes the
//! leader of thousands of partitions at once would write and sync thousands of files. For 10,000 partitions, this took
//! 2 to 14 s. One file takes milliseconds.
//!
//! An entry is needed until the log's own epoch file or the checkpoint contains it.

use std::collections::{HashMap, HashSet};
use std::fmt::Write;
use std::sync::Arc;

use strom_locks::{Mutex, MutexGuard};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use super::DirShared;
use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::error::LogError;
use crate::format::log_checkpoint::CHECKPOINT_BYTES_MAX;
use crate::log::{Log, wall_now};
use crate::storage::{Storage, read_file, replace_file};

pub(crate) const EPOCH_JOURNAL_FILE: &str = "leader-epoch-starts";
const VERSION_LINE: &str = "strom-epoch-starts 1";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EpochStart {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) start: Offset,
    /// The sequence number of the write that added this entry. The first write has number 1.
    pub(crate) seq: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct EpochJournal {
    pub(crate) seq: u64,
    /// The epoch starts of each log, oldest first.
    starts: HashMap<TopicIdPartition, Vec<EpochStart>>,
    /// Logs that are no longer in `starts`, but may still be in the file.
    dropped: HashSet<TopicIdPartition>,
}

/// The journal of a directory, in memory and on the disk.
pub(crate) struct EpochJournalFile {
    /// Never held while waiting for the disk.
    journal: Mutex<EpochJournal>,
    /// Held during a write, so that writes reach the disk in order.
    turn: Mutex<()>,
}

impl EpochJournal {
    /// Reads the journal. A damaged file counts as empty, which loses only epochs without records. The sequence
    /// numbers then continue from the current time in milliseconds, so that new entries are not mistaken for old ones.
    pub(crate) fn read(storage: &dyn Storage, dir: &std::path::Path) -> Result<Self, LogError> {
        let path = dir.join(EPOCH_JOURNAL_FILE);
        let bytes = read_file(storage, &path, CHECKPOINT_BYTES_MAX)
            .map_err(|error| LogError::io("read", &path, error))?;
        let journal = bytes.as_deref().map(EpochJournal::decode);
        if matches!(journal, Some(None)) {
            tracing::warn!(path = %path.display(), "ignoring a damaged file of epoch starts");
        }
        Ok(journal.flatten().unwrap_or_else(|| EpochJournal {
            seq: u64::try_from(wall_now().0).unwrap_or(0),
            ..EpochJournal::default()
        }))
    }

    fn drop_log(&mut self, id: TopicIdPartition) {
        if self.starts.remove(&id).is_some() {
            self.dropped.insert(id);
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut text = format!("{VERSION_LINE}\nseq {}\nlogs {}\n", self.seq, self.starts.len());
        for (id, starts) in &self.starts {
            for EpochStart { epoch, start, seq } in starts {
                let _ = writeln!(text, "{id} {epoch} {start} {seq}");
            }
        }
        with_checksum(text)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = verified_lines(bytes)?;
        if lines.next()? != VERSION_LINE {
            return None;
        }
        let seq = number(lines.next(), "seq")?;
        let count: usize = number(lines.next(), "logs")?;
        let mut starts: HashMap<_, Vec<EpochStart>> = HashMap::new();
        for line in lines {
            let mut fields = line.split(' ');
            let id = fields.next()?.parse().ok()?;
            let start = EpochStart {
                epoch: LeaderEpoch(fields.next()?.parse().ok()?),
                start: fields.next()?.parse().ok()?,
                seq: fields.next()?.parse().ok()?,
            };
            if fields.next().is_some() || start.epoch.get() < 0 || start.start < 0 {
                return None;
            }
            starts.entry(id).or_default().push(start);
        }
        let dropped = HashSet::new();
        (starts.len() == count).then_some(EpochJournal { seq, starts, dropped })
    }
}

impl EpochJournalFile {
    pub(crate) fn new(journal: EpochJournal) -> Self {
        EpochJournalFile {
            journal: Mutex::new(journal),
            turn: Mutex::default(),
        }
    }

    /// The epoch starts that are still valid for a log, oldest first.
    pub(crate) fn starts_of(&self, id: TopicIdPartition) -> Vec<EpochStart> {
        self.journal.lock().starts.get(&id).cloned().unwrap_or_default()
    }

    /// Called when the log is deleted.
    pub(crate) fn forget(&self, id: TopicIdPartition) {
        self.journal.lock().drop_log(id);
    }

    /// Called before a log is created again. Durably forgets an earlier log with the same id.
    pub(crate) fn begin(&self, id: TopicIdPartition, dir: &DirShared) -> Result<(), LogError> {
        let is_known = {
            let mut journal = self.journal.lock();
            journal.drop_log(id);
            journal.dropped.contains(&id)
        };
        if is_known {
            self.write(&self.turn.lock(), dir)?;
        }
        Ok(())
    }

    fn write(&self, _turn: &MutexGuard<'_, ()>, dir: &DirShared) -> Result<(), LogError> {
        let (bytes, dropped) = {
            let journal = self.journal.lock();
            (journal.encode(), journal.dropped.clone())
        };
        let path = dir.path.join(EPOCH_JOURNAL_FILE);
        replace_file(&*dir.storage, &path, &bytes, true)
            .map_err(|error| LogError::io("write", &path, error))?;
        self.journal.lock().dropped.retain(|id| !dropped.contains(id));
        Ok(())
    }
}

impl DirShared {
    /// Starts a new leader epoch at the end of each log, with one write of the journal for all of them.
    pub(crate) fn assign_epochs(&self, starts: &[(&Arc<Log>, LeaderEpoch)]) -> Vec<Result<Offset, LogError>> {
        if starts.is_empty() {
            return Vec::new();
        }
        let turn = self.journal.turn.lock();
        let seq = {
            let mut journal = self.journal.journal.lock();
            journal.seq += 1;
            journal.seq
        };
        let mut is_changed = false;
        let noted = starts.iter().map(|(log, epoch)| {
            let (start, entries) = log.record_journaled_epoch(*epoch, seq)?;
            if !entries.is_empty() {
                self.journal.journal.lock().starts.insert(log.id(), entries);
                is_changed = true;
            }
            Ok(start)
        });
        let noted = noted.collect();
        if !is_changed {
            return noted;
        }
        match self.journal.write(&turn, self) {
            Ok(()) => noted,
            Err(error) => {
                starts.iter().for_each(|(log, _)| log.journal_failed());
                if !error.is_resource_shortage() {
                    self.fail(&error);
                }
                starts.iter().map(|_| Err(error.clone())).collect()
            }
        }
    }

    /// Drops entries that the logs' epoch files now contain. The next write of the journal removes them from the file.
    pub(crate) fn prune_journal(&self, logs: &[Arc<Log>]) {
        // No epoch may be added between the check of a log and the removal of its entries.
        let _turn = self.journal.turn.lock();
        for log in logs.iter().filter(|log| log.is_journal_included()) {
            self.journal.forget(log.id());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use strom_types::TopicId;
    use uuid::Uuid;

    #[test]
    fn reads_back_or_is_refused() {
        let id = TopicIdPartition::new(TopicId(Uuid::from_u128(4)), 3);
        let start = |seq| EpochStart {
            epoch: LeaderEpoch(3),
            start: 40,
            seq,
        };
        let journal = EpochJournal {
            seq: 2,
            starts: [(id, vec![start(1), start(2)])].into_iter().collect(),
            ..EpochJournal::default()
        };
        let bytes = journal.encode();
        assert_eq!(EpochJournal::decode(&bytes), Some(journal));
        for at in 0..bytes.len() {
            assert_eq!(EpochJournal::decode(&bytes[..at]), None, "cut at {at}");
        }
    }
}
