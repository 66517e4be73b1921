//! Records the changes of a topic's effective configs that give its objects another meaning.

use std::collections::BTreeMap;

use strom_config::{BrokerLayers, ConfigMap, TopicConfig, compacts_by_default};
use strom_types::{BrokerId, Role, TopicId};

use super::Context;
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::SAFE_MODE_LEVEL;
use crate::image::{ConfigResource, Image, ImageError, TopicImage, is_tiered, topic_history_record};
use crate::topic_settings::CLEANUP_POLICY;

/// Call this after each change of configs or cluster settings, with the image from `before` it. `changed` is the topic
/// whose own configs have changed, or `None` for defaults.
pub(super) fn record(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    before: &Image,
    changed: Option<TopicId>,
) -> Result<(), ImageError> {
    let after = &builder.image;
    if after.feature_level() < SAFE_MODE_LEVEL {
        return Ok(());
    }
    let defaults = default_compaction([before, after], &context.settings.static_configs);
    let topics: Vec<&TopicImage> = match changed {
        Some(id) => after.topic(id).into_iter().collect(),
        None if defaults.values().any(|[was, is]| *was && !*is) => after.topics().collect(),
        None => return Ok(()),
    };
    let mut records = Vec::new();
    for topic in topics {
        let (id, known) = (topic.id, after.safeguards.witnesses.history(topic.id));
        let (resource, mut history) = (ConfigResource::Topic(id), known);
        if is_tiered(before.config(&resource)) != is_tiered(after.config(&resource)) {
            history.tiering_changed_at = after.index;
        }
        // Each replica compacts by itself, with the defaults of its broker.
        let [was_own, is_own] = [before, after].map(|image| own_compaction(image, &resource));
        let replicas = topic.partitions.values().flat_map(|state| &state.replicas);
        let mut inherited = replicas.filter_map(|broker| defaults.get(broker));
        if inherited.any(|[was, is]| was_own.unwrap_or(*was) && !is_own.unwrap_or(*is))
            || (was_own, is_own) == (Some(true), Some(false))
        {
            history.compaction_ended_at = after.index;
        }
        if history != known {
            records.push(topic_history_record(id, history));
        }
    }
    records.into_iter().try_for_each(|record| builder.push(record))
}

/// Whether the topic is compacted. `None` if the default decides, which it never does for a tiered topic.
fn own_compaction(image: &Image, topic: &ConfigResource) -> Option<bool> {
    let own = image.config_map(topic);
    let is_decided = own.contains_key(CLEANUP_POLICY) || is_tiered(image.config(topic));
    is_decided.then(|| {
        TopicConfig::resolve(&own, BrokerLayers::default())
            .cleanup_policy
            .compact
    })
}

/// Whether each broker compacts by default, before and after a change.
fn default_compaction(images: [&Image; 2], controller_file: &ConfigMap) -> BTreeMap<BrokerId, [bool; 2]> {
    let [_, after] = images;
    let of_broker = |id: BrokerId| {
        // A broker follows its own file until its first vote, which shows what that file says.
        let file = after.vote_of(Role::Broker, id.get()).or(after.voted_settings());
        images.map(|image| {
            compacts_by_default(BrokerLayers {
                dynamic_broker: &image.dynamic_layer_of(id),
                dynamic_default: &image.config_map(&ConfigResource::BrokerDefault),
                voted: image.voted_settings_of(id),
                static_broker: file.unwrap_or(controller_file),
            })
        })
    };
    after
        .brokers()
        .map(|broker| (broker.id, of_broker(broker.id)))
        .collect()
}
