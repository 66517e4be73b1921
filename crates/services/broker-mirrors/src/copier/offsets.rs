//! Requests the first and last offsets of partitions in the source.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_kafka_client::offsets::{EARLIEST, Offsets};
use strom_kafka_client::topics::PartitionView;
use strom_kafka_client::{Client, TopicView};
use strom_mirror::{SourceExtent, SourceLeader};
use strom_types::TopicIdPartition;
use uuid::Uuid;

use super::{Copier, Reply};

pub(super) struct OffsetsReply {
    requested: Vec<(TopicIdPartition, SourceLeader)>,
    starts: Offsets,
    ends: Offsets,
}

impl Copier {
    /// Sends one request at a time, for all partitions that need their offsets.
    pub(super) fn request_offsets(&mut self, client: &Arc<Client>) {
        if self.requests_offsets {
            return;
        }
        let now = self.now();
        let (mut requested, mut topics) = (Vec::new(), BTreeMap::new());
        for (key, copy) in &self.copies {
            let topic = copy.partition.topic();
            if let Some(leader) = self.leaders.get(topic, key.partition)
                && !copy.is_beginning
                && copy.reverse.is_none()
                && copy.core.needs_offsets(now)
            {
                requested.push((*key, leader));
                let view = topics
                    .entry(Arc::clone(topic))
                    .or_insert_with(|| empty_view(topic));
                view.partitions.insert(key.partition, led_by(leader));
            }
        }
        if requested.is_empty() {
            return;
        }
        self.requests_offsets = true;
        let (client, topics) = (Arc::clone(client), Vec::from_iter(topics.into_values()));
        self.in_flight.push(Box::pin(async move {
            let (starts, ends) = tokio::join!(
                client.available_offsets(&topics, EARLIEST),
                client.available_end_offsets(&topics)
            );
            Reply::Offsets(OffsetsReply {
                requested,
                starts,
                ends,
            })
        }));
    }

    pub(super) fn take_offsets(&mut self, reply: &OffsetsReply) {
        self.requests_offsets = false;
        let now = self.now();
        for &(key, leader) in &reply.requested {
            let Some(copy) = self.copies.get_mut(&key) else {
                continue;
            };
            let of_source = copy.source_partition();
            let mut effects = Vec::new();
            match (reply.starts.get(&of_source), reply.ends.get(&of_source)) {
                (Some(&start), Some(&end)) => {
                    if let Some(position) = copy.position() {
                        let extent = SourceExtent { start, end };
                        copy.core.on_offsets(now, &position, leader, extent, &mut effects);
                    }
                }
                _ => {
                    let problem = "the source does not return its offsets".to_owned();
                    copy.core.on_unavailable(now, problem);
                    self.leaders.forget(&of_source.topic);
                }
            }
            self.carry_out(key, effects, None);
        }
    }
}

fn empty_view(topic: &str) -> TopicView {
    TopicView {
        name: topic.to_owned(),
        id: Uuid::nil(),
        internal: false,
        partitions: BTreeMap::new(),
    }
}

fn led_by(leader: SourceLeader) -> PartitionView {
    PartitionView {
        leader: leader.broker,
        leader_epoch: leader.epoch,
        replicas: Vec::new(),
        isr: Vec::new(),
        offline: Vec::new(),
    }
}
