//! What keeps one wrong disk, clock or address from deleting data: the lineage, the positions of log directories, the
//! cluster time, the id of the object store, and safe mode.

use std::sync::Arc;

use imbl::OrdMap;
use strom_proto::convert::MalformedField;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::MetadataPosition;
use uuid::Uuid;

use super::partition::{uuid, uuid_bytes};
use super::{Lineage, Witnesses};

/// Empty below feature level 10.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Safeguards {
    pub lineage: Lineage,
    pub witnesses: Witnesses,
    /// What each log directory had stored, some time ago.
    pub(crate) directory_positions: DirectoryPositions,
    pub cluster_time: Option<v1::ClusterTimeRecord>,
    pub(crate) settings: Option<Arc<v1::ClusterSettingsRecord>>,
    pub safe_mode: Option<v1::SafeMode>,
    /// Brokers use their object store only if it has the marker with this id.
    pub store_id: Option<Uuid>,
    /// A restore point in that store which the cluster wrote before it returned to older disks. It has used the same leader
    /// epochs for other records since, so it never writes to that store again.
    pub other_run: Option<v1::StoredRestorePoint>,
}

/// By the id of the directory.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct DirectoryPositions(pub(crate) OrdMap<Uuid, MetadataPosition>);

impl DirectoryPositions {
    pub(crate) fn parse(directories: &[v1::DirectoryPosition]) -> Result<Self, MalformedField> {
        let parse = |directory: &v1::DirectoryPosition| {
            let position = directory.position.ok_or(MalformedField { field: "position" })?;
            Ok((uuid(&directory.directory_id)?, MetadataPosition::from(position)))
        };
        directories.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Whether the directory is behind the position that it had `reported`. It is then an old copy, and lacks records.
    pub(crate) fn is_behind(&self, reported: &Self, directory: Uuid) -> bool {
        let index = |positions: &Self| positions.0.get(&directory).map(|position| position.index);
        index(self) < index(reported)
    }

    pub(crate) fn to_record(&self) -> Record {
        let directories = self.0.iter().map(|(id, position)| v1::DirectoryPosition {
            directory_id: uuid_bytes(id),
            position: Some((*position).into()),
        });
        Record::DirectoryPositions(v1::DirectoryPositionsRecord {
            directories: directories.collect(),
        })
    }
}

impl Safeguards {
    pub(crate) fn apply_safe_mode(&mut self, safe_mode: Option<v1::SafeMode>) {
        self.safe_mode = safe_mode;
        // Lost metadata may have enabled the backup of any topic.
        if safe_mode.is_some() {
            self.witnesses.never_backed_up.clear();
        }
    }

    pub fn is_safe_mode(&self) -> bool {
        self.safe_mode.is_some()
    }

    /// Whether a broker has seen entries that this metadata lacks.
    pub fn has_lost_metadata(&self) -> bool {
        self.safe_mode
            .is_some_and(|safe_mode| safe_mode.cause() == v1::safe_mode::Cause::LostMetadata)
    }

    pub(crate) fn apply_object_store(
        &mut self,
        record: &v1::ObjectStoreRecord,
    ) -> Result<(), MalformedField> {
        self.other_run = record.other_run;
        let id = uuid(&record.store_id)?;
        // Another store does not have the manifests.
        if self.store_id.replace(id).is_some_and(|former| former != id) {
            self.witnesses.manifests.clear();
        }
        Ok(())
    }

    pub(crate) fn object_store_record(id: Uuid, other_run: Option<v1::StoredRestorePoint>) -> Record {
        Record::ObjectStore(v1::ObjectStoreRecord {
            store_id: uuid_bytes(&id),
            other_run,
        })
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = Record> + use<> {
        let (directories, safe_mode) = (&self.directory_positions, self.safe_mode);
        let records = [
            self.lineage.to_record().map(Record::Lineage),
            (!directories.0.is_empty()).then(|| directories.to_record()),
            self.cluster_time.clone().map(Record::ClusterTime),
            self.settings.as_deref().cloned().map(Record::ClusterSettings),
            safe_mode.map(|_| Record::SafeMode(v1::SafeModeRecord { safe_mode })),
            self.store_id
                .map(|id| Self::object_store_record(id, self.other_run)),
        ];
        records.into_iter().flatten().chain(self.witnesses.to_records())
    }
}
