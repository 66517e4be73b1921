//! What a downgrade ends, and what the release of the lower level cannot use.
//!
//! These are warnings. An operator must be able to go back during an incident, when some requests fail.

use std::time::Duration;

use strom_kafka_codec::messages::describe_quorum_response::PartitionData as QuorumState;
use strom_kafka_codec::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use strom_operations::health::silent_voters;
use tokio::time::sleep;

use crate::kafka::admin::cluster::describe_quorum;
use crate::kafka::admin::configs::{ConfigEntry, Resource, ResourceKind};
use crate::kafka::admin::groups::streams::{STREAMS, describe_streams};
use crate::kafka::admin::groups::{SHARE, list_groups};
use crate::kafka::{Client, Deadline, KafkaError, Target};
use crate::output::Output;

const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const TRASH_LEVEL: i16 = 10;
const TRASH_WARNING: &str = "\
Below level 10, the trash cannot be listed, restored or purged:
  Deleted topics lose their configs, their committed offsets and their tiered records.
  Other records stay until their deadlines. To erase them, first run: strom trash purge --all
  Stopped brokers will not apply earlier purges. Start them first.";

const STATIC_STREAMS_MEMBERS_LEVEL: i16 = 10;

/// The level of share groups, Streams groups and backups.
const SHARE_GROUPS_LEVEL: i16 = 8;
/// The beginnings of the topic and group configs of that level.
const CONFIG_PREFIXES: [&str; 6] = [
    "share.",
    "streams.",
    "errors.deadletterqueue.",
    "strom.share.",
    "strom.backup.",
    "strom.restore.",
];
/// Kafka's `ConfigResource.Type`.
const GROUP_RESOURCE: i8 = 32;

pub(super) async fn warnings(old: i16, new: i16, client: &Client) -> Vec<String> {
    let client = &client.with_own_connections(CHECK_TIMEOUT);
    let ends = |level: i16| new < level && level <= old;
    let mut warnings = Vec::from_iter(ends(TRASH_LEVEL).then(|| TRASH_WARNING.to_owned()));
    if ends(STATIC_STREAMS_MEMBERS_LEVEL) {
        warnings.extend(warning(
            "Below level 10, static members of Streams groups cannot join, and 0.4 also stops those that are running. \
             Remove group.instance.id from their applications",
            static_streams_groups(client).await,
        ));
    }
    if ends(SHARE_GROUPS_LEVEL) {
        warnings.extend(warning(
            "Below level 8, share groups and Streams groups do not work. Stop their members",
            running_groups(client).await,
        ));
        warnings.extend(warning(
            "Releases before 0.3 refuse to change a topic or group that has configs of level 8. Remove them",
            newer_configs(client).await,
        ));
    }
    let silent = describe_quorum(client).await.map(|state| silent_voters(&state));
    warnings.extend(warning(
        "A controller must run at the lower level before you replace its binary. Start those that are down",
        silent.map(controller_names),
    ));
    warnings
}

/// A controller writes a snapshot that the older release can read once it has the new level.
pub(super) async fn wait_for_controllers(client: &Client, output: &mut Output) {
    let behind = lagging_controllers(&client.with_own_connections(CHECK_TIMEOUT)).await;
    let text =
        "Keep the binaries of controllers that lack the new level, until `strom quorum status` shows no lag";
    if let Some(warning) = warning(text, behind.map(controller_names)) {
        output.note(&warning);
    }
}

/// `None` if it is known that the text concerns nothing.
fn warning(text: &str, names: Result<Vec<String>, KafkaError>) -> Option<String> {
    match names {
        Ok(names) => (!names.is_empty()).then(|| format!("{text}: {}", names.join(", "))),
        Err(error) => Some(format!("{text}. They cannot be listed: {error}")),
    }
}

fn controller_names(ids: Vec<i32>) -> Vec<String> {
    ids.into_iter().map(|id| format!("controller {id}")).collect()
}

/// The controllers that do not get all committed records in time.
async fn lagging_controllers(client: &Client) -> Result<Vec<i32>, KafkaError> {
    let mut state = describe_quorum(client).await?;
    let (committed, deadline) = (state.high_watermark, Deadline::after(CHECK_TIMEOUT));
    let lagging = |state: &QuorumState| {
        let members = state.current_voters.iter().chain(&state.observers);
        let behind = members.filter(|member| member.log_end_offset < committed);
        Vec::from_iter(behind.map(|member| member.replica_id))
    };
    while !lagging(&state).is_empty() && !deadline.has_passed() {
        sleep(POLL_INTERVAL).await;
        state = describe_quorum(client).await?;
    }
    Ok(lagging(&state))
}

async fn running_groups(client: &Client) -> Result<Vec<String>, KafkaError> {
    let mut groups = list_groups(client).await?;
    groups.retain(|group| {
        [SHARE, STREAMS].contains(&group.group_type().as_str()) && group.has_members() != Some(false)
    });
    Ok(groups.into_iter().map(|group| group.group).collect())
}

async fn static_streams_groups(client: &Client) -> Result<Vec<String>, KafkaError> {
    let mut names = Vec::new();
    for listed in list_groups(client).await? {
        if listed.group_type() == STREAMS && listed.has_members() != Some(false) {
            let members = describe_streams(client, &listed.group).await?.members;
            if members.iter().any(|member| member.instance_id.is_some()) {
                names.push(listed.group);
            }
        }
    }
    Ok(names)
}

/// Such as `share.isolation.level of group jobs`.
async fn newer_configs(client: &Client) -> Result<Vec<String>, KafkaError> {
    let mut names = Vec::new();
    let mut add = |resource: &Resource, entries: Vec<ConfigEntry>| {
        let own = entries
            .iter()
            .filter(|entry| entry.source == resource.kind.name());
        let newer = own.filter(|entry| CONFIG_PREFIXES.iter().any(|prefix| entry.key.starts_with(prefix)));
        names.extend(newer.map(|entry| format!("{} of {}", entry.key, resource.subject())));
    };
    for group in groups_with_configs(client).await? {
        add(&group, client.describe_configs(&group).await?);
    }
    let topics = Vec::from_iter(client.all_topics().await?.into_iter().map(|topic| topic.name));
    for (topic, entries) in client.topics_configs(&topics, None).await? {
        add(&Resource::topic(&topic), entries?);
    }
    Ok(names)
}

/// A group can have configs although it does not exist.
async fn groups_with_configs(client: &Client) -> Result<Vec<Resource>, KafkaError> {
    let subject = "listing the groups with configs";
    let build = |_: i16, _: Deadline| ListConfigResourcesRequest {
        resource_types: vec![GROUP_RESOURCE],
    };
    let failure =
        |response: &ListConfigResourcesResponse| KafkaError::from_code(subject, response.error_code, None);
    let response = client.request_ok(Target::Any, subject, build, failure).await?;
    let groups = response.config_resources.iter().map(|listed| Resource {
        kind: ResourceKind::Group,
        name: listed.resource_name.as_str().to_owned(),
    });
    Ok(groups.collect())
}
