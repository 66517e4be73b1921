//! The file with the broker's copy of the cluster's metadata: a snapshot, and the entries that follow it.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use strom_types::{MetadataOffset, MetadataPosition};

use super::LogDir;
use super::meta::MetaProperties;
use crate::error::LogError;
use crate::storage::{read_file, remove_file_if_exists, write_all_at};

const FILE: &str = "cluster-metadata";
/// The first line continues with the cluster's id.
const VERSION_PREFIX: &str = "strom-cluster-metadata 1 ";
/// The snapshot of a million partitions takes about 37 MB.
const BYTES_MAX: u64 = 512 << 20;

/// The snapshot or an entry. The broker encodes the content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetadataFrame {
    pub position: MetadataPosition,
    pub content: Bytes,
}

/// Only one thread may write at a time. A write that lacks space or file handles leaves the earlier frames intact. Any other
/// error fails the directory.
pub struct MetadataFile<'a>(&'a LogDir);

impl LogDir {
    pub fn metadata_file(&self) -> MetadataFile<'_> {
        MetadataFile(self)
    }
}

impl MetadataFile<'_> {
    /// The cluster of a log directory that has this file. It does not take the directory's lock.
    pub fn peek_cluster_id(dir: &Path) -> Option<String> {
        let meta = MetaProperties::peek(dir).ok()??;
        meta.cluster_id.filter(|_| dir.join(FILE).exists())
    }

    /// The frames before the first damaged one. The file of another cluster has none.
    pub fn read(&self) -> Result<Vec<MetadataFrame>, LogError> {
        let path = self.path();
        let bytes = read_file(&*self.0.shared.storage, &path, BYTES_MAX);
        let bytes = bytes.map_err(|error| LogError::io("read", &path, error))?;
        let frames = bytes.and_then(|bytes| decode(&Bytes::from(bytes), self.0.cluster_id().as_deref()));
        Ok(frames.unwrap_or_default())
    }

    /// Replaces the file durably, and returns its size. `None` if that has failed.
    pub fn replace(&self, cluster_id: &str, snapshot: &MetadataFrame) -> Option<u64> {
        let mut bytes = format!("{VERSION_PREFIX}{cluster_id}\n").into_bytes();
        encode(snapshot, &mut bytes);
        let size = size_after(0, &bytes)?;
        let (storage, path) = (&*self.0.shared.storage, self.path());
        let tmp = path.with_extension("tmp");
        self.write(|| {
            remove_file_if_exists(storage, &tmp)?;
            let file = storage.create_private(&tmp)?;
            if let Err(error) = write_all_at(&*file, &bytes, 0).and_then(|()| file.sync_data()) {
                // The logs need the space.
                return remove_file_if_exists(storage, &tmp).and(Err(error));
            }
            storage.rename(&tmp, &path)?;
            storage.sync_dir(self.0.path())
        })
        .then_some(size)
    }

    /// Appends durably to the file of this `size`, and returns its new size. After `None`, the file must be replaced.
    pub fn append(&self, size: u64, entries: &[MetadataFrame]) -> Option<u64> {
        let mut bytes = Vec::new();
        for entry in entries {
            encode(entry, &mut bytes);
        }
        let new_size = size_after(size, &bytes)?;
        let file = self.0.shared.storage.open(&self.path(), false).ok()?;
        let is_unchanged = file.size().is_ok_and(|found| found == size);
        let append = || write_all_at(&*file, &bytes, size).and_then(|()| file.sync_data());
        (is_unchanged && self.write(append)).then_some(new_size)
    }

    /// Returns whether the file is gone.
    pub fn remove(&self) -> bool {
        let (storage, path) = (&*self.0.shared.storage, self.path());
        self.write(|| {
            remove_file_if_exists(storage, &path.with_extension("tmp"))?;
            remove_file_if_exists(storage, &path)?;
            storage.sync_dir(self.0.path())
        })
    }

    fn path(&self) -> PathBuf {
        self.0.path().join(FILE)
    }

    fn write(&self, write: impl FnOnce() -> io::Result<()>) -> bool {
        if !self.0.is_writable() {
            return false;
        }
        match write().map_err(|error| LogError::io("write", &self.path(), error)) {
            Ok(()) => return true,
            Err(error) if error.is_resource_shortage() => {
                tracing::debug!(%error, "cannot store the metadata");
            }
            Err(error) => self.0.fail(&error),
        }
        false
    }
}

fn size_after(size: u64, bytes: &[u8]) -> Option<u64> {
    let size = size.checked_add(u64::try_from(bytes.len()).ok()?)?;
    (size <= BYTES_MAX).then_some(size)
}

fn encode(frame: &MetadataFrame, out: &mut Vec<u8>) {
    let length = u64::try_from(frame.content.len()).unwrap_or(u64::MAX);
    let head = [frame.position.leadership, frame.position.index.get(), length].map(u64::to_be_bytes);
    out.extend_from_slice(head.as_flattened());
    out.extend_from_slice(&frame.content);
    out.extend_from_slice(&checksum(&head, &frame.content));
}

fn checksum(head: &[[u8; 8]; 3], content: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(head.as_flattened()), content).to_be_bytes()
}

fn decode(bytes: &Bytes, cluster_id: Option<&str>) -> Option<Vec<MetadataFrame>> {
    let mut parts = bytes
        .strip_prefix(VERSION_PREFIX.as_bytes())?
        .splitn(2, |byte| *byte == b'\n');
    let (stored_id, mut rest) = (parts.next()?, parts.next()?);
    if cluster_id.is_some_and(|own| own.as_bytes() != stored_id) {
        return None;
    }
    let mut frames = Vec::new();
    while let Some((frame, after)) = decode_frame(bytes, rest) {
        frames.push(frame);
        rest = after;
    }
    Some(frames)
}

fn decode_frame<'a>(file: &Bytes, rest: &'a [u8]) -> Option<(MetadataFrame, &'a [u8])> {
    let (leadership, rest) = rest.split_first_chunk::<8>()?;
    let (index, rest) = rest.split_first_chunk::<8>()?;
    let (length, rest) = rest.split_first_chunk::<8>()?;
    let (content, rest) = rest.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)?;
    let (crc, rest) = rest.split_first_chunk::<4>()?;
    let frame = MetadataFrame {
        position: MetadataPosition {
            leadership: u64::from_be_bytes(*leadership),
            index: MetadataOffset(u64::from_be_bytes(*index)),
        },
        content: file.slice_ref(content),
    };
    (*crc == checksum(&[*leadership, *index, *length], content)).then_some((frame, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_or_torn_file_has_the_frames_before_the_damage() {
        let frames = [1, 2].map(|index| MetadataFrame {
            position: MetadataPosition {
                leadership: 7,
                index: MetadataOffset(index),
            },
            content: Bytes::from_static(b"records"),
        });
        let mut bytes = format!("{VERSION_PREFIX}a\n").into_bytes();
        encode(&frames[0], &mut bytes);
        let second = bytes.len();
        encode(&frames[1], &mut bytes);
        let read =
            |bytes: &[u8], id: &str| decode(&Bytes::copy_from_slice(bytes), Some(id)).unwrap_or_default();
        assert_eq!(read(&bytes, "a"), frames);
        assert!(read(&bytes, "b").is_empty());
        for at in 0..bytes.len() {
            let (intact, mut changed) = (&frames[..usize::from(at >= second)], bytes.clone());
            changed[at] ^= 0x80;
            assert_eq!(read(&bytes[..at], "a"), intact);
            assert_eq!(read(&changed, "a"), intact);
        }
    }
}
