//! The configs that a restored topic needs of its own, because the defaults have changed since its restore point.

use strom_config::{BrokerLayers, ConfigMap, Effective, registry, tiered_default_policy};
use strom_types::TopicId;

use crate::image::{ConfigResource, Image, REMOTE_STORAGE, is_true};
use crate::topic_settings::{CLEANUP_POLICY, DURABILITY};

impl Image {
    /// The values that a topic inherits in this image, as far as they differ with the defaults of `today`. The image
    /// knows the dynamic defaults and the cluster settings. Other keys in the nodes' files count as unchanged.
    pub fn inherited_configs(&self, topic: TopicId, today: BrokerLayers<'_>) -> ConfigMap {
        let own = self.config_map(&ConfigResource::Topic(topic));
        let dynamic_default = self.config_map(&ConfigResource::BrokerDefault);
        let then = BrokerLayers {
            dynamic_default: &dynamic_default,
            voted: self.voted_settings().or(today.voted),
            ..today
        };
        let value = |name: &'static str, layers: BrokerLayers<'_>| match name {
            CLEANUP_POLICY if is_true(own.get(REMOTE_STORAGE)) => Some(tiered_default_policy(layers)),
            _ => Some(Effective::topic(&own, layers).value(name)?.0.to_string()),
        };
        // The durability is fixed when a topic is created, so it is never inherited.
        let names = registry().topic_keys().map(|key| key.name);
        let inherited = names.filter(|name| *name != DURABILITY && !own.contains_key(*name));
        let changed = inherited.filter_map(|name| {
            let old = value(name, then)?;
            (value(name, today).as_ref() != Some(&old)).then(|| (name.to_owned(), old))
        });
        changed.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::config_record;
    use crate::testing::World;
    use crate::v1;

    fn map(entries: &[(&str, &str)]) -> ConfigMap {
        entries
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn only_changed_defaults_become_configs_of_the_topic() {
        let mut world = World::with_active(&[1]);
        let topic = world.create("t", &[&[1]], &[("retention.bytes", "7")]);
        let record = Some(config_record(
            &ConfigResource::BrokerDefault,
            "log.retention.ms",
            Some("5000".into()),
        ));
        world.image.apply_one(&v1::MetadataRecord { record }).unwrap();
        let inherited = |today: &[(&str, &str)]| {
            let layers = BrokerLayers {
                dynamic_default: &map(today),
                ..BrokerLayers::default()
            };
            world.image.inherited_configs(topic, layers)
        };
        assert_eq!(
            inherited(&[("log.retention.ms", "5000"), ("log.retention.bytes", "1")]),
            map(&[])
        );
        assert_eq!(
            inherited(&[("log.cleanup.policy", "compact")]),
            map(&[("cleanup.policy", "delete"), ("retention.ms", "5000")])
        );
    }

    #[test]
    fn cluster_settings_count_as_defaults() {
        let mut world = World::with_active(&[1]);
        let topic = world.create("t", &[&[1]], &[]);
        world.image.safeguards.settings = Some(
            v1::ClusterSettingsRecord {
                values: map(&[("log.cleanup.policy", "compact")]),
                ..Default::default()
            }
            .into(),
        );
        let today = BrokerLayers {
            voted: Some(&ConfigMap::new()),
            ..BrokerLayers::default()
        };
        assert_eq!(
            world.image.inherited_configs(topic, today),
            map(&[("cleanup.policy", "compact")])
        );
    }
}
