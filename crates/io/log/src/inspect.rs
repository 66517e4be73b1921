//! Reads the files of partitions without a running broker, and without changing anything.

mod batches;
mod verify;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Buf;
use strom_types::{LeaderEpoch, Offset};
use thiserror::Error;

use crate::aborted;
use crate::format::leader_epoch_checkpoint::{EPOCH_FILE, LeaderEpochCheckpoint};
use crate::index::{INDEX_BYTES_MAX, OFFSET_ENTRY_LEN, TIME_ENTRY_LEN};
use crate::partition_dirs::PARTITION_METADATA;
use crate::producers::{AbortedTransaction, ProducerState, decode_snapshot};
use crate::segment::{Seal, offset_of_name};
use crate::trash::SEGMENT_EXTENSION;

pub use batches::{Batches, PlacedBatch};
pub use verify::{VerifyReport, verify};

/// Maximum depth of partitions below the given path.
const DEPTH_MAX: usize = 2;

/// Whether these bytes are an intact snapshot of producers.
pub fn is_producer_snapshot(bytes: &[u8]) -> bool {
    decode_snapshot(bytes).is_some()
}

/// What is wrong with a file, and where.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{}: byte {position}: {what}", path.display())]
pub struct Fault {
    pub path: PathBuf,
    pub position: u64,
    pub what: String,
}

impl Fault {
    fn new(path: &Path, position: u64, what: impl Into<String>) -> Self {
        Fault {
            path: path.to_owned(),
            position,
            what: what.into(),
        }
    }

    fn io(path: &Path, position: u64, error: &io::Error) -> Self {
        Fault::new(path, position, format!("cannot read the file: {error}"))
    }
}

/// The contents of one file.
#[derive(Debug)]
pub enum Contents {
    /// `.log`
    Batches(Batches),
    /// `.index`: the last offsets of batches, and the positions where they begin.
    Offsets(Vec<(Offset, u64)>),
    /// `.timeindex`: the newest timestamps so far, and the last offsets of their batches.
    Times(Vec<(i64, Offset)>),
    /// `.txnindex`
    Aborted(Vec<AbortedTransaction>),
    /// `.seal`: the length of the complete segment. Files of older versions do not have it.
    Seal { log_bytes: Option<u64> },
    /// `.snapshot`
    Producers(Vec<ProducerState>),
    /// `leader-epoch-checkpoint`: the offsets at which epochs begin.
    Epochs(Vec<(LeaderEpoch, Offset)>),
}

/// Reads a file. `None` if it is not one of a partition's files.
pub fn open(path: &Path) -> Result<Option<Contents>, Fault> {
    let name = name_of(path);
    let base = |suffix| offset_of_name(&name, suffix);
    let contents = if base("log").or(base(SEGMENT_EXTENSION)).is_some() {
        Contents::Batches(Batches::open(path)?)
    } else if let Some(base) = base("index") {
        Contents::Offsets(offsets(path, base)?)
    } else if let Some(base) = base("timeindex") {
        Contents::Times(times(path, base)?)
    } else if let Some(base) = base("txnindex") {
        Contents::Aborted(aborted(path, base)?)
    } else if base("seal").is_some() {
        let log_bytes = read_seal(path)?.log_bytes;
        Contents::Seal { log_bytes }
    } else if base("snapshot").is_some() {
        let producers = decode_snapshot(&read(path)?)
            .ok_or_else(|| Fault::new(path, 0, "not a producer snapshot, or damaged"))?;
        Contents::Producers(producers.states())
    } else if name == EPOCH_FILE {
        let state = LeaderEpochCheckpoint::decode(&read(path)?)
            .ok_or_else(|| Fault::new(path, 0, "not a leader epoch checkpoint, or damaged"))?;
        Contents::Epochs(state.epochs.entries().to_vec())
    } else {
        return Ok(None);
    };
    Ok(Some(contents))
}

/// The directories at or below `path` that hold segments, sorted by path.
pub fn partitions(path: &Path) -> Result<Vec<PathBuf>, Fault> {
    let mut found = Vec::new();
    collect(path, DEPTH_MAX, &mut found)?;
    found.sort();
    Ok(found)
}

