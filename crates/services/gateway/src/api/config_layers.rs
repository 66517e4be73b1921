//! The layers of the configuration on this gateway: dynamic values override static ones.

use strom_config::{BrokerLayers, ConfigMap};
use strom_metadata::{ConfigResource, Image};
use strom_types::BrokerId;

use super::Call;

/// Owns the values that [`BrokerLayers`] borrows.
pub(super) struct Layers {
    dynamic_broker: ConfigMap,
    dynamic_default: ConfigMap,
    static_broker: ConfigMap,
}

impl Layers {
    /// The defaults for topics and groups. They leave out the values of single brokers, because every broker must use
    /// the same ones.
    pub(super) fn of_cluster(call: &Call, image: &Image) -> Self {
        Layers {
            dynamic_broker: ConfigMap::new(),
            dynamic_default: image.config_map(&ConfigResource::BrokerDefault),
            static_broker: call.gateway.config().settings.static_layer().clone(),
        }
    }

    /// The layers of one broker. `static_broker` are the values that it was started with.
    pub(super) fn of_broker(image: &Image, id: BrokerId, static_broker: ConfigMap) -> Self {
        Layers {
            dynamic_broker: image.config_map(&ConfigResource::Broker(id)),
            dynamic_default: image.config_map(&ConfigResource::BrokerDefault),
            static_broker,
        }
    }

    pub(super) fn view(&self) -> BrokerLayers<'_> {
        BrokerLayers {
            dynamic_broker: &self.dynamic_broker,
            dynamic_default: &self.dynamic_default,
            static_broker: &self.static_broker,
        }
    }
}
