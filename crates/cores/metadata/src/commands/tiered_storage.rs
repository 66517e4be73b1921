//! Checks of configs for tiered storage that need the metadata of the cluster.

use strom_config::{
    BrokerLayers, ConfigError, ConfigMap, Effective, compacts_by_default, validate_topic_defaults,
};
use strom_types::TopicId;

use crate::features::{STROM_VERSION, TIERED_STORAGE_LEVEL};
use crate::image::{ConfigResource, Image, REMOTE_STORAGE, is_tiered};
use crate::topic_settings::{CLEANUP_POLICY, DEFAULT_CLEANUP_POLICY};

/// Checks a change of a resource's own configs. `layers` has the configs of the brokers before the change.
pub(super) fn check(
    image: &Image,
    layers: BrokerLayers<'_>,
    resource: &ConfigResource,
    [before, after]: [&ConfigMap; 2],
) -> Result<(), ConfigError> {
    let with = |own| match resource {
        ConfigResource::Broker(_) => BrokerLayers {
            dynamic_broker: own,
            ..layers
        },
        _ => BrokerLayers {
            dynamic_default: own,
            ..layers
        },
    };
    match resource {
        ConfigResource::Topic(id) => {
            check_level(image, before, after)?;
            check_disabling(image, *id, before, after)
        }
        ConfigResource::Broker(_) | ConfigResource::BrokerDefault => {
            check_defaults(image, with(before), with(after))
        }
        ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => Ok(()),
    }
}

fn enables(own: &ConfigMap) -> bool {
    Effective::topic(own, BrokerLayers::default()).bool(REMOTE_STORAGE)
}

/// A follower that has skipped tiered records must leave the ISR to copy them. If the min ISR never allows that, it stays
/// electable without them.
fn check_disabling(
    image: &Image,
    id: TopicId,
    before: &ConfigMap,
    after: &ConfigMap,
) -> Result<(), ConfigError> {
    let disables = enables(before) && !enables(after);
    let Some(topic) = image
        .topic(id)
        .filter(|topic| disables && topic.may_have_remote_data)
    else {
        return Ok(());
    };
    for (number, state) in &topic.partitions {
        let replicas = state
            .replicas
            .iter()
            .filter(|id| !state.removing.contains(id))
            .count();
        if replicas > 1 && usize::try_from(state.min_isr).is_ok_and(|min_isr| min_isr >= replicas) {
            return Err(ConfigError::Conflict(format!(
                "Cannot disable tiered storage: min.insync.replicas needs all {replicas} replicas of partition {number}, so \
                 none can leave the ISR to copy the records that it has skipped. Add a replica or lower \
                 min.insync.replicas first"
            )));
        }
    }
    Ok(())
}

/// Checks the feature level if a topic gets `remote.storage.enable=true`. Topics of older versions may already have it.
pub(super) fn check_level(image: &Image, before: &ConfigMap, own: &ConfigMap) -> Result<(), ConfigError> {
    let level = image.feature_level();
    if level >= TIERED_STORAGE_LEVEL || !enables(own) || enables(before) {
        return Ok(());
    }
    Err(ConfigError::Conflict(format!(
        "Tiered storage needs {STROM_VERSION} {TIERED_STORAGE_LEVEL}, and the cluster runs at {level}. Once all nodes \
         run a version that supports it, raise it: strom features upgrade"
    )))
}

/// Checks a change of broker configs that are the defaults of topics. Defaults that were invalid before, for example
/// because of a controller's static configuration, do not prevent other changes.
fn check_defaults(
    image: &Image,
    before: BrokerLayers<'_>,
    after: BrokerLayers<'_>,
) -> Result<(), ConfigError> {
    if validate_topic_defaults(before).is_ok() {
        validate_topic_defaults(after)?;
    }
    if compacts_by_default(before) || !compacts_by_default(after) {
        return Ok(());
    }
    match tiered_by_default_policy(image) {
        // Compaction would remove records that the object store still has.
        Some(topic) => Err(ConfigError::Conflict(format!(
            "{DEFAULT_CLEANUP_POLICY} cannot contain compact, because the topic {topic} has remote.storage.enable=true. \
             Set cleanup.policy=delete for this topic first"
        ))),
        None => Ok(()),
    }
}

/// The name of a tiered topic without its own `cleanup.policy`.
fn tiered_by_default_policy(image: &Image) -> Option<&str> {
    image.configs().find_map(|(resource, own)| match resource {
        ConfigResource::Topic(id) if is_tiered(Some(own)) && !own.contains_key(CLEANUP_POLICY) => {
            let topic = image.topic(*id).filter(|topic| topic.may_have_remote_data);
            topic.map(|topic| topic.name.as_ref())
        }
        _ => None,
    })
}
