//! A broker's registration in the image, and its record.

use strom_proto::convert::MalformedField;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, DirectoryIndex, MetadataOffset};
use uuid::Uuid;

use super::partition::{uuid, uuid_bytes};
use crate::features::FeatureRange;

/// One log directory of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogDirectory {
    /// The id in `meta.properties`. A new disk has a new id.
    pub id: Uuid,
    pub index: DirectoryIndex,
    pub online: bool,
    pub full: bool,
    pub cordoned: bool,
}

impl LogDirectory {
    pub(crate) fn from_record(record: &v1::LogDirectory) -> Result<Self, MalformedField> {
        let index = u16::try_from(record.index).ok().map(DirectoryIndex);
        Ok(LogDirectory {
            id: uuid(&record.directory_id)?,
            index: index
                .filter(|index| *index != DirectoryIndex::UNPLACED)
                .ok_or(MalformedField { field: "index" })?,
            online: record.online,
            full: record.full,
            cordoned: record.cordoned,
        })
    }

    fn to_record(self) -> v1::LogDirectory {
        v1::LogDirectory {
            directory_id: uuid_bytes(&self.id),
            online: self.online,
            index: self.index.get().into(),
            full: self.full,
            cordoned: self.cordoned,
        }
    }
}

/// The registration of a broker process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerImage {
    pub id: BrokerId,
    /// The index of the entry that registered it.
    pub epoch: BrokerEpoch,
    pub incarnation: Uuid,
    pub rack: Option<String>,
    /// Address for other services: `host:port` or `unix:///path`.
    pub endpoint: String,
    pub directories: Vec<LogDirectory>,
    /// Out of service: it leads no partition, and is in no ISR with other replicas.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// Its disk is full. It refuses appends, and leads only partitions that no other replica can lead.
    pub disk_full: bool,
    /// Its links are slow or broken. It leads only partitions that no other replica can lead, and is only in ISRs that
    /// would be too small without it.
    pub demoted: bool,
    /// The epoch of its last clean shutdown. `NONE` after a crash.
    pub previous_clean_epoch: BrokerEpoch,
    /// Levels of `strom.version` that its process supports.
    pub features: FeatureRange,
}

impl BrokerImage {
    /// Whether it may lead partitions and join ISRs.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether all its directories are offline.
    pub fn has_no_directory(&self) -> bool {
        !self.directories.is_empty() && self.directories.iter().all(|dir| !dir.online)
    }

    /// Whether all online directories fulfil the condition, and there is at least one.
    pub(crate) fn all_online(&self, are: fn(&LogDirectory) -> bool) -> bool {
        let mut online = self.directories.iter().filter(|dir| dir.online).peekable();
        online.peek().is_some() && online.all(are)
    }

    pub fn directory(&self, index: DirectoryIndex) -> Option<&LogDirectory> {
        self.directories.iter().find(|dir| dir.index == index)
    }

    /// Whether the metadata must contain the directories of its replicas.
    pub(crate) fn has_several_directories(&self) -> bool {
        self.directories
            .iter()
            .any(|dir| dir.index != DirectoryIndex::FIRST)
    }

    pub(crate) fn from_record(
        record: &v1::BrokerRecord,
        index: MetadataOffset,
    ) -> Result<Self, MalformedField> {
        let of_entry = i64::try_from(index.get()).map_err(|_| MalformedField { field: "index" })?;
        Ok(BrokerImage {
            id: broker_id(record.broker_id)?,
            epoch: BrokerEpoch(record.broker_epoch.unwrap_or(of_entry)),
            incarnation: uuid(&record.incarnation)?,
            rack: (!record.rack.is_empty()).then(|| record.rack.clone()),
            endpoint: record.endpoint.clone(),
            directories: directories(&record.directories)?,
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            disk_full: record.disk_full,
            demoted: record.demoted,
            previous_clean_epoch: BrokerEpoch(record.previous_clean_epoch),
            features: FeatureRange::from_proto(record.features),
        })
    }

    pub(super) fn with_state(&self, record: &v1::BrokerStateRecord) -> Result<Self, MalformedField> {
        Ok(BrokerImage {
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            disk_full: record.disk_full,
            demoted: record.demoted,
            directories: directories(&record.directories)?,
            features: record
                .features
                .map_or(self.features, |range| FeatureRange::from_proto(Some(range))),
            ..self.clone()
        })
    }

    pub(crate) fn to_record(&self) -> v1::BrokerRecord {
        v1::BrokerRecord {
            broker_id: self.id.get(),
            incarnation: uuid_bytes(&self.incarnation),
            rack: self.rack.clone().unwrap_or_default(),
            endpoint: self.endpoint.clone(),
            directories: directory_records(&self.directories),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            previous_clean_epoch: self.previous_clean_epoch.get(),
            disk_full: self.disk_full,
            demoted: self.demoted,
            broker_epoch: Some(self.epoch.get()),
            features: Some(self.features.to_proto()),
        }
    }

    /// The record of its state.
    pub(crate) fn to_state_record(&self) -> v1::BrokerStateRecord {
        v1::BrokerStateRecord {
            broker_id: self.id.get(),
            broker_epoch: self.epoch.get(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            disk_full: self.disk_full,
            demoted: self.demoted,
            directories: directory_records(&self.directories),
            features: Some(self.features.to_proto()),
        }
    }
}

pub(super) fn broker_id(number: i32) -> Result<BrokerId, MalformedField> {
    if number < 0 {
        return Err(MalformedField { field: "broker_id" });
    }
    Ok(BrokerId(number))
}

fn directories(records: &[v1::LogDirectory]) -> Result<Vec<LogDirectory>, MalformedField> {
    records.iter().map(LogDirectory::from_record).collect()
}

fn directory_records(directories: &[LogDirectory]) -> Vec<v1::LogDirectory> {
    directories.iter().copied().map(LogDirectory::to_record).collect()
}
