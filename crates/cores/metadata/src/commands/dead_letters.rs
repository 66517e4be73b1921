//! Refuses changes of topics that would lose dead letters, or send them back twice.

use strom_config::{ConfigMap, TopicConfig};
use strom_types::{ErrorCode, REDRIVE_TOPIC_SUFFIX, TopicId};

use super::{CommandError, refuse};
use crate::image::{Image, TopicImage};
use crate::topic_settings::{CLEANUP_POLICY, ClusterConfigs};

/// A topic that may have dead letters cannot become compacted. One that is compacted from the start stays valid, as in
/// released versions, and the diagnosis reports it.
pub(super) fn check_compaction(
    image: &Image,
    configs: &ClusterConfigs<'_>,
    topic: TopicId,
    change: [&ConfigMap; 2],
) -> Result<(), CommandError> {
    let [before, after] = change.map(|own| TopicConfig::resolve(own, configs.layers()));
    let becomes_compacted = after.cleanup_policy.compact && !before.cleanup_policy.compact;
    if before.accepts_dead_letters && becomes_compacted && !follows_source(image, topic) {
        return Err(refuse(
            ErrorCode::InvalidConfig,
            "A dead-letter topic cannot be compacted, because it would lose letters with the same key. If the letters \
             are no longer needed, remove errors.deadletterqueue.group.enable first, in a separate request.",
        ));
    }
    Ok(())
}

/// The progress of `strom group redrive` must last as long as its letters. `is_deleted` selects the request's topics.
pub(super) fn check_deletion(
    image: &Image,
    topic: &TopicImage,
    is_deleted: impl Fn(TopicId) -> bool,
) -> Result<(), CommandError> {
    let name = &topic.name;
    let letters = name.strip_suffix(REDRIVE_TOPIC_SUFFIX);
    let letters = letters.and_then(|letters| image.topic_by_name(letters));
    match letters.filter(|letters| !is_deleted(letters.id) && !image.is_deletion_pending(letters.id)) {
        Some(letters) if image.is_only_compacted(topic.id) && !follows_source(image, topic.id) => {
            Err(refuse(
                ErrorCode::PolicyViolation,
                format!(
                    "The topic {name} cannot be deleted while {} exists, because it stores which dead letters were sent \
                 back. If all of them are to be sent again, set its {CLEANUP_POLICY} to delete first.",
                    letters.name
                ),
            ))
        }
        _ => Ok(()),
    }
}

/// A mirror's copy gets the configs of its source, and begins again if it is deleted.
fn follows_source(image: &Image, topic: TopicId) -> bool {
    let mirrored = image.mirrors().topic(topic);
    mirrored.is_some_and(|mirrored| mirrored.partition(0).promoted_offset().is_none())
}
