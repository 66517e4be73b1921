//! Commands of the scenario files for share groups.
//!
//! | command | request or event |
//! |---|---|
//! | `shb GROUP WHO epoch=N [id= rack= topics=]` | ShareGroupHeartbeat. Epoch 0 adds the fields that joining requires |
//! | `sread GROUP WHO leader=N topic:partition …` | A partition leader reads delivery states |
//! | `swrite GROUP WHO leader=N state=N [v=N] topic:partition=START[,BATCH…] …` | A partition leader writes them |
//! | `salter GROUP WHO topic:partition=offset …` | AlterShareGroupOffsets |
//! | `sforget GROUP WHO TOPIC …` | DeleteShareGroupOffsets |
//! | `sdescribe GROUP`, `soffsets GROUP` | ShareGroupDescribe, DescribeShareGroupOffsets |
//!
//! A batch is `first-last:state*count`, where the state is `free`, `done` or `gone`.

use std::sync::Arc;

use strom_datadriven::Command;
use strom_groups::{
    Coordinator, DeliveryState, Event, Reply, RequestId, ShareGroupHeartbeat, ShareGroupRecord,
    ShareGroupRequest, ShareOffset, SharePartitionState, ShareStateBatch, TopicPartition,
};
use strom_types::{ErrorCode, LeaderEpoch, TopicIdPartition};

use super::consumer::Cluster;
use super::script::topic_partition;

pub(crate) fn event(
    verb: &str,
    (group_id, who, rest): (String, &str, &[&str]),
    command: &Command<'_>,
    request: RequestId,
    cluster: &Cluster,
) -> Event {
    let partition = |text: &str| {
        let TopicPartition { topic, partition } = topic_partition(text);
        cluster.partition(&topic, partition)
    };
    let leader = LeaderEpoch(command.number("leader", 1));
    let action = match verb {
        "shb" => ShareGroupRequest::Heartbeat(heartbeat(who, command)),
        "sread" => {
            let partitions = rest.iter().map(|text| (partition(text), leader));
            ShareGroupRequest::ReadStates(partitions.collect())
        }
        "swrite" => {
            let states = rest.iter().map(|text| {
                let (key, state) = text.split_once('=').expect("topic:partition=state");
                (partition(key), parse_state(state, leader, command))
            });
            ShareGroupRequest::WriteStates(states.collect())
        }
        "salter" => {
            let offsets = rest.iter().map(|text| {
                let (key, offset) = text.split_once('=').expect("topic:partition=offset");
                let TopicPartition { topic, partition } = topic_partition(key);
                ShareOffset {
                    topic,
                    partition,
                    start_offset: offset.parse().expect("an offset"),
                    batches: Vec::new(),
                }
            });
            ShareGroupRequest::AlterOffsets(offsets.collect())
        }
        "sforget" => {
            let topics = rest.iter().map(|topic| (*topic).to_owned());
            ShareGroupRequest::DeleteOffsets(topics.collect())
        }
        other => panic!("unknown command {other}"),
    };
    Event::ShareGroup {
        request,
        group_id,
        action,
    }
}

fn heartbeat(who: &str, command: &Command<'_>) -> ShareGroupHeartbeat {
    let member_epoch = command.number("epoch", 0);
    let topics = command.option("topics");
    let topics = topics.or((member_epoch == 0).then(|| "t".to_owned()));
    let topics = topics.map(|names| {
        let names = names.split(',').filter(|name| !name.is_empty());
        names.map(str::to_owned).collect()
    });
    ShareGroupHeartbeat {
        member_id: command.option("id").unwrap_or_else(|| who.to_owned()),
        member_epoch,
        rack_id: command.option("rack"),
        client_id: who.to_owned(),
        client_host: "/host".to_owned(),
        subscribed_topic_names: topics,
    }
}

fn parse_state(text: &str, leader_epoch: LeaderEpoch, command: &Command<'_>) -> SharePartitionState {
    let (start, batches) = text.split_once(',').unwrap_or((text, ""));
    let batches = batches.split(',').filter(|batch| !batch.is_empty()).map(|batch| {
        let (offsets, state) = batch.split_once(':').expect("first-last:state*count");
        let (first, last) = offsets.split_once('-').expect("first-last");
        let (state, count) = state.split_once('*').expect("state*count");
        ShareStateBatch {
            first_offset: first.parse().expect("an offset"),
            last_offset: last.parse().expect("an offset"),
            state: match state {
                "free" => DeliveryState::Available,
                "done" => DeliveryState::Acknowledged,
                "gone" => DeliveryState::Archived,
                other => panic!("unknown state {other}"),
            },
            delivery_count: count.parse().expect("a number"),
        }
    });
    SharePartitionState {
        batches: batches.collect(),
        state_epoch: command.number("state", 1),
        leader_epoch,
        version: command.number("v", 0),
        start_offset: start.parse().expect("an offset"),
    }
}

