//! Demotes a broker whose links are slow or broken, and ends its demotion.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerEpoch, BrokerId};

use super::{CommandError, Context, Reply, broken, check_broker_epoch};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::{DemotionCause, Event};
use crate::features::LINKS_LEVEL;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Demotion {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    /// `None` ends the demotion.
    pub cause: Option<DemotionCause>,
}

pub(super) fn demote_broker(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    demotion: Demotion,
) -> Result<Reply, CommandError> {
    let id = check_broker_epoch(&builder.image, demotion.broker.get(), demotion.epoch.get())?;
    let demoted = demotion.cause.is_some() && builder.image.feature_level() >= LINKS_LEVEL;
    let changed = builder
        .image
        .broker(id)
        .filter(|broker| broker.demoted != demoted);
    if let Some(before) = changed {
        let record = v1::BrokerStateRecord {
            demoted,
            ..before.to_state_record()
        };
        builder
            .push(Record::BrokerState(record))
            .map_err(|error| broken(&error))?;
    }
    // A demoted broker is demoted again if it becomes unreachable.
    if let Some(cause) = demotion.cause.filter(|_| demoted) {
        let event = Event::BrokerDemoted(id, cause);
        context
            .bulk_change(builder, event, None)
            .map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
