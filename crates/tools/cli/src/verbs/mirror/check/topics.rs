//! Finds topics that still depend on the source cluster, or have records that are only there.

use std::collections::BTreeSet;

use strom_kafka_codec::messages::describe_mirrors_response::{MirrorPartition, MirrorTopic};
use strom_operations::health::is_under_replicated;
use strom_operations::mirror_status::{TopicStatus, state_of};

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::kafka::admin::mirrors::CopyState;
use crate::kafka::consume::leader_offsets::LeaderOffsets;
use crate::kafka::consume::offsets::Offsets;
use crate::kafka::{KafkaError, TopicPartition, TopicView};
use crate::verbs::mirror::late_records::{is_reported, survey};

/// The source's ends of the partitions whose late records are all appended here.
pub(super) async fn appended_ends(scope: &CheckScope<'_>, obstacles: &mut Obstacles) -> Offsets {
    let statuses = survey(scope.mirror, is_reported, &scope.source.client, scope.here, false).await;
    let statuses = obstacles.checked("late records", statuses).unwrap_or_default();
    let appended = statuses.into_iter().filter(|one| one.is_empty());
    appended
        .map(|one| (one.partition.key, one.count.source_end))
        .collect()
}

pub(super) fn check_states(scope: &CheckScope<'_>, appended: &Offsets, obstacles: &mut Obstacles) {
    let mirrored = scope.mirrored();
    for view in scope.views.iter().filter(|view| !mirrored.contains(&view.name)) {
        obstacles.add(ObstacleKind::TopicsNotCopied, view.name.clone());
    }
    for topic in &scope.mirror.mirror_topics {
        let states: BTreeSet<CopyState> = remaining(topic, appended).map(state_of).collect();
        if states.contains(&CopyState::Diverged) {
            obstacles.add(ObstacleKind::TopicsDiverged, topic.topic.to_string());
        } else if states.iter().any(|state| *state != CopyState::Promoted) {
            let name = format!("{} ({})", topic.topic, TopicStatus::of(topic).state);
            obstacles.add(ObstacleKind::TopicsNotPromoted, name);
        }
        for partition in remaining(topic, appended).filter(|one| one.late_records > 0) {
            let key = TopicPartition::new(&topic.topic, partition.partition_index);
            obstacles.add(ObstacleKind::RecordsMissing, key.to_string());
        }
    }
}

/// Compares the ends of promoted topics. It asks the source first, because the reverse copy continues meanwhile.
pub(super) async fn check_ends(
    scope: &CheckScope<'_>,
    appended: &Offsets,
    obstacles: &mut Obstacles,
) -> Result<(), KafkaError> {
    let views = promoted(scope, appended);
    let source = &scope.source.client;
    let mut source_ends = source.available_end_offsets(&views).await;
    for view in &views {
        // Below its minimum ISR, a leader acknowledges records with acks=1 that are above the high watermark.
        for (&index, partition) in &view.partitions {
            if partition.leader >= 0 && is_under_replicated(partition) {
                let key = TopicPartition::new(&view.name, index);
                let leader = LeaderOffsets::connect(source, partition.leader).await?;
                let [_, _, end] = Box::pin(leader.extent(&key)).await?;
                source_ends
                    .entry(key)
                    .and_modify(|known| *known = end.max(*known));
            }
        }
    }
    let names: Vec<String> = views.iter().map(|view| view.name.clone()).collect();
    let copies = scope.here.existing_topics(&names).await?;
    let ends = scope.here.available_end_offsets(&copies).await;
    let copied: BTreeSet<TopicPartition> = copies.iter().flat_map(TopicView::keys).collect();
    for key in views.iter().flat_map(TopicView::keys) {
        // The source may have got more partitions since the promotion.
        let end = if copied.contains(&key) {
            appended.get(&key).or(ends.get(&key)).copied()
        } else {
            Some(0)
        };
        match (source_ends.get(&key), end) {
            (Some(&source_end), Some(end)) if source_end <= end => {}
            (Some(_), Some(_)) => obstacles.add(ObstacleKind::RecordsMissing, key.to_string()),
            _ => obstacles.add(ObstacleKind::NotChecked, format!("the end of {key}")),
        }
    }
    Ok(())
}

/// The source's topics whose copies are promoted.
fn promoted(scope: &CheckScope<'_>, appended: &Offsets) -> Vec<TopicView> {
    let topics = scope.mirror.mirror_topics.iter();
    let promoted =
        topics.filter(|topic| remaining(topic, appended).all(|one| state_of(one) == CopyState::Promoted));
    let names: BTreeSet<&str> = promoted.map(|topic| topic.topic.as_str()).collect();
    let views = scope
        .views
        .iter()
        .filter(|view| names.contains(view.name.as_str()));
    views.cloned().collect()
}

/// Leaves out the partitions whose late records are all appended.
fn remaining<'a>(topic: &'a MirrorTopic, appended: &Offsets) -> impl Iterator<Item = &'a MirrorPartition> {
    let partitions = topic.partitions.iter();
    partitions
        .filter(move |one| !appended.contains_key(&TopicPartition::new(&topic.topic, one.partition_index)))
}
