//! Finds topics that still depend on the source cluster, or have records that are only there.

use std::collections::BTreeSet;

use strom_operations::health::is_under_replicated;
use strom_operations::mirror_status::{TopicStatus, state_of};

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::kafka::admin::mirrors::CopyState;
use crate::kafka::consume::leader_offsets::LeaderOffsets;
use crate::kafka::{KafkaError, TopicPartition, TopicView};

pub(super) fn check_states(scope: &CheckScope<'_>, obstacles: &mut Obstacles) {
    let mirrored = scope.mirrored();
    for view in scope.views.iter().filter(|view| !mirrored.contains(&view.name)) {
        obstacles.add(ObstacleKind::TopicsNotCopied, view.name.clone());
    }
    for topic in &scope.mirror.mirror_topics {
        let states: BTreeSet<CopyState> = topic.partitions.iter().map(state_of).collect();
        if states.contains(&CopyState::Diverged) {
            obstacles.add(ObstacleKind::TopicsDiverged, topic.topic.to_string());
        } else if states.iter().any(|state| *state != CopyState::Promoted) {
            let name = format!("{} ({})", topic.topic, TopicStatus::of(topic).state);
            obstacles.add(ObstacleKind::TopicsNotPromoted, name);
        }
        for partition in topic.partitions.iter().filter(|one| one.late_records > 0) {
            let key = TopicPartition::new(&topic.topic, partition.partition_index);
            obstacles.add(ObstacleKind::RecordsMissing, key.to_string());
        }
    }
}

/// Compares the ends of promoted topics. It asks the source first, because the reverse copy continues meanwhile.
pub(super) async fn check_ends(scope: &CheckScope<'_>, obstacles: &mut Obstacles) -> Result<(), KafkaError> {
    let views = promoted(scope);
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
            ends.get(&key).copied()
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
fn promoted(scope: &CheckScope<'_>) -> Vec<TopicView> {
    let topics = scope.mirror.mirror_topics.iter();
    let promoted = topics.filter(|topic| {
        topic
            .partitions
            .iter()
            .all(|one| state_of(one) == CopyState::Promoted)
    });
    let names: BTreeSet<&str> = promoted.map(|topic| topic.topic.as_str()).collect();
    let views = scope
        .views
        .iter()
        .filter(|view| names.contains(view.name.as_str()));
    views.cloned().collect()
}
