//! The log levels that operators have set at run time (KIP-412), which are stored with the configs of brokers.

use strom_config::{ConfigMap, LOGGER_PREFIX, log_directives};
use strom_types::BrokerId;

use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{ConfigResource, Image, ImageError, config_record};

/// The directives that a process appends to its log filter. Kafka's tools can address only brokers, so a process
/// without a broker follows the levels of all brokers.
pub fn log_directives_of(image: &Image, broker: Option<BrokerId>) -> String {
    let ids = image.brokers().map(|registered| registered.id);
    let followed = ids.filter(|id| broker.is_none_or(|own| own == *id));
    let configs = followed.map(|id| image.config_map(&ConfigResource::Broker(id)));
    let configs: Vec<ConfigMap> = configs.filter(|own| !own.is_empty()).collect();
    log_directives(&configs)
}

/// Removes a broker's levels. As in Kafka, they end with its process.
pub(crate) fn reset_log_levels(
    builder: &mut MetadataBatchBuilder,
    broker: BrokerId,
) -> Result<(), ImageError> {
    let own = ConfigResource::Broker(broker);
    let keys = builder.image.config_map(&own).into_keys();
    for key in keys.filter(|key| key.starts_with(LOGGER_PREFIX)) {
        builder.push(config_record(&own, &key, None))?;
    }
    Ok(())
}
