//! The layers of the configuration on this gateway: dynamic values override static ones.

use strom_config::{BrokerLayers, ConfigMap, Effective, Entry, describe_topic, with_values_of};
use strom_metadata::{ConfigResource, Image, TopicImage};
use strom_types::{BrokerId, Role};

use super::Call;

const MIN_ISR: &str = "min.insync.replicas";

/// Owns the values that [`BrokerLayers`] borrows.
pub(super) struct Layers {
    dynamic_broker: ConfigMap,
    dynamic_default: ConfigMap,
    voted: Option<ConfigMap>,
    static_broker: ConfigMap,
}

impl Layers {
    /// The defaults for topics and groups. They leave out the values of single brokers, because every broker must use
    /// the same ones, but include the result of their vote.
    pub(super) fn of_cluster(call: &Call, image: &Image) -> Self {
        Layers {
            dynamic_broker: image.voted_dynamic_settings(),
            dynamic_default: image.config_map(&ConfigResource::BrokerDefault),
            voted: image.voted_settings().cloned(),
            static_broker: call.gateway.config().settings.static_layer().clone(),
        }
    }

    /// Like [`Self::of_cluster`], with a broker's values for the keys that brokers read, unless no broker answers.
    pub(super) async fn in_force(call: &Call, image: &Image) -> Self {
        let mut layers = Self::of_cluster(call, image);
        if let Some(file) = call.gateway.brokers().any_static_config(image).await {
            layers.static_broker = with_values_of(&layers.static_broker, Role::Broker, &file);
        }
        layers
    }

    /// The layers of one broker, which was started with `file`. Keys that only gateways read keep this gateway's values.
    pub(super) fn for_broker(&self, image: &Image, id: BrokerId, file: &ConfigMap) -> Self {
        // The broker's votes stay visible, because Kafka's tools read a dynamic config before they delete it.
        let mut dynamic_broker = image.dynamic_layer_of(id);
        dynamic_broker.extend(image.config_map(&ConfigResource::Broker(id)));
        Layers {
            dynamic_broker,
            dynamic_default: image.config_map(&ConfigResource::BrokerDefault),
            voted: image.voted_settings_of(id).cloned(),
            static_broker: with_values_of(file, Role::Gateway, &self.static_broker),
        }
    }

    pub(super) fn view(&self) -> BrokerLayers<'_> {
        BrokerLayers {
            dynamic_broker: &self.dynamic_broker,
            dynamic_default: &self.dynamic_default,
            voted: self.voted.as_ref(),
            static_broker: &self.static_broker,
        }
    }

    /// The configs of a topic. This gateway's file may have another minimum ISR than the one that is enforced.
    pub(super) fn describe_topic(&self, image: &Image, topic: &TopicImage) -> Vec<Entry> {
        let own = image.config_map(&ConfigResource::Topic(topic.id));
        let configured = Effective::topic(&own, self.view()).int(MIN_ISR);
        let enforced = topic.other_min_isr(i32::try_from(configured).unwrap_or(i32::MAX));
        let Some(enforced) = enforced.filter(|_| self.voted.is_none()) else {
            return describe_topic(&own, self.view());
        };
        let mut file = self.static_broker.clone();
        file.insert(MIN_ISR.to_owned(), enforced.to_string());
        let layers = BrokerLayers {
            static_broker: &file,
            ..self.view()
        };
        describe_topic(&own, layers)
    }
}
