//! Commands of the scenario files for consumer groups.
//!
//! | command | request or event |
//! |---|---|
//! | `topics NAME=PARTITIONS[@RACK+RACK] …` | Sets the topics. 0 partitions = deleted |
//! | `chb GROUP WHO epoch=N [id= inst= rack= topics= regex= assignor= rebalance= owned= full]` | ConsumerGroupHeartbeat |
//! | `cdescribe GROUP` | ConsumerGroupDescribe |
//! | `gconfig GROUP [session= heartbeat= interval=]` | The group's own configuration |
//! | `can-fetch GROUP [id= gen=]` | Whether a member may fetch offsets |
//!
//! `owned=topic:partition,…` lists the member's partitions, and `owned=-` means none. `full` and epoch 0 add the fields
//! that joining requires. The partitions of a topic alternate between its racks.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_datadriven::Command;
use strom_groups::{
    ConsumerGroupHeartbeat, ConsumerGroupHeartbeatReply, ConsumerGroupRecord, Coordinator,
    DescribedAssignment, GroupConfig, Topic, Topics,
};
use strom_types::{ErrorCode, TopicId, TopicIdPartition};

use super::script::topic_partition;

/// The topics of the cluster by name. A topic that is created again gets another id.
#[derive(Default)]
pub(crate) struct Cluster {
    pub topics: Topics,
    ids: BTreeMap<TopicId, String>,
    current: BTreeMap<String, TopicId>,
}

impl Cluster {
    pub(crate) fn set(&mut self, name: &str, partitions: usize, racks: &[&str]) {
        let known = self.current.get(name).copied();
        if partitions == 0 {
            self.current.remove(name);
            return self.topics.remove(name);
        }
        let id = known.unwrap_or_else(|| {
            let number = u8::try_from(self.ids.len()).expect("few topics") + 1;
            TopicId::from_bytes([number; 16])
        });
        self.ids.insert(id, name.to_owned());
        self.current.insert(name.to_owned(), id);
        let racks_of = |partition: usize| {
            let rack = racks.get(partition % racks.len().max(1));
            rack.map(|rack| Arc::from(*rack)).into_iter().collect()
        };
        self.topics.insert(Topic {
            id,
            name: Arc::from(name),
            racks: (0..partitions).map(racks_of).collect(),
        });
    }

    pub(crate) fn partition(&self, topic: &str, partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(self.current[topic], partition)
    }

    /// `topic:0+1+2 other:5`
    pub(crate) fn print<'a>(&self, partitions: impl IntoIterator<Item = &'a TopicIdPartition>) -> String {
        let mut by_topic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for partition in partitions {
            let name = self.ids.get(&partition.topic_id).map_or("?", String::as_str);
            by_topic
                .entry(name)
                .or_default()
                .push(partition.partition.to_string());
        }
        let topics = by_topic
            .iter()
            .map(|(name, numbers)| format!("{name}:{}", numbers.join("+")));
        let topics: Vec<String> = topics.collect();
        if topics.is_empty() {
            "nothing".to_owned()
        } else {
            topics.join(" ")
        }
    }
}

pub(crate) fn heartbeat(
    group: &str,
    who: &str,
    command: &Command<'_>,
    cluster: &Cluster,
) -> ConsumerGroupHeartbeat {
    let member_epoch = command.number("epoch", 0);
    let is_full = member_epoch == 0 || command.has_flag("full");
    let owned = match command.option("owned").as_deref() {
        None if is_full => Some(Vec::new()),
        None => None,
        Some("-") => Some(Vec::new()),
        Some(list) => {
            let partitions = list.split(',').map(topic_partition);
            Some(
                partitions
                    .map(|own| cluster.partition(&own.topic, own.partition))
                    .collect(),
            )
        }
    };
    let topics = command.option("topics");
    let topics = topics.or((is_full && !command.has_flag("regex")).then(|| "t".to_owned()));
    let topics = topics.map(|names| {
        names
            .split(',')
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect()
    });
    ConsumerGroupHeartbeat {
        group_id: group.to_owned(),
        member_id: command.option("id").unwrap_or_else(|| who.to_owned()),
        new_member_id: format!("{who}-new"),
        member_epoch,
        instance_id: command.option("inst"),
        rack_id: command.option("rack"),
        client_id: who.to_owned(),
        client_host: "/host".to_owned(),
        rebalance_timeout_ms: command.number("rebalance", if is_full { 30_000 } else { -1 }),
        subscribed_topic_names: topics,
        subscribed_topic_regex: command.option("regex"),
        server_assignor: command.option("assignor"),
        owned_partitions: owned,
        subscriber: None,
    }
}

