//! `meta.properties`, which identifies the directory, and the clean-shutdown marker.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use strom_types::{BrokerEpoch, DirectoryIndex};
use uuid::Uuid;

use crate::checksummed_text::{number, verified_lines, with_checksum};
use crate::error::LogError;
use crate::storage::{Storage, read_file, remove_file_if_exists, replace_file};

const META_FILE: &str = "meta.properties";
const META_BYTES_MAX: u64 = 64 << 10;
const CLEAN_FILE: &str = ".clean-shutdown";
const CLEAN_VERSION_LINE: &str = "strom-clean-shutdown 1";

/// One directory of a broker, as the broker's other directories remember it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KnownDirectory {
    pub(crate) index: DirectoryIndex,
    pub(crate) id: Uuid,
    pub(crate) path: PathBuf,
}

/// The contents of `meta.properties`: Kafka's keys, version 1, and some of our own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MetaProperties {
    pub(crate) cluster_id: Option<String>,
    pub(crate) node_id: i32,
    pub(crate) directory_id: Uuid,
    /// `broker.epoch`: the epoch of the last registration.
    pub(crate) broker_epoch: Option<BrokerEpoch>,
    /// `keep.strays`: the controllers have lost metadata, so a log without a partition may be the only copy of its
    /// records.
    pub(crate) keep_strays: bool,
    /// `promised.timeline`: a recovery has made the broker refuse the metadata of earlier timelines.
    pub(crate) promised_timeline: u64,
    /// `directory.index`. Missing in the first directory of a broker.
    pub(crate) index: DirectoryIndex,
    /// `directory.N`: all directories that the broker was registered with, if there are several.
    pub(crate) known: Vec<KnownDirectory>,
}

