//! Requests the first and last offsets of partitions in the source.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_kafka_client::consume::leader_offsets::LeaderOffsets;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_mirror::{SourceExtent, SourceLeader, SourceOffsets};
use strom_types::{Offset, TopicIdPartition};

use super::{Copier, Reply};

pub(super) struct OffsetsReply {
    broker: i32,
    requested: Vec<(TopicIdPartition, SourceLeader)>,
    extents: Result<Vec<Result<[Offset; 3], KafkaError>>, KafkaError>,
}

impl Copier {
    /// Sends one request at a time to each broker, for all partitions that need their offsets.
    pub(super) fn request_offsets(&mut self, client: &Arc<Client>) {
        let now = self.now();
        let mut due: BTreeMap<i32, (Vec<_>, Vec<TopicPartition>)> = BTreeMap::new();
        self.needs_offsets.retain(|key| {
            let Some(copy) = self.copies.get(key).filter(|copy| copy.core.needs_offsets(now)) else {
                return false;
            };
            let Some(leader) = self.leaders.get(copy.partition.topic(), key.partition) else {
                return false;
            };
            let waits = self.asked_for_offsets.contains(&leader.broker);
            if !waits {
                let (requested, partitions) = due.entry(leader.broker).or_default();
                requested.push((*key, leader));
                partitions.push(copy.source_partition());
            }
            waits
        });
        for (broker, (requested, partitions)) in due {
            self.asked_for_offsets.insert(broker);
            let client = Arc::clone(client);
            self.in_flight.push(Box::pin(async move {
                let extents = async {
                    LeaderOffsets::connect(&client, broker)
                        .await?
                        .extents(&partitions)
                        .await
                };
                Reply::Offsets(OffsetsReply {
                    broker,
                    requested,
                    extents: extents.await,
                })
            }));
        }
    }

    pub(super) fn take_offsets(&mut self, reply: &OffsetsReply) {
        self.asked_for_offsets.remove(&reply.broker);
        let now = self.now();
        for (index, &(key, leader)) in reply.requested.iter().enumerate() {
            let Some(copy) = self.copies.get_mut(&key) else {
                continue;
            };
            let extent = reply.extents.as_ref().map(|extents| extents.get(index));
            let mut effects = Vec::new();
            match (extent, copy.position()) {
                (Ok(Some(&Ok([start, end, log_end]))), Some(position)) => {
                    let extent = SourceExtent { start, end };
                    let offsets = SourceOffsets { extent, log_end };
                    copy.core
                        .on_offsets(now, &position, leader, offsets, &mut effects);
                }
                (Ok(Some(Err(error))) | Err(error), _) => {
                    let problem = format!("the source does not return its offsets: {error}");
                    copy.core.on_unavailable(now, problem);
                    self.leaders.forget(copy.partition.topic());
                }
                _ => {}
            }
            self.carry_out(key, effects, None);
            self.changed.insert(key);
        }
    }
}
