//! Streams groups (KIP-1071): the tasks of their members and the topology of the application.

use std::collections::BTreeMap;

use serde::Serialize;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Member, Subtopology, TaskIds, TopicInfo,
};
use strom_kafka_codec::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use super::{GroupEpochs, GroupView, MemberProgress, MemberView, not_found};
use crate::{Client, Deadline, KafkaError, Target, TopicPartition};

/// The type of Streams groups, as ListGroups returns it.
pub const STREAMS: &str = "streams";

/// A part of the application's topology. It has one task for each partition that it reads.
#[derive(Clone, Debug, Serialize, PartialEq, Eq)]
pub struct SubtopologyView {
    pub id: String,
    pub source_topics: Vec<String>,
    pub repartition_source_topics: Vec<InternalTopicView>,
    pub repartition_sink_topics: Vec<String>,
    pub changelog_topics: Vec<InternalTopicView>,
}

#[derive(Clone, Debug, Serialize, PartialEq, Eq)]
pub struct InternalTopicView {
    pub name: String,
    /// 0 if it is not known yet, because source topics are missing.
    pub partitions: i32,
}

/// The tasks of a member, such as `0_1` for partition 1 of subtopology 0.
#[derive(Clone, Debug, Default, Serialize, PartialEq, Eq)]
pub struct MemberTasks {
    pub process_id: String,
    pub active: Vec<String>,
    pub standby: Vec<String>,
    /// The tasks that the member gets after the rebalance.
    pub target_active: Vec<String>,
    pub target_standby: Vec<String>,
}

pub async fn describe_streams(client: &Client, group: &str) -> Result<GroupView, KafkaError> {
    let subject = format!("group {group}");
    let build = |_: i16, _: Deadline| StreamsGroupDescribeRequest {
        group_ids: vec![ByteStr::from(group.to_owned())],
        include_authorized_operations: true,
        ..Default::default()
    };
    let failure = |response: &StreamsGroupDescribeResponse| {
        let mut groups = response.groups.iter();
        groups.find_map(|g| KafkaError::from_code(&subject, g.error_code, g.error_message.as_deref()))
    };
    let response = client
        .request_ok(Target::Group(group), &subject, build, failure)
        .await?;
    let group = response.groups.first().ok_or_else(|| not_found(group))?;
    let topology = group.topology.iter().flat_map(|topology| &topology.subtopologies);
    let topology: Vec<SubtopologyView> = topology.flatten().map(subtopology).collect();
    // A task reads no partition of topics with fewer partitions than the others.
    let names = topology.iter().flat_map(SubtopologyView::read_topics);
    let names: Vec<String> = names.map(str::to_owned).collect();
    let topics = match names.is_empty() {
        true => Vec::new(),
        false => client.existing_topics(&names).await?,
    };
    let sizes = topics.iter().map(|topic| (&*topic.name, topic.partitions.len()));
    Ok(view(group, &sizes.collect(), topology))
}

fn view(group: &DescribedGroup, sizes: &BTreeMap<&str, usize>, topology: Vec<SubtopologyView>) -> GroupView {
    GroupView {
        group: group.group_id.as_str().to_owned(),
        state: group.group_state.as_str().to_owned(),
        kind: STREAMS,
        protocol_type: STREAMS.to_owned(),
        assignor: "sticky".to_owned(),
        epochs: Some(GroupEpochs {
            group: group.group_epoch,
            assignment: group.assignment_epoch,
        }),
        members: group
            .members
            .iter()
            .map(|one| member(one, sizes, &topology))
            .collect(),
        authorized_operations: group.authorized_operations,
        topology,
    }
}

impl SubtopologyView {
    fn read_topics(&self) -> impl Iterator<Item = &str> {
        let internal = self.repartition_source_topics.iter().map(|topic| &topic.name);
        self.source_topics.iter().chain(internal).map(String::as_str)
    }
}

fn subtopology(part: &Subtopology) -> SubtopologyView {
    let names = |names: &[ByteStr]| names.iter().map(|name| name.as_str().to_owned()).collect();
    let topics = |topics: &[TopicInfo]| {
        let topics = topics.iter().map(|topic| InternalTopicView {
            name: topic.name.as_str().to_owned(),
            partitions: topic.partitions,
        });
        topics.collect()
    };
    SubtopologyView {
        id: part.subtopology_id.as_str().to_owned(),
        source_topics: names(&part.source_topics),
        repartition_source_topics: topics(&part.repartition_source_topics),
        repartition_sink_topics: names(&part.repartition_sink_topics),
        changelog_topics: topics(&part.state_changelog_topics),
    }
}

fn member(member: &Member, sizes: &BTreeMap<&str, usize>, topology: &[SubtopologyView]) -> MemberView {
    let partitions = |assignment: &Assignment| partitions(&assignment.active_tasks, sizes, topology);
    MemberView {
        id: member.member_id.as_str().to_owned(),
        instance_id: member.instance_id.as_ref().map(|id| id.as_str().to_owned()),
        client_id: member.client_id.as_str().to_owned(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        assignment: partitions(&member.assignment),
        progress: Some(MemberProgress {
            protocol: STREAMS,
            epoch: member.member_epoch,
            target: partitions(&member.target_assignment),
            topics: Vec::new(),
            regex: None,
        }),
        tasks: Some(MemberTasks {
            process_id: member.process_id.as_str().to_owned(),
            active: task_names(&member.assignment.active_tasks),
            standby: task_names(&member.assignment.standby_tasks),
            target_active: task_names(&member.target_assignment.active_tasks),
            target_standby: task_names(&member.target_assignment.standby_tasks),
        }),
    }
}

fn task_names(tasks: &[TaskIds]) -> Vec<String> {
    let names = tasks.iter().flat_map(|group| {
        let partitions = group.partitions.iter();
        partitions.map(|partition| format!("{}_{partition}", group.subtopology_id))
    });
    names.collect()
}

/// The partitions that the tasks read.
fn partitions(
    tasks: &[TaskIds],
    sizes: &BTreeMap<&str, usize>,
    topology: &[SubtopologyView],
) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for group in tasks {
        let part = topology.iter().find(|part| *part.id == *group.subtopology_id);
        for topic in part.into_iter().flat_map(SubtopologyView::read_topics) {
            let size = sizes.get(topic).copied().unwrap_or(0);
            let read = group.partitions.iter();
            let read = read.filter(|partition| usize::try_from(**partition).is_ok_and(|at| at < size));
            partitions.extend(read.map(|partition| TopicPartition::new(topic, *partition)));
        }
    }
    partitions.sort();
    partitions
}
