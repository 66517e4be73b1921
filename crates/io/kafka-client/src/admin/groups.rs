//! Groups of all types with their members and assignments.

mod deletion;
pub mod streams;

use futures::future::try_join_all;
use serde::Serialize;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as NewGroup, Member as NewMember,
};
use strom_kafka_codec::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use strom_kafka_codec::messages::share_group_describe_response::{
    DescribedGroup as ShareGroup, Member as ShareMember,
};
use strom_kafka_codec::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
};
use strom_types::ErrorCode;

pub use self::deletion::delete_group;
use streams::{MemberTasks, SubtopologyView, describe_streams};

use crate::consume::membership::decode_assignment;
use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The type of share groups (KIP-932), as ListGroups returns it.
pub const SHARE: &str = "share";

/// ConsumerGroupDescribe's `MemberType`. Older servers return -1.
const CLASSIC_MEMBER: i8 = 0;

/// A group as its coordinator describes it.
#[derive(Debug, PartialEq, Eq)]
pub struct GroupView {
    pub group: String,
    pub state: String,
    /// `classic`, `consumer` (KIP-848), `share` (KIP-932) or `streams` (KIP-1071).
    pub kind: &'static str,
    /// Such as `consumer` or `connect`. Empty for a group that consists of committed offsets.
    pub protocol_type: String,
    pub assignor: String,
    pub epochs: Option<GroupEpochs>,
    pub members: Vec<MemberView>,
    /// The operations that the caller is authorized for, one bit each. `i32::MIN` if they are unknown.
    pub authorized_operations: i32,
    /// Only of a Streams group.
    pub topology: Vec<SubtopologyView>,
}

/// The epochs of a group whose coordinator computes the assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpochs {
    pub group: i32,
    /// The group epoch that the latest assignment is for.
    pub assignment: i32,
}

#[derive(Debug, PartialEq, Eq)]
pub struct MemberView {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assignment: Vec<TopicPartition>,
    /// Not in a group that uses the classic protocol.
    pub progress: Option<MemberProgress>,
    /// Only in a Streams group.
    pub tasks: Option<MemberTasks>,
}

/// How far a member has moved to its target assignment.
#[derive(Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// `classic`, `consumer` or `share`. A group has both of the first two while its clients are upgraded.
    pub protocol: &'static str,
    pub epoch: i32,
    pub target: Vec<TopicPartition>,
    pub topics: Vec<String>,
    pub regex: Option<String>,
}

impl GroupView {
    /// Whether the group has no members, so that its offsets can be changed from outside.
    pub fn is_idle(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether the members' assignments show all topics that they read. They do not during a rebalance, or with a
    /// protocol such as that of Connect.
    pub fn is_assigned(&self) -> bool {
        let is_readable = self.kind != "classic" || self.protocol_type == "consumer";
        let has_partitions = self.members.iter().any(|member| !member.assignment.is_empty());
        is_readable && has_partitions && self.state == "Stable"
    }
}

/// A group in a coordinator's list.
#[derive(Debug, Default, Serialize)]
pub struct ListedGroup {
    pub group: String,
    pub state: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub protocol_type: String,
    pub coordinator: i32,
}

impl ListedGroup {
    /// `classic`, `consumer`, `share` or `streams`, or the protocol type of a classic group whose members are no
    /// consumers, such as `connect`.
    pub fn group_type(&self) -> String {
        // Older servers return no type.
        let kind = self.kind.to_ascii_lowercase();
        match (kind.as_str(), self.protocol_type.as_str()) {
            ("" | "classic", "" | "consumer") => "classic".to_owned(),
            ("" | "classic", other) | (other, _) => other.to_owned(),
        }
    }

    /// Whether the group has never had members. Consumers that use `assign()` only commit offsets.
    pub fn is_simple(&self) -> bool {
        self.group_type() == "classic" && self.protocol_type.is_empty()
    }

