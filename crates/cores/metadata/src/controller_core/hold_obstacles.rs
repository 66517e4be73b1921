//! What prevents a restore point before any broker is asked.

use std::collections::BTreeMap;

use strom_types::{BrokerEpoch, BrokerId};

use crate::features::{BACKUP_LEVEL, POSTPONED_PARTITIONS_LEVEL, STROM_VERSION};
use crate::image::Image;

/// Why these brokers cannot take a restore point now. The `connected` ones have a stream to this controller.
pub(super) fn hold_obstacle(
    image: &Image,
    brokers: &[BrokerId],
    connected: &BTreeMap<BrokerId, BrokerEpoch>,
) -> Option<String> {
    let level = image.feature_level();
    if level < BACKUP_LEVEL {
        return Some(format!(
            "backups need {STROM_VERSION} {BACKUP_LEVEL}, and the cluster runs at {level}. Once all nodes run a \
             version that supports it, raise it: strom features upgrade"
        ));
    }
    if image
        .restored_cluster()
        .is_some_and(|restored| !restored.is_complete)
    {
        return Some("the cluster does not have all topics of its backup yet".to_owned());
    }
    if level < POSTPONED_PARTITIONS_LEVEL && image.is_being_restored() {
        return Some("the cluster does not have all records of its own backup yet".to_owned());
    }
    let is_away = |id: &&BrokerId| {
        let epoch = image.broker(**id).map(|broker| broker.epoch);
        connected.get(*id).copied() != epoch
    };
    match brokers.iter().find(is_away) {
        Some(id) => Some(format!("broker {id} is not connected to the active controller")),
        None if brokers.is_empty() => Some("no broker is in service".to_owned()),
        None => None,
    }
}
