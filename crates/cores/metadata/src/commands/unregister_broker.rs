//! UnregisterBroker: removes a broker permanently.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, ErrorCode};

use super::{CommandError, Context, Reply, broken, refuse, setting_votes};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::{BrokerExit, Event};
use crate::image::{ConfigResource, config_record};
use crate::topic_settings::CORDONED;

/// Its replicas stay assigned, so that a broker with the same id can replace it. Old data on such a broker does not
/// count, and the broker is no longer cordoned. Unlike in Kafka, a live broker cannot be unregistered: it would leave
/// every ISR and serve no requests until a restart.
pub(super) fn unregister_broker(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::UnregisterBrokerRequest,
) -> Result<Reply, CommandError> {
    let id = BrokerId(request.broker_id);
    let Some(broker) = builder.image.broker(id).cloned() else {
        return Err(refuse(
            ErrorCode::BrokerIdNotRegistered,
            format!("Broker ID {id} is not currently registered"),
        ));
    };
    if !broker.fenced || context.sessions.is_alive(id, broker.epoch, context.now) {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            format!(
                "Broker {id} is alive. Stop it first; it can be unregistered once its session has ended."
            ),
        ));
    }
    builder
        .push(Record::RemoveBroker(v1::RemoveBrokerRecord {
            broker_id: id.get(),
            broker_epoch: broker.epoch.get(),
        }))
        .map_err(|error| broken(&error))?;
    let own = ConfigResource::Broker(id);
    if builder
        .image
        .config(&own)
        .is_some_and(|own| own.contains_key(CORDONED))
    {
        builder
            .push(config_record(&own, CORDONED, None))
            .map_err(|error| broken(&error))?;
    }
    context
        .bulk_change(builder, Event::BrokerLeft(id, BrokerExit::DiskKept), None)
        .and_then(|()| setting_votes::count(builder, context, None))
        .map_err(|error| broken(&error))?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}