    /// Whether the group has members. `None` if the server returns no states.
    pub fn has_members(&self) -> Option<bool> {
        match self.state.as_str() {
            "" => None,
            state => Some(!matches!(state, "Empty" | "Dead")),
        }
    }
}

/// The groups that a broker coordinates.
pub async fn list_groups_at(client: &Client, broker: i32) -> Result<Vec<ListedGroup>, KafkaError> {
    let subject = format!("listing the groups of broker {broker}");
    let build = |_: i16, _: Deadline| ListGroupsRequest::default();
    let failure = |response: &ListGroupsResponse| KafkaError::from_code(&subject, response.error_code, None);
    let response = client
        .request_ok(Target::Broker(broker), &subject, build, failure)
        .await?;
    let listed = response.groups.iter().map(|group| ListedGroup {
        group: group.group_id.as_str().to_owned(),
        state: group.group_state.as_str().to_owned(),
        kind: group.group_type.as_str().to_owned(),
        protocol_type: group.protocol_type.as_str().to_owned(),
        coordinator: broker,
    });
    Ok(listed.collect())
}

/// All groups, sorted by id. Each broker returns only the groups that it coordinates.
pub async fn list_groups(client: &Client) -> Result<Vec<ListedGroup>, KafkaError> {
    let brokers = client.broker_ids().await?;
    let lists = try_join_all(brokers.into_iter().map(|id| list_groups_at(client, id))).await?;
    let mut groups: Vec<ListedGroup> = lists.into_iter().flatten().collect();
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    groups.dedup_by(|a, b| a.group == b.group);
    Ok(groups)
}

/// Describes a group. A missing group is a GROUP_ID_NOT_FOUND error, whatever the server's version.
pub async fn describe_group(client: &Client, group: &str) -> Result<GroupView, KafkaError> {
    let missing = match describe_classic(client, group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => error,
        other => return other,
    };
    // Each of the newer types of groups has its own API.
    match describe_consumer(client, group).await {
        Err(error) if is_missing(&error) => {}
        other => return other,
    }
    match describe_share(client, group).await {
        Err(error) if is_missing(&error) => {}
        other => return other,
    }
    match describe_streams(client, group).await {
        Err(error) if is_missing(&error) => Err(missing),
        other => other,
    }
}

/// Whether the server has no such group. It may list an API but have it switched off. Then it has no groups of that
/// type.
fn is_missing(error: &KafkaError) -> bool {
    let code = error.code();
    matches!(error, KafkaError::Unsupported { .. })
        || code == Some(ErrorCode::GroupIdNotFound)
        || code == Some(ErrorCode::UnsupportedVersion)
}

pub(super) fn not_found(group: &str) -> KafkaError {
    KafkaError::Server {
        subject: format!("group {group}"),
        code: ErrorCode::GroupIdNotFound,
        message: None,
    }
}

async fn describe_classic(client: &Client, group: &str) -> Result<GroupView, KafkaError> {
    let subject = format!("group {group}");
    let build = |version: i16, _: Deadline| DescribeGroupsRequest {
        groups: vec![ByteStr::from(group.to_owned())],
        include_authorized_operations: version >= 3,
    };
    let failure = |response: &DescribeGroupsResponse| {
        let mut groups = response.groups.iter();
        groups.find_map(|g| KafkaError::from_code(&subject, g.error_code, g.error_message.as_deref()))
    };
    let response = client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await?;
    let described = response.groups.first().ok_or_else(|| not_found(group))?;
    // Before version 6, a missing group is returned as a dead one.
    if described.group_state == "Dead" && described.members.is_empty() {
        return Err(not_found(group));
    }
    Ok(classic_view(described))
}

fn classic_view(group: &DescribedGroup) -> GroupView {
    GroupView {
        group: group.group_id.as_str().to_owned(),
        state: group.group_state.as_str().to_owned(),
        kind: "classic",
        protocol_type: group.protocol_type.as_str().to_owned(),
        assignor: group.protocol_data.as_str().to_owned(),
        epochs: None,
        members: group.members.iter().map(classic_member).collect(),
        authorized_operations: group.authorized_operations,
        topology: Vec::new(),
    }
}

fn classic_member(member: &DescribedGroupMember) -> MemberView {
    MemberView {
        id: member.member_id.as_str().to_owned(),
        instance_id: member.group_instance_id.as_ref().map(|id| id.as_str().to_owned()),
        client_id: member.client_id.as_str().to_owned(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        // Members with another protocol type have assignments in another format.
        assignment: decode_assignment(member.member_assignment.clone()).unwrap_or_default(),
        progress: None,
        tasks: None,
    }
}

async fn describe_consumer(client: &Client, group: &str) -> Result<GroupView, KafkaError> {
    let subject = format!("group {group}");
    let build = |_: i16, _: Deadline| ConsumerGroupDescribeRequest {
        group_ids: vec![ByteStr::from(group.to_owned())],
        include_authorized_operations: true,
    };
    let failure = |response: &ConsumerGroupDescribeResponse| {
        let mut groups = response.groups.iter();
        groups.find_map(|g| KafkaError::from_code(&subject, g.error_code, g.error_message.as_deref()))
    };
    let response = client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await?;
    response
        .groups
        .first()
        .map(consumer_view)
        .ok_or_else(|| not_found(group))
}

fn consumer_view(group: &NewGroup) -> GroupView {
    GroupView {
        group: group.group_id.as_str().to_owned(),
        state: group.group_state.as_str().to_owned(),
        kind: "consumer",
        protocol_type: "consumer".to_owned(),
        assignor: group.assignor_name.as_str().to_owned(),
        epochs: Some(GroupEpochs {
            group: group.group_epoch,
            assignment: group.assignment_epoch,
        }),
        members: group.members.iter().map(consumer_member).collect(),
        authorized_operations: group.authorized_operations,
        topology: Vec::new(),
    }
}

fn consumer_member(member: &NewMember) -> MemberView {
    let names = member.subscribed_topic_names.iter();
    MemberView {
        id: member.member_id.as_str().to_owned(),
        instance_id: member.instance_id.as_ref().map(|id| id.as_str().to_owned()),
        client_id: member.client_id.as_str().to_owned(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        assignment: partitions(&member.assignment),
        progress: Some(MemberProgress {
            protocol: if member.member_type == CLASSIC_MEMBER {
                "classic"
            } else {
                "consumer"
            },
            epoch: member.member_epoch,
            target: partitions(&member.target_assignment),
            topics: names.map(|name| name.as_str().to_owned()).collect(),
            regex: member
                .subscribed_topic_regex
                .as_ref()
                .map(|regex| regex.as_str().to_owned()),
        }),
        tasks: None,
    }
}

async fn describe_share(client: &Client, group: &str) -> Result<GroupView, KafkaError> {
    let subject = format!("group {group}");
    let build = |_: i16, _: Deadline| ShareGroupDescribeRequest {
        group_ids: vec![ByteStr::from(group.to_owned())],
        include_authorized_operations: true,
    };
    let failure = |response: &ShareGroupDescribeResponse| {
        let mut groups = response.groups.iter();
        groups.find_map(|g| KafkaError::from_code(&subject, g.error_code, g.error_message.as_deref()))
    };
    let response = client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await?;
    let group = response.groups.first().ok_or_else(|| not_found(group))?;
    Ok(share_view(group))
}

fn share_view(group: &ShareGroup) -> GroupView {
    GroupView {
        group: group.group_id.as_str().to_owned(),
        state: group.group_state.as_str().to_owned(),
        kind: SHARE,
        protocol_type: SHARE.to_owned(),
        assignor: group.assignor_name.as_str().to_owned(),
        epochs: Some(GroupEpochs {
            group: group.group_epoch,
            assignment: group.assignment_epoch,
        }),
        members: group.members.iter().map(share_member).collect(),
        authorized_operations: group.authorized_operations,
        topology: Vec::new(),
    }
}

fn share_member(member: &ShareMember) -> MemberView {
    let topics = member.assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|&partition| TopicPartition::new(&topic.topic_name, partition))
    });
    let assignment: Vec<TopicPartition> = partitions.collect();
    let names = member.subscribed_topic_names.iter();
    MemberView {
        id: member.member_id.as_str().to_owned(),
        instance_id: None,
        client_id: member.client_id.as_str().to_owned(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        progress: Some(MemberProgress {
            protocol: SHARE,
            epoch: member.member_epoch,
            // Members get their target at once.
            target: assignment.clone(),
            topics: names.map(|name| name.as_str().to_owned()).collect(),
            regex: None,
        }),
        assignment,
        tasks: None,
    }
}

fn partitions(assignment: &Assignment) -> Vec<TopicPartition> {
    let topics = assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|&partition| TopicPartition::new(&topic.topic_name, partition))
    });
    partitions.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_groups_have_a_type_on_all_servers() {
        let cases = [
            ("", "", "classic"),
            ("", "consumer", "classic"),
            ("", "connect", "connect"),
            ("Classic", "sr", "sr"),
            ("Consumer", "consumer", "consumer"),
            ("share", "share", "share"),
        ];
        for (kind, protocol_type, expected) in cases {
            let listed = ListedGroup {
                group: "g".to_owned(),
                state: String::new(),
                kind: kind.to_owned(),
                protocol_type: protocol_type.to_owned(),
                coordinator: 1,
            };
            assert_eq!(listed.group_type(), expected);
            assert_eq!(listed.has_members(), None);
        }
    }
}
