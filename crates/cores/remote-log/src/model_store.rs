//! An object store in memory for one partition, shared by the model tests of this crate and of `strom-backup`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use strom_types::{LeaderEpoch, Offset, WallMs};

use crate::{Event, ListedObject, Manifest, ObjectId, RemoteSegment, Upload, UploadedSegment};

pub const RECORD_BYTES: u64 = 10;
/// In a segment, the value at an offset whose record compaction has removed.
pub const NO_RECORD: u64 = u64::MAX;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record {
    pub epoch: LeaderEpoch,
    pub value: u64,
    pub written_ms: i64,
}

/// The leader epochs of the records, which begin at `start`.
pub(crate) fn epochs_of(start: Offset, records: &[Record]) -> Vec<(LeaderEpoch, Offset)> {
    let mut epochs = Vec::new();
    for (record, offset) in records.iter().zip(start..) {
        crate::epochs::extend(&mut epochs, &[(record.epoch, offset)]);
    }
    epochs
}

#[derive(Clone, Debug)]
pub enum Content {
    Records(Vec<Record>),
    Manifest(Manifest),
}

#[derive(Debug)]
pub enum Request {
    Read,
    Upload(Upload, Vec<Record>),
    Write(Manifest),
    List,
    Delete(Vec<ObjectId>),
}

#[derive(Default)]
pub struct Store {
    pub objects: BTreeMap<ObjectId, (Content, WallMs)>,
}

impl Store {
    /// Carries out a request and returns the answer.
    pub fn apply(&mut self, request: Request, now: WallMs) -> Event {
        match request {
            Request::Read => Event::ManifestRead(self.newest().cloned()),
            Request::Upload(upload, records) => {
                let uploaded = uploaded(upload, &records);
                self.objects
                    .insert(upload.id.into(), (Content::Records(records), now));
                Event::Uploaded(uploaded)
            }
            Request::Write(manifest) => {
                let written = Manifest::decode(&Bytes::from(manifest.encode()));
                assert_eq!(written.as_ref(), Ok(&manifest), "it must be readable");
                self.objects
                    .insert(manifest.id.into(), (Content::Manifest(manifest), now));
                Event::ManifestWritten
            }
            Request::List => {
                let objects = self.objects.iter();
                let objects = objects.map(|(id, (content, modified))| ListedObject {
                    id: *id,
                    bytes: match (*id, content) {
                        (ObjectId::Segment(id), Content::Records(records)) => {
                            let end_offset = id.base_offset + Offset::try_from(records.len()).unwrap_or(0);
                            uploaded(Upload { id, end_offset }, records).segment.object_len
                        }
                        _ => 0,
                    },
                    modified: *modified,
                });
                Event::Listed {
                    objects: objects.collect(),
                    is_last: true,
                }
            }
            Request::Delete(ids) => {
                self.objects.retain(|id, _| !ids.contains(id));
                Event::Deleted
            }
        }
    }

    pub fn newest(&self) -> Option<&Manifest> {
        // Manifests come after all segments.
        match self.objects.last_key_value()? {
            (_, (Content::Manifest(manifest), _)) => Some(manifest),
            _ => None,
        }
    }

    /// The record that a reader of the segment finds.
    pub fn read(&self, segment: &RemoteSegment, offset: Offset) -> Option<Record> {
        let (Content::Records(records), _) = self.objects.get(&segment.id.into())? else {
            return None;
        };
        let at = usize::try_from(offset - segment.id.base_offset).ok()?;
        records.get(at).copied()
    }
}

/// Only the newest two manifests remain, what the newest one names, and the segments that it may lack.
pub fn nothing_is_left_over(store: &Store) -> Result<(), String> {
    let manifests = store
        .objects
        .keys()
        .filter(|id| matches!(id, ObjectId::Manifest(_)));
    let named = store.newest().into_iter().flat_map(|manifest| &manifest.segments);
    let needed: BTreeSet<ObjectId> = manifests
        .copied()
        .rev()
        .take(2)
        .chain(named.map(|segment| segment.id.into()))
        .collect();
    let may_be_unlisted = |id: &ObjectId| match (id, store.newest()) {
        (ObjectId::Segment(id), Some(manifest)) => {
            id.base_offset.max(manifest.log_start) < manifest.provenance.unlisted_end
        }
        _ => false,
    };
    let left = store
        .objects
        .keys()
        .filter(|id| !needed.contains(id) && !may_be_unlisted(id));
    let left: Vec<_> = left.collect();
    match left.as_slice() {
        [] => Ok(()),
        left => Err(format!("left over: {left:?}")),
    }
}

pub(crate) fn uploaded(upload: Upload, records: &[Record]) -> UploadedSegment {
    let records_len = records.len() as u64 * RECORD_BYTES;
    UploadedSegment {
        segment: RemoteSegment {
            id: upload.id,
            end_offset: upload.end_offset,
            records_len,
            object_len: records_len + 5,
            newest_ms: records.last().expect("no upload is empty").written_ms,
            has_gaps: records.iter().any(|record| record.value == NO_RECORD),
            batches_crc: None,
        },
        leader_epochs: epochs_of(upload.id.base_offset, records),
    }
}
