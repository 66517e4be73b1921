//! Begins and ends the drains and rebalances that the balancer carries out for operators.

use std::collections::BTreeSet;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, ErrorCode};

use super::{CommandError, Reply, broken, refuse, require_level};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::MOVES_LEVEL;
use crate::image::{ConfigResource, Image, config_record};
use crate::placement::has_dynamic_cordon;
use crate::topic_settings::CORDONED;

const DRAINS_MAX: usize = 1000;

pub(super) fn alter(
    builder: &mut MetadataBatchBuilder,
    request: &v1::AlterMovesRequest,
) -> Result<Reply, CommandError> {
    require_level(&builder.image, "Drains by the controller need", MOVES_LEVEL)?;
    let mut record = builder.image.moves().clone();
    let mut brokers: BTreeSet<i32> = request.brokers.iter().copied().collect();
    record.version += 1;
    record.is_stuck = false;
    if request.cancel {
        record.draining.retain(|id| !brokers.contains(id));
        if request.rebalance && record.is_rebalancing {
            record.is_rebalancing = false;
            "it was cancelled".clone_into(&mut record.rebalance_failure);
        }
        return store(builder, record);
    }
    for id in brokers.iter().copied().map(BrokerId) {
        if builder.image.broker(id).is_some() && !has_dynamic_cordon(&builder.image, id) {
            let cordon = config_record(&ConfigResource::Broker(id), CORDONED, Some("*".to_owned()));
            builder.push(cordon).map_err(|error| broken(&error))?;
        }
    }
    brokers.extend(&record.draining);
    if brokers.len() > DRAINS_MAX {
        let message = format!("At most {DRAINS_MAX} brokers can be drained at a time.");
        return Err(refuse(ErrorCode::InvalidRequest, message));
    }
    record.draining = brokers.into_iter().collect();
    if request.rebalance {
        record.is_rebalancing = true;
        record.rebalance_failure.clear();
    }
    // A new request does not inherit the throttle of a stuck one.
    if request.throttle > 0 || builder.image.moves.is_stuck {
        record.throttle = request.throttle;
    }
    store(builder, record)
}

pub(super) fn update(
    builder: &mut MetadataBatchBuilder,
    record: v1::MovesRecord,
) -> Result<Reply, CommandError> {
    if builder.image.feature_level() < MOVES_LEVEL || builder.image.moves.version != record.version {
        return Ok(Reply::Change(v1::ChangeReply::default()));
    }
    store(builder, record)
}

fn store(builder: &mut MetadataBatchBuilder, mut record: v1::MovesRecord) -> Result<Reply, CommandError> {
    if record.draining.is_empty() && !record.is_rebalancing {
        record.throttle = 0;
    }
    builder
        .push(Record::Moves(record))
        .map_err(|error| broken(&error))?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}

pub(super) fn check_downgrade(image: &Image, level: i32) -> Result<(), String> {
    if level < MOVES_LEVEL && image.has_move_requests() {
        return Err("a drain or rebalance is running. Wait, or run: strom cluster moves cancel".to_owned());
    }
    Ok(())
}
