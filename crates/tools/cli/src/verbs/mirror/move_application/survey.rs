//! Reads the facts about an application from either cluster.

use strom_security::acl::ResourceType;
use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, ProducerId};

use super::plan::{ClusterSurvey, NameSet, TransactionalWriter};
use super::step::{GroupActivity, finished_records};
use crate::kafka::admin::groups::{SHARE, describe_group, list_groups};
use crate::kafka::admin::share_groups::{share_positions, stored_offsets};
use crate::kafka::admin::transactions::OPEN_STATES;
use crate::kafka::{Client, KafkaError, TopicView};
use crate::verbs::mirror::direct_writes::is_direct;
use crate::verbs::mirror::source::SourceCluster;

pub(super) async fn cluster(
    cluster: &SourceCluster,
    group: &str,
    copied: &NameSet,
    forwards_writes: bool,
) -> Result<ClusterSurvey, KafkaError> {
    let groups = list_groups(&cluster.client).await?;
    let mut views = cluster.client.all_topics().await?;
    let status = Box::pin(group_activity(&cluster.client, group)).await?;
    let mut survey = ClusterSurvey {
        has_joined: groups.iter().any(|one| one.group == group && !one.is_simple()),
        groups: groups.into_iter().map(|one| one.group).collect(),
        topics: views.iter().map(|view| view.name.clone()).collect(),
        reads: status.assigned_topics,
        ..ClusterSurvey::default()
    };
    survey
        .reads
        .extend(status.offsets.keys().map(|key| key.topic.to_string()));
    for (kind, name) in [
        (ResourceType::Group, "groups"),
        (ResourceType::Topic, "topics"),
        (ResourceType::TransactionalId, "transactional ids"),
    ] {
        if Box::pin(cluster.hides(kind)).await? {
            survey.hidden.push(name);
        }
    }
    views.retain(|view| view.name == GROUP_METADATA_TOPIC || copied.contains(&view.name));
    let is_led = views
        .iter()
        .all(|view| view.partitions.values().all(|one| one.leader >= 0));
    let outcome = Box::pin(add_producers(cluster, views, forwards_writes, &mut survey)).await;
    match outcome {
        Ok(()) if is_led => {}
        Ok(()) | Err(KafkaError::Unsupported { .. }) => survey.hidden.push("producers"),
        Err(error) => return Err(error),
    }
    Ok(survey)
}

async fn add_producers(
    cluster: &SourceCluster,
    views: Vec<TopicView>,
    forwards_writes: bool,
    survey: &mut ClusterSurvey,
) -> Result<(), KafkaError> {
    let (offsets, topics): (Vec<_>, Vec<_>) = views
        .into_iter()
        .partition(|view| view.name == GROUP_METADATA_TOPIC);
    let transactions = cluster.transactions().await?;
    for one in &transactions {
        survey
            .writers
            .insert(one.transactional_id.clone(), TransactionalWriter::default());
    }
    for producer in cluster.producers(&topics, &transactions).await? {
        let (topic, state) = (producer.key.topic.to_string(), &producer.state);
        if let Some(writer) = survey.writers.get_mut(&producer.name) {
            writer.topics.insert(topic);
        } else if state.coordinator_epoch < 0 && is_direct(ProducerId(state.producer_id), forwards_writes) {
            // Producers with a coordinator epoch were transactional. They have lost their ids, and cannot write again.
            survey.idempotent.insert(producer.name, topic);
        }
    }
    let committers = match cluster.producers(&offsets, &transactions).await {
        // The owners of more ids are then unknown.
        Err(KafkaError::Server { .. }) => Vec::new(),
        committers => committers?,
    };
    let partitions = offsets.first().map_or(0, |view| view.partitions.len());
    survey.offsets_partitions = i32::try_from(partitions).unwrap_or(i32::MAX);
    for producer in committers {
        if let Some(writer) = survey.writers.get_mut(&producer.name) {
            writer.offsets_partitions.insert(producer.key.partition);
        }
    }
    Ok(())
}

pub(super) async fn group_activity(client: &Client, group: &str) -> Result<GroupActivity, KafkaError> {
    let view = match Box::pin(describe_group(client, group)).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(GroupActivity::default()),
        view => view?,
    };
    let offsets = stored_offsets(client, group, view.kind).await?;
    let assigned = view.members.iter().flat_map(|member| &member.assignment);
    Ok(GroupActivity {
        has_members: !view.is_idle(),
        is_share: view.kind == SHARE,
        assigned_topics: assigned.map(|key| key.topic.to_string()).collect(),
        offsets,
    })
}

/// Those of `ids` that have an open transaction.
pub(super) async fn open_transactions(cluster: &SourceCluster, ids: &NameSet) -> Result<NameSet, KafkaError> {
    if ids.is_empty() {
        return Ok(NameSet::new());
    }
    let mut open = cluster.transactions().await?;
    open.retain(|one| ids.contains(&one.transactional_id) && OPEN_STATES.contains(&one.state.as_str()));
    Ok(open.into_iter().map(|one| one.transactional_id).collect())
}

/// How many records a share group would get again in the source cluster. `None` = unknown.
pub(super) async fn repeated_records(here: &Client, group: &str) -> Result<Option<i64>, KafkaError> {
    let positions = share_positions(here, group).await?;
    let topics = Vec::from_iter(NameSet::from_iter(
        positions.keys().map(|key| key.topic.to_string()),
    ));
    let views = here.existing_topics(&topics).await?;
    let ends = here.available_end_offsets(&views).await;
    Ok(finished_records(&positions, &ends))
}
