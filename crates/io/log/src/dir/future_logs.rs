//! Logs that are being copied here from another directory of the broker (Kafka's `-future` directories). Until the copy
//! is complete, the other directory has the replica. A file lists these logs, so that a copy is not taken for the
//! replica after a crash.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Write;
use std::path::Path;

use strom_locks::Mutex;
use strom_types::TopicIdPartition;
use uuid::Uuid;

use super::LogDir;
use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::error::LogError;
use crate::storage::{Storage, read_file, replace_file};

const FILE: &str = "future-logs";
const FILE_BYTES_MAX: u64 = 64 << 20;
const VERSION_LINE: &str = "strom-future-logs 1";

/// The copies under way, with the id of the directory that each is copied from.
pub(super) struct FutureLogs(Mutex<Sources>);

type Sources = BTreeMap<TopicIdPartition, Uuid>;

impl FutureLogs {
    pub(super) fn read(storage: &dyn Storage, dir: &Path) -> Result<Self, LogError> {
        let path = dir.join(FILE);
        let bytes =
            read_file(storage, &path, FILE_BYTES_MAX).map_err(|error| LogError::io("read", &path, error))?;
        let ids = bytes.map_or_else(|| Some(Sources::new()), |bytes| decode(&bytes));
        let ids = ids.ok_or_else(|| LogError::Malformed {
            path,
            what: "it is damaged, so it is unknown which logs here are incomplete copies".to_owned(),
        })?;
        Ok(FutureLogs(Mutex::new(ids)))
    }
}

fn encode(ids: &Sources) -> Vec<u8> {
    let mut text = format!("{VERSION_LINE}\nlogs {}\n", ids.len());
    for (id, source) in ids {
        let _ = writeln!(text, "{id} {source}");
    }
    with_checksum(text)
}

fn decode(bytes: &[u8]) -> Option<Sources> {
    let mut lines = verified_lines(bytes)?;
    if lines.next()? != VERSION_LINE {
        return None;
    }
    let count: usize = number(lines.next(), "logs")?;
    let entry = |line: &str| {
        let (id, source) = line.split_once(' ')?;
        Some((id.parse().ok()?, source.parse().ok()?))
    };
    let ids: Option<Sources> = lines.map(entry).collect();
    ids.filter(|ids| ids.len() == count)
}

impl LogDir {
    /// Marks the log of `id` as an incomplete copy of the one in the directory `source`. An earlier log with that id is
    /// deleted.
    pub fn begin_future(&self, id: TopicIdPartition, source: Uuid) -> Result<(), LogError> {
        self.begin_futures(&[id], source)
    }

    /// Like [`begin_future`](Self::begin_future), with one write for all logs.
    pub fn begin_futures(&self, logs: &[TopicIdPartition], source: Uuid) -> Result<(), LogError> {
        self.delete_logs(logs)?;
        self.change_futures(|ids| {
            ids.extend(logs.iter().map(|id| (*id, source)));
            !logs.is_empty()
        })
    }

    /// Makes the complete copy the partition's log. This is durable when the call returns.
    pub fn end_future(&self, id: TopicIdPartition) -> Result<(), LogError> {
        self.end_futures(&[id])
    }

    /// Like [`end_future`](Self::end_future), with one write for all logs.
    pub fn end_futures(&self, logs: &[TopicIdPartition]) -> Result<(), LogError> {
        self.forget_futures(&logs.iter().copied().collect())
    }

    /// The id of the directory that has the replica, if the log here is an incomplete copy.
    pub fn future_source(&self, id: TopicIdPartition) -> Option<Uuid> {
        self.futures.0.lock().get(&id).copied()
    }

    pub fn future_logs(&self) -> Vec<TopicIdPartition> {
        self.futures.0.lock().keys().copied().collect()
    }

    /// Removes logs from the list of copies.
    pub(super) fn forget_futures(&self, logs: &HashSet<TopicIdPartition>) -> Result<(), LogError> {
        self.change_futures(|ids| {
            let before = ids.len();
            ids.retain(|id, _| !logs.contains(id));
            ids.len() != before
        })
    }

    fn change_futures(&self, change: impl FnOnce(&mut Sources) -> bool) -> Result<(), LogError> {
        let mut ids = self.futures.0.lock();
        let mut changed = ids.clone();
        if change(&mut changed) {
            let path = self.shared.path.join(FILE);
            replace_file(&*self.shared.storage, &path, &encode(&changed), true)
                .map_err(|error| LogError::io("write", &path, error))?;
            *ids = changed;
        }
        Ok(())
    }
}
