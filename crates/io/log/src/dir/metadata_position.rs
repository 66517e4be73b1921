//! The last entry of the metadata log that the directory has seen. It shows whether the directory or the controllers'
//! disks are old copies.

use std::path::Path;

use strom_types::{BrokerEpoch, MetadataOffset, MetadataPosition};

use super::LogDir;
use super::meta::MetaProperties;
use crate::checksummed_text::{number, value, verified_lines, with_checksum};
use crate::error::LogError;
use crate::storage::{Storage, read_file, replace_file};

/// A directory without a position counts as an old copy, and its replicas cannot lead. One damaged file must not cause that.
const FILES: [&str; 2] = ["metadata-position", "metadata-position-copy"];
const VERSION_LINE: &str = "strom-metadata-position 1";
const BYTES_MAX: u64 = 4 << 10;

/// The later position of the intact files. Fails only if there is none, and a file cannot be read.
pub(super) fn read(
    storage: &dyn Storage,
    dir: &Path,
    cluster_id: Option<&str>,
) -> Result<Option<MetadataPosition>, LogError> {
    match FILES.map(|name| read_one(storage, &dir.join(name), cluster_id)) {
        [Ok(first), Ok(second)] => Ok(first
            .into_iter()
            .chain(second)
            .max_by_key(|position| position.index)),
        [Ok(Some(position)), Err(error)] | [Err(error), Ok(Some(position))] => {
            tracing::warn!(%error, "using the other copy of the metadata position");
            Ok(Some(position))
        }
        [Err(error), _] | [_, Err(error)] => Err(error),
    }
}

/// A file that is damaged or belongs to another cluster counts as missing.
fn read_one(
    storage: &dyn Storage,
    path: &Path,
    cluster_id: Option<&str>,
) -> Result<Option<MetadataPosition>, LogError> {
    let bytes = read_file(storage, path, BYTES_MAX).map_err(|error| LogError::io("read", path, error))?;
    let position = bytes.as_deref().and_then(|bytes| parse(bytes, cluster_id));
    if bytes.is_some() && position.is_none() {
        tracing::warn!(path = %path.display(), "a copy of the metadata position is damaged, and is ignored");
    }
    Ok(position)
}

fn parse(bytes: &[u8], cluster_id: Option<&str>) -> Option<MetadataPosition> {
    let mut lines = verified_lines(bytes)?;
    lines.next().filter(|line| *line == VERSION_LINE)?;
    let position = MetadataPosition {
        leadership: number(lines.next(), "leadership")?,
        index: MetadataOffset(number(lines.next(), "index")?),
    };
    let ids = value(lines.next(), "cluster").zip(cluster_id);
    ids.is_none_or(|(stored, own)| stored == own).then_some(position)
}

impl LogDir {
    /// The last position that was stored durably.
    pub fn metadata_position(&self) -> Option<MetadataPosition> {
        *self.metadata_position.lock()
    }

    /// The latest timeline of the metadata that the directory has seen.
    pub fn seen_timeline(&self) -> u64 {
        let registered = self.meta.lock().broker_epoch.map(BrokerEpoch::timeline);
        let stored = self.metadata_position().map(|position| position.index.timeline());
        registered.max(stored).unwrap_or(0)
    }

    /// The timeline of the last [promise](Self::promise), or 0.
    pub fn promised_timeline(&self) -> u64 {
        self.meta.lock().promised_timeline
    }

    /// Stores durably that the broker refuses the metadata of earlier timelines.
    pub fn promise(&self, timeline: u64) -> Result<(), LogError> {
        self.change_meta(|meta| meta.promised_timeline = meta.promised_timeline.max(timeline))
    }

    /// Changes `meta.properties`. After an error, this process keeps the old values.
    pub(super) fn change_meta(&self, change: impl FnOnce(&mut MetaProperties)) -> Result<(), LogError> {
        if !self.is_writable() {
            return Err(LogError::DirFailed {
                path: self.shared.path.clone(),
                reason: "it is closed or offline".to_owned(),
            });
        }
        let mut meta = self.meta.lock();
        let mut changed = meta.clone();
        change(&mut changed);
        changed.write(&*self.shared.storage, &self.shared.path)?;
        *meta = changed;
        Ok(())
    }

    pub(super) fn is_writable(&self) -> bool {
        self.failure().is_none() && self.lock.lock().is_some()
    }

    /// Only one thread may call this. A full disk keeps its old position, and any other error fails the directory.
    pub fn store_metadata_position(&self, position: MetadataPosition) {
        if !self.is_writable() || self.metadata_position() == Some(position) {
            return;
        }
        let MetadataPosition { leadership, index } = position;
        let cluster_id = self.meta.lock().cluster_id.clone();
        let cluster = cluster_id.map(|id| format!("cluster {id}\n")).unwrap_or_default();
        let text = format!("{VERSION_LINE}\nleadership {leadership}\nindex {index}\n{cluster}");
        let bytes = with_checksum(text);
        let written = FILES.iter().try_for_each(|name| {
            let path = self.shared.path.join(name);
            replace_file(&*self.shared.storage, &path, &bytes, true)
                .map_err(|error| LogError::io("write", &path, error))
        });
        // The broker reports a position only once both files have it.
        match written {
            Ok(()) => *self.metadata_position.lock() = Some(position),
            Err(error) if error.is_resource_shortage() => {
                tracing::debug!(%error, "cannot store the position of the metadata");
            }
            Err(error) => self.fail(&error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_of_another_cluster_is_ignored() {
        let bytes = with_checksum(format!("{VERSION_LINE}\nleadership 1\nindex 2\ncluster a\n"));
        let is_used = [None, Some("a"), Some("b")].map(|own| parse(&bytes, own).is_some());
        assert_eq!(is_used, [true, true, false]);
    }
}