fn collect(path: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<(), Fault> {
    let entries = entries(path)?;
    if entries
        .iter()
        .any(|entry| offset_of_name(&name_of(entry), "log").is_some())
    {
        found.push(path.to_owned());
    } else if depth > 0 {
        for entry in entries.iter().filter(|entry| entry.is_dir()) {
            collect(entry, depth - 1, found)?;
        }
    }
    Ok(())
}

/// The topic that a partition's directory belongs to, if its file names it.
pub fn topic_of(partition: &Path) -> Option<String> {
    let text = fs::read_to_string(partition.join(PARTITION_METADATA)).ok()?;
    let topic = text.lines().find_map(|line| line.strip_prefix("topic: "))?;
    Some(topic.to_owned())
}

/// A directory's entries, sorted by name.
pub fn entries(path: &Path) -> Result<Vec<PathBuf>, Fault> {
    let list =
        || -> io::Result<Vec<PathBuf>> { fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect() };
    let mut entries = list().map_err(|error| Fault::io(path, 0, &error))?;
    entries.sort();
    Ok(entries)
}

fn name_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Reads a file of limited size.
fn read(path: &Path) -> Result<Vec<u8>, Fault> {
    let bytes = fs::metadata(path).and_then(|about| match about.len() {
        len if len > INDEX_BYTES_MAX => Err(io::Error::other(format!(
            "{len} bytes, more than an index may have"
        ))),
        _ => fs::read(path),
    });
    bytes.map_err(|error| Fault::io(path, 0, &error))
}

/// Like [`read`], but a missing file is empty. Index files may be missing.
fn read_if_there(path: &Path) -> Result<Vec<u8>, Fault> {
    if path.exists() { read(path) } else { Ok(Vec::new()) }
}

fn offsets(path: &Path, base: Offset) -> Result<Vec<(Offset, u64)>, Fault> {
    let entry = |bytes: &mut &[u8]| Some((bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?));
    let entries = rising(path, OFFSET_ENTRY_LEN, entry, |last, next| {
        last.0 < next.0 && last.1 < next.1
    })?;
    let entries = entries.into_iter();
    Ok(entries
        .map(|(offset, position)| (base.saturating_add(offset.into()), position.into()))
        .collect())
}

fn times(path: &Path, base: Offset) -> Result<Vec<(i64, Offset)>, Fault> {
    let entry = |bytes: &mut &[u8]| Some((bytes.try_get_i64().ok()?, bytes.try_get_u32().ok()?));
    let entries = rising(path, TIME_ENTRY_LEN, entry, |last, next| {
        last.0 < next.0 && last.1 < next.1
    })?;
    let entries = entries.into_iter();
    Ok(entries
        .map(|(timestamp, offset)| (timestamp, base.saturating_add(offset.into())))
        .collect())
}

/// Reads the entries of an index, each of them `len` bytes long.
fn rising<T>(
    path: &Path,
    len: usize,
    entry: impl Fn(&mut &[u8]) -> Option<T>,
    follows: impl Fn(&T, &T) -> bool,
) -> Result<Vec<T>, Fault> {
    let bytes = read(path)?;
    let mut rest = bytes.as_slice();
    let mut entries: Vec<T> = Vec::with_capacity(bytes.len() / len);
    while !rest.is_empty() {
        let position = (bytes.len() - rest.len()) as u64;
        let Some(next) = entry(&mut rest) else {
            return Err(Fault::new(
                path,
                position,
                format!("incomplete entry: each has {len} bytes"),
            ));
        };
        if entries.last().is_some_and(|last| !follows(last, &next)) {
            return Err(Fault::new(
                path,
                position,
                "the entry does not follow the one before it",
            ));
        }
        entries.push(next);
    }
    Ok(entries)
}

fn aborted(path: &Path, base: Offset) -> Result<Vec<AbortedTransaction>, Fault> {
    aborted::decode(&read(path)?, base, Offset::MAX)
        .ok_or_else(|| Fault::new(path, 0, "not an index of aborted transactions, or damaged"))
}

fn read_seal(path: &Path) -> Result<Seal, Fault> {
    Seal::decode(&read(path)?).ok_or_else(|| Fault::new(path, 0, "not a segment seal, or damaged"))
}
