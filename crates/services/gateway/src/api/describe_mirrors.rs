//! DescribeMirrors (key 20001, only in Strom): the states of mirrored partitions, and how far the brokers have copied
//! them.

use std::collections::HashMap;
use std::time::Duration;

use strom_grpc_client::CallError;
use strom_kafka_codec::messages::describe_mirrors_response::{
    DescribedMirror, MirrorGroup, MirrorPartition, MirrorProblem, MirrorTopic,
};
use strom_kafka_codec::messages::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::{Image, MirrorImage, MirrorPartitionState, MirrorTopicImage, TopicImage};
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};

use super::admin::ApiError;
use super::call::unary;
use super::concurrent::join_all;
use super::nodes::text;
use super::{Call, Start};
use crate::brokers::Broker;

const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

/// What the brokers have returned for one mirror.
#[derive(Default)]
struct BrokerReports {
    partitions: HashMap<TopicIdPartition, v1::MirrorPartitionStatus>,
    groups: Vec<MirrorGroup>,
    problems: Vec<MirrorProblem>,
}

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeMirrorsRequest) -> DescribeMirrorsResponse {
    let image = call.gateway.metadata().image();
    let mirrors = match request.mirrors {
        None => Ok(image.mirrors().iter().collect()),
        Some(names) => {
            let named = names.iter().map(|name| image.mirrors().get(name).ok_or(name));
            named.collect::<Result<Vec<_>, &ByteStr>>().map_err(|name| {
                let message = format!("There is no mirror {name}.");
                ApiError::refused(ErrorCode::ResourceNotFound, message)
            })
        }
    };
    let mirrors: Vec<_> = match mirrors {
        Ok(mirrors) => mirrors,
        Err(error) => {
            return DescribeMirrorsResponse {
                error_code: error.code(),
                error_message: error.message,
                ..Default::default()
            };
        }
    };
    let described = mirrors.into_iter().map(|mirror| describe(&call, &image, mirror));
    DescribeMirrorsResponse {
        mirrors: join_all(described).await,
        ..Default::default()
    }
}

async fn describe(call: &Call, image: &Image, mirror: &MirrorImage) -> DescribedMirror {
    let brokers = image
        .live_brokers()
        .filter_map(|broker| call.gateway.brokers().get(image, broker.id));
    let replies = brokers.map(|broker| async move { (broker.id, request(&broker, &mirror.name).await) });
    let mut reports = BrokerReports::default();
    for (id, reply) in join_all(replies).await {
        reports.add(id, reply);
    }
    reports.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    let topics = image.mirrors().topics_of(&mirror.name);
    let topics = topics.filter_map(|mirrored| Some((mirrored, image.topic(mirrored.id)?)));
    let mut topics: Vec<MirrorTopic> = topics
        .map(|(mirrored, topic)| describe_topic(mirrored, topic, &reports))
        .collect();
    topics.sort_by(|a, b| a.topic.cmp(&b.topic));
    let texts = |texts: &[String]| texts.iter().map(|one| text(one)).collect();
    DescribedMirror {
        name: text(&mirror.name),
        topics: texts(&mirror.topics),
        excluded_topics: texts(&mirror.excluded_topics),
        groups: texts(&mirror.groups),
        excluded_groups: texts(&mirror.excluded_groups),
        forward_writes: mirror.forwards_writes,
        created_ms: mirror.created_at.0,
        mirror_topics: topics,
        mirror_groups: reports.groups,
        problems: reports.problems,
        is_standby: mirror.is_standby,
        copies_validation: mirror.copies_validation,
        source_cluster_id: mirror.source_cluster_id.as_deref().map(text),
    }
}

async fn request(broker: &Broker, mirror: &str) -> Result<v1::DescribeMirrorReply, CallError> {
    let request = v1::DescribeMirrorRequest {
        mirror: mirror.to_owned(),
    };
    let reply = broker.mirrors(BROKER_TIMEOUT, |mut stub| async move {
        stub.describe_mirror(request).await
    });
    reply.await
}

impl BrokerReports {
    fn add(&mut self, broker: BrokerId, reply: Result<v1::DescribeMirrorReply, CallError>) {
        let is_unanswered = reply.is_err();
        let problem = |subject: &str, message: &str| MirrorProblem {
            broker_id: broker.get(),
            subject: text(subject),
            message: text(message),
            is_unanswered,
        };
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) => return self.problems.push(problem("", &error.to_string())),
        };
        let partitions = reply.partitions.into_iter().filter_map(|status| {
            let key = topic_id_partition(&status.topic_id, status.partition).ok()?;
            Some((key, status))
        });
        self.partitions.extend(partitions);
        self.groups.extend(reply.groups.iter().map(|group| MirrorGroup {
            group_id: text(&group.group),
            is_here: group.is_here,
            waits_for: text(&group.waits_for),
            group_type: (!group.group_type.is_empty()).then(|| text(&group.group_type)),
            is_on_both_sides: group.is_on_both_sides,
        }));
        let problems = reply.problems.iter();
        self.problems
            .extend(problems.map(|one| problem(&one.subject, &one.message)));
    }
}

fn describe_topic(mirrored: &MirrorTopicImage, topic: &TopicImage, reports: &BrokerReports) -> MirrorTopic {
    let partitions = topic.partitions.keys().map(|&index| {
        let state = mirrored.partition(index);
        let key = TopicIdPartition::new(mirrored.id, index);
        MirrorPartition {
            is_failed_over: mirrored.is_failed_over,
            ..describe_partition(index, state, reports.partitions.get(&key))
        }
    });
    MirrorTopic {
        topic: text(&mirrored.name),
        partitions: partitions.collect(),
    }
}

/// A partition that no broker copies or reports has only its state.
fn describe_partition(
    index: i32,
    state: &MirrorPartitionState,
    status: Option<&v1::MirrorPartitionStatus>,
) -> MirrorPartition {
    let described = MirrorPartition {
        partition_index: index,
        state: i8::try_from(state.to_proto().state).unwrap_or(-1),
        promoted_offset: state.promoted_offset().unwrap_or(-1),
        ..Default::default()
    };
    let described = match status {
        None => described,
        Some(status) => MirrorPartition {
            source_start_offset: status.source_start_offset,
            source_end_offset: status.source_end_offset,
            end_offset: status.end_offset,
            lag_ms: status.lag_ms,
            written_ms: status.written_ms,
            observed_ms: status.observed_ms.unwrap_or(-1),
            missed_records: status.missed_records,
            late_records: status.late_records,
            reverse_lag: status.reverse_lag,
            detail: text(&status.detail),
            ..described
        },
    };
    match state {
        MirrorPartitionState::Failed(reason) | MirrorPartitionState::Diverged(_, reason) => MirrorPartition {
            detail: text(reason),
            ..described
        },
        _ => described,
    }
}