impl MetaProperties {
    /// Reads a directory's identity without taking its lock. `None` for a new directory.
    pub(crate) fn peek(dir: &Path) -> Result<Option<Self>, LogError> {
        let path = dir.join(META_FILE);
        let read = || {
            let mut bytes = Vec::new();
            let file = std::fs::File::open(&path)?;
            file.take(META_BYTES_MAX).read_to_end(&mut bytes)?;
            Ok::<_, io::Error>(bytes)
        };
        match read() {
            Ok(bytes) => Self::read(&path, &bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(LogError::io("read", &path, error)),
        }
    }

    fn read(path: &Path, bytes: &[u8]) -> Result<Self, LogError> {
        Self::parse(bytes).ok_or_else(|| LogError::Malformed {
            path: path.to_owned(),
            what: "not a meta.properties of version 1 with node.id and directory.id".to_owned(),
        })
    }

    /// Reads the file and checks that the directory belongs to this node. Writes the file if it is missing or lacks the
    /// cluster's id.
    pub(crate) fn open(
        storage: &dyn Storage,
        dir: &Path,
        cluster_id: Option<&str>,
        (node_id, index): (i32, DirectoryIndex),
    ) -> Result<Self, LogError> {
        let path = dir.join(META_FILE);
        let bytes =
            read_file(storage, &path, META_BYTES_MAX).map_err(|error| LogError::io("read", &path, error))?;
        let found = match bytes {
            None => None,
            Some(bytes) => Some(MetaProperties::read(&path, &bytes)?),
        };
        let mut meta = match &found {
            Some(meta) => meta.clone(),
            None => MetaProperties {
                cluster_id: None,
                node_id,
                directory_id: Uuid::new_v4(),
                broker_epoch: None,
                keep_strays: false,
                promised_timeline: 0,
                index,
                known: Vec::new(),
            },
        };
        if meta.node_id != node_id {
            return Err(mismatch(
                &path,
                "node.id",
                meta.node_id.to_string(),
                node_id.to_string(),
            ));
        }
        meta.set_cluster_id(&path, cluster_id)?;
        if found.as_ref() != Some(&meta) {
            meta.write(storage, dir)?;
        }
        Ok(meta)
    }

    /// Sets the cluster's id, or checks it if there is one.
    pub(crate) fn set_cluster_id(&mut self, path: &Path, cluster_id: Option<&str>) -> Result<(), LogError> {
        match (&self.cluster_id, cluster_id) {
            (Some(found), Some(expected)) if found != expected => {
                Err(mismatch(path, "cluster.id", found.clone(), expected.to_owned()))
            }
            (None, Some(new)) => {
                self.cluster_id = Some(new.to_owned());
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Whether the epoch of a new registration suggests lost metadata. It is an index in the metadata log, so it falls only
    /// if that log was lost. If the log was recovered, the epoch belongs to a later timeline.
    pub(crate) fn suggests_loss(&self, epoch: BrokerEpoch) -> bool {
        self.broker_epoch
            .is_some_and(|last| epoch <= last || epoch.timeline() > last.timeline())
    }

    pub(crate) fn write(&self, storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
        let mut text = format!(
            "version=1\nnode.id={}\ndirectory.id={}\n",
            self.node_id, self.directory_id
        );
        if let Some(cluster_id) = &self.cluster_id {
            text.push_str(&format!("cluster.id={cluster_id}\n"));
        }
        if let Some(epoch) = self.broker_epoch {
            text.push_str(&format!("broker.epoch={epoch}\n"));
        }
        if self.keep_strays {
            text.push_str("keep.strays=true\n");
        }
        if self.promised_timeline > 0 {
            text.push_str(&format!("promised.timeline={}\n", self.promised_timeline));
        }
        if self.index != DirectoryIndex::FIRST {
            text.push_str(&format!("directory.index={}\n", self.index));
        }
        for KnownDirectory { index, id, path } in &self.known {
            text.push_str(&format!("directory.{index}={id} {}\n", path.display()));
        }
        let path = dir.join(META_FILE);
        replace_file(storage, &path, text.as_bytes(), true)
            .map_err(|error| LogError::io("write", &path, error))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let value = |key: &str| {
            text.lines()
                .find_map(|line| line.split_once('=').filter(|(k, _)| k.trim() == key))
                .map(|(_, v)| v.trim())
        };
        if value("version")? != "1" {
            return None;
        }
        Some(MetaProperties {
            cluster_id: value("cluster.id").map(str::to_owned),
            node_id: value("node.id")?.parse().ok()?,
            directory_id: value("directory.id")?.parse().ok()?,
            broker_epoch: match value("broker.epoch") {
                Some(epoch) => Some(BrokerEpoch(epoch.parse().ok()?)),
                None => None,
            },
            keep_strays: value("keep.strays") == Some("true"),
            promised_timeline: value("promised.timeline").unwrap_or("0").parse().ok()?,
            index: match value("directory.index") {
                Some(index) => DirectoryIndex(index.parse().ok()?),
                None => DirectoryIndex::FIRST,
            },
            known: text.lines().filter_map(known_directory).collect(),
        })
    }
}

fn known_directory(line: &str) -> Option<KnownDirectory> {
    let (index, rest) = line.strip_prefix("directory.")?.split_once('=')?;
    let (id, path) = rest.split_once(' ')?;
    Some(KnownDirectory {
        index: DirectoryIndex(index.parse().ok()?),
        id: id.parse().ok()?,
        path: path.into(),
    })
}

fn mismatch(path: &Path, key: &'static str, found: String, expected: String) -> LogError {
    LogError::MetaMismatch {
        path: path.to_owned(),
        key,
        found,
        expected,
    }
}

/// Reads the marker that the last process left if it stopped cleanly, and removes it durably, because it must not
/// survive the first change. Returns the broker epoch and the sequence of the matching checkpoint.
pub(crate) fn take_clean_marker(
    storage: &dyn Storage,
    dir: &Path,
) -> Result<Option<(BrokerEpoch, u64)>, LogError> {
    let path = dir.join(CLEAN_FILE);
    let take = || -> io::Result<Option<Vec<u8>>> {
        let bytes = read_file(storage, &path, META_BYTES_MAX)?;
        if bytes.is_some() {
            remove_file_if_exists(storage, &path)?;
            storage.sync_dir(dir)?;
        }
        Ok(bytes)
    };
    let bytes = take().map_err(|error| LogError::io("take", &path, error))?;
    Ok(bytes.and_then(|bytes| {
        let mut lines = verified_lines(&bytes)?;
        if lines.next()? != CLEAN_VERSION_LINE {
            return None;
        }
        Some((
            BrokerEpoch(number(lines.next(), "broker-epoch")?),
            number(lines.next(), "checkpoint-seq")?,
        ))
    }))
}

/// Writes the marker, as the last action of a clean stop.
pub(crate) fn write_clean_marker(
    storage: &dyn Storage,
    dir: &Path,
    epoch: BrokerEpoch,
    seq: u64,
) -> Result<(), LogError> {
    let path = dir.join(CLEAN_FILE);
    let text = format!("{CLEAN_VERSION_LINE}\nbroker-epoch {epoch}\ncheckpoint-seq {seq}\n");
    replace_file(storage, &path, &with_checksum(text), true)
        .map_err(|error| LogError::io("write", &path, error))
}
