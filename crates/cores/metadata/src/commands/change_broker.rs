//! Changes of a registered broker's state: fencing, unfencing, controlled shutdown, offline directories and full disks.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerEpoch, BrokerId};
use uuid::Uuid;

use super::{CommandError, Context, Reply, broken, check_broker_epoch};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::{BrokerExit, Event};
use crate::damaged_replica::DamagedReplica;
use crate::features::FeatureRange;
use crate::image::{BrokerImage, ImageError, LogDirectory};

/// The new state of a broker. Within a broker epoch, a controlled shutdown cannot be cancelled and an offline directory
/// stays offline.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerChange {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// `None` = unchanged.
    pub disk_full: Option<bool>,
    pub offline_directories: Vec<Uuid>,
    /// New states of directories. Others are unchanged.
    pub directories: Vec<LogDirectory>,
    /// `None` = unchanged.
    pub features: Option<FeatureRange>,
}

impl BrokerChange {
    /// Fences the broker.
    pub fn fence(broker: BrokerId, epoch: BrokerEpoch) -> Self {
        BrokerChange {
            broker,
            epoch,
            fenced: true,
            in_controlled_shutdown: false,
            disk_full: None,
            offline_directories: Vec::new(),
            directories: Vec::new(),
            features: None,
        }
    }

    /// The broker after the change.
    pub(crate) fn applied_to(&self, broker: &BrokerImage) -> BrokerImage {
        let mut after = broker.clone();
        after.fenced = self.fenced;
        after.in_controlled_shutdown |= self.in_controlled_shutdown;
        after.disk_full = self.disk_full.unwrap_or(after.disk_full);
        after.features = self.features.unwrap_or(after.features);
        for directory in &mut after.directories {
            directory.online &= !self.offline_directories.contains(&directory.id);
            if let Some(new) = self.directories.iter().find(|new| new.id == directory.id) {
                directory.online &= new.online;
                (directory.full, directory.cordoned) = (new.full, new.cordoned);
            }
        }
        after
    }
}

pub(super) fn change_broker(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    change: &BrokerChange,
) -> Result<Reply, CommandError> {
    let id = check_broker_epoch(&builder.image, change.broker.get(), change.epoch.get())?;
    if let Some(before) = builder.image.broker(id).cloned() {
        let after = change.applied_to(&before);
        if after != *before {
            write(builder, context, &before, &after).map_err(|error| broken(&error))?;
        }
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

fn write(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    before: &BrokerImage,
    after: &BrokerImage,
) -> Result<(), ImageError> {
    let id = after.id;
    builder.push(Record::BrokerState(after.to_state_record()))?;
    let mut happened = |event| context.bulk_change(builder, event, None);
    let newly = |is: fn(&LogDirectory) -> bool| {
        let mut both = before.directories.iter().zip(&after.directories);
        both.any(|(before, after)| !is(before) && is(after))
    };
    if before.is_active() && !after.is_active() {
        happened(Event::BrokerLeft(id, BrokerExit::DiskKept))?;
    } else if newly(|dir| !dir.online) {
        happened(Event::DirectoriesOffline(id))?;
    }
    if !before.disk_full && after.disk_full || newly(|dir| dir.full) {
        happened(Event::DiskFull(id))?;
    }
    if !before.is_active() && after.is_active() {
        happened(Event::BrokerReturned(id))?;
    }
    Ok(())
}

/// Takes damaged replicas out of the ISRs and ELRs, except the last usable replica of a partition.
pub(super) fn drop_damaged(
    builder: &mut MetadataBatchBuilder,
    broker: BrokerId,
    epoch: BrokerEpoch,
    replicas: &[DamagedReplica],
) -> Result<Reply, CommandError> {
    let id = check_broker_epoch(&builder.image, broker.get(), epoch.get())?;
    for replica in replicas {
        let state = builder.image.partition(replica.key);
        if let Some(change) = state.and_then(|state| replica.change(state, id)) {
            builder
                .change(replica.key, &change)
                .map_err(|error| broken(&error))?;
        }
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