pub(crate) fn group_config(command: &Command<'_>) -> GroupConfig {
    let number = |key| command.option(key).map(|value| value.parse().expect("a number"));
    GroupConfig {
        session_timeout_ms: number("session"),
        heartbeat_interval_ms: number("heartbeat"),
        assignment_interval_ms: number("interval"),
        share_session_timeout_ms: number("session"),
        share_heartbeat_interval_ms: number("heartbeat"),
        share_assignment_interval_ms: number("interval"),
        ..GroupConfig::default()
    }
}

pub(crate) fn print_reply(reply: &ConsumerGroupHeartbeatReply, cluster: &Cluster) -> String {
    if reply.error != ErrorCode::None {
        let message = reply.error_message.as_deref().unwrap_or("-");
        return format!("member {} ({message:.90})", reply.error);
    }
    let assignment = reply.assignment.as_ref();
    let assignment = assignment.map_or_else(String::new, |all| format!(" has {}", cluster.print(all)));
    format!(
        "member {} epoch={} next={}{assignment}",
        reply.member_id.as_deref().unwrap_or("-"),
        reply.member_epoch,
        reply.heartbeat_interval_ms
    )
}

pub(crate) fn print_record(group: &str, record: &ConsumerGroupRecord, cluster: &Cluster) -> String {
    let gone = || "gone".to_owned();
    let text = match record {
        ConsumerGroupRecord::Metadata(value) => {
            value.map_or_else(gone, |value| format!("epoch={}", value.epoch))
        }
        ConsumerGroupRecord::PartitionMetadata { exists } => format!("old metadata {exists}"),
        ConsumerGroupRecord::Member { member_id, value } => {
            let value = value.as_ref().map_or_else(gone, |value| {
                let names: Vec<&str> = value.subscribed_topic_names.iter().map(|name| &**name).collect();
                let regex = value.subscribed_topic_regex.as_deref();
                let regex = regex.map_or_else(String::new, |regex| format!(" /{regex}/"));
                let classic = if value.classic.is_some() { " classic" } else { "" };
                let instance = super::print::instance(value.instance_id.as_ref());
                format!("reads {}{regex}{instance}{classic}", names.join("+"))
            });
            format!("{member_id} {value}")
        }
        ConsumerGroupRecord::TargetEpoch(value) => value.map_or_else(
            || "targets gone".to_owned(),
            |value| format!("assigned={}", value.assignment_epoch),
        ),
        ConsumerGroupRecord::Target { member_id, value } => {
            let value = value
                .as_ref()
                .map_or_else(gone, |target| cluster.print(&**target));
            format!("{member_id} target {value}")
        }
        ConsumerGroupRecord::Current { member_id, value } => {
            let value = value.as_ref().map_or_else(gone, |value| {
                let revoking = match value.pending_revocation.is_empty() {
                    true => String::new(),
                    false => format!(" gives up {}", cluster.print(value.pending_revocation.keys())),
                };
                let assigned = cluster.print(value.assigned.keys());
                format!("{} {:?} {assigned}{revoking}", value.member_epoch, value.state)
            });
            format!("{member_id} at {value}")
        }
        ConsumerGroupRecord::RegularExpression { regex, value } => {
            let value = value.as_ref().map_or_else(gone, |value| {
                let topics: Vec<&str> = value.topics.iter().map(|topic| &**topic).collect();
                topics.join("+")
            });
            format!("/{regex}/ {value}")
        }
    };
    format!("{group}: {text}")
}

pub(crate) fn describe(coordinator: &Coordinator, group: &str) -> Vec<String> {
    let d = coordinator.describe_consumer_group(group);
    let head = format!(
        "  {} {} epoch={} assigned={} {} {}",
        d.error, d.state, d.group_epoch, d.assignment_epoch, d.assignor_name, d.error_message
    );
    let topics = |all: &[DescribedAssignment]| {
        let topics = all
            .iter()
            .map(|one| format!("{}:{:?}", one.topic_name, one.partitions));
        topics.collect::<Vec<_>>().join(" ")
    };
    let members = d.members.iter().map(|m| {
        format!(
            "  {}{} {:?} epoch={} has [{}] shall have [{}]",
            m.member_id,
            super::print::instance(m.instance_id.as_ref()),
            m.member_type,
            m.member_epoch,
            topics(&m.assignment),
            topics(&m.target_assignment)
        )
    });
    std::iter::once(head.trim_end().to_owned())
        .chain(members)
        .collect()
}