pub(crate) fn print_reply(reply: &Reply) -> String {
    match reply {
        Reply::ShareStates(Ok(states)) => {
            let states = states.iter().map(|state| match state {
                Ok(state) => print_state(state),
                Err(error) => error.to_string(),
            });
            format!("states {}", states.collect::<Vec<_>>().join("; "))
        }
        Reply::ShareErrors(Ok(errors)) => {
            let errors: Vec<&str> = errors.iter().map(|error| error.name()).collect();
            format!("share {}", errors.join(" "))
        }
        Reply::ShareStates(Err(error)) | Reply::ShareErrors(Err(error)) => format!("share {error}"),
        other => panic!("{other:?}"),
    }
}

fn print_state(state: &SharePartitionState) -> String {
    let batches = state.batches.iter().map(|batch| {
        let name = match batch.state {
            DeliveryState::Available => "free",
            DeliveryState::Acknowledged => "done",
            DeliveryState::Archiving => "going",
            DeliveryState::Archived => "gone",
        };
        format!(
            " {}-{}:{name}*{}",
            batch.first_offset, batch.last_offset, batch.delivery_count
        )
    });
    format!(
        "from {}{} state={} leader={}",
        state.start_offset,
        batches.collect::<String>(),
        state.state_epoch,
        state.leader_epoch
    )
}

pub(crate) fn print_record(group: &str, record: &ShareGroupRecord, cluster: &Cluster) -> String {
    let gone = || "gone".to_owned();
    let print = |partition: &TopicIdPartition| cluster.print([partition]);
    let text = match record {
        ShareGroupRecord::Metadata(value) => {
            value.map_or_else(gone, |value| format!("epoch={}", value.epoch))
        }
        ShareGroupRecord::Member { member_id, value } => {
            let value = value.as_ref().map_or_else(gone, |value| {
                let names: Vec<&str> = value.subscribed_topic_names.iter().map(|name| &**name).collect();
                format!("reads {}", names.join("+"))
            });
            format!("{member_id} {value}")
        }
        ShareGroupRecord::TargetEpoch(value) => value.map_or_else(
            || "targets gone".to_owned(),
            |value| format!("assigned={}", value.assignment_epoch),
        ),
        ShareGroupRecord::Target { member_id, value } => {
            let value = value
                .as_ref()
                .map_or_else(gone, |target| cluster.print(&**target));
            format!("{member_id} target {value}")
        }
        ShareGroupRecord::Current { member_id, value } => {
            let value = value.as_ref().map_or_else(gone, |value| {
                format!("{} {}", value.member_epoch, cluster.print(&*value.partitions))
            });
            format!("{member_id} at {value}")
        }
        ShareGroupRecord::Partition { partition, value } => {
            let value = value.as_ref().map_or_else(gone, |value| print_state(value));
            format!("{} {value}", print(partition))
        }
    };
    format!("{group}: {text}")
}

pub(crate) fn describe(coordinator: &Coordinator, group: &str) -> Vec<String> {
    let d = coordinator.describe_share_group(group);
    let head = format!(
        "  {} {} epoch={} assigned={} {} {}",
        d.error, d.state, d.group_epoch, d.assignment_epoch, d.assignor_name, d.error_message
    );
    let members = d.members.iter().map(|member| {
        let topics = member.assignment.iter();
        let topics = topics.map(|topic| format!("{}:{:?}", topic.topic_name, topic.partitions));
        let names: Vec<Arc<str>> = member.subscribed_topic_names.clone();
        format!(
            "  {} epoch={} reads {} has [{}]",
            member.member_id,
            member.member_epoch,
            names.join("+"),
            topics.collect::<Vec<_>>().join(" ")
        )
    });
    std::iter::once(head.trim_end().to_owned())
        .chain(members)
        .collect()
}

pub(crate) fn offsets(coordinator: &Coordinator, group: &str) -> Vec<String> {
    let offsets: Result<_, ErrorCode> = coordinator.describe_share_offsets(group);
    let offsets = match offsets {
        Ok(offsets) => offsets,
        Err(error) => return vec![format!("  {error}")],
    };
    let lines = offsets.iter().map(|one| {
        format!(
            "  {}:{}={} finished={} leader={}",
            one.topic, one.partition.partition, one.start_offset, one.finished_count, one.leader_epoch
        )
    });
    lines.collect()
}
