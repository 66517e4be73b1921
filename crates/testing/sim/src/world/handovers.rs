//! Leader changes that an operator causes while nothing is broken.

use strom_proto::v1;
use strom_types::{BrokerId, TopicIdPartition};

use super::World;
use crate::answer_facts::LeaderAck;
use crate::broker_node::{BrokerNode, broker_index};
use crate::clock::{MS, SECOND};
use crate::message::ControllerRequest;

const ELECTIONS: usize = 4;
const STEP: u64 = 120 * MS;
const COMMIT_MAX: u64 = 20 * SECOND;

impl World {
    /// PlannedHandover, in some runs with short leases: elections and a controlled shutdown lose no record with acks=1.
    pub(crate) fn hand_over_calmly(&mut self) -> Result<(), String> {
        let is_wanted = self.brokers.iter().all(BrokerNode::has_short_lease) && self.ctx.rng.one_in(3);
        let Some(key) = self.plan.plain.first().copied().filter(|_| is_wanted) else {
            return Ok(());
        };
        self.ctx.invariants.answers.planned = Some(Vec::new());
        for _ in 0..ELECTIONS {
            self.prefer_next_replica(key);
            self.run_to(self.ctx.now + STEP)?;
            self.elect();
            self.run_to(self.ctx.now + STEP)?;
        }
        let state = self.ctx.invariants.image.partition(key);
        if let Some(node) = state.and_then(|state| self.brokers.get_mut(broker_index(state.leader?))) {
            node.stop();
        }
        self.run_to(self.ctx.now + 2 * STEP)?;
        let acknowledged = self.ctx.invariants.answers.planned.take().unwrap_or_default();
        self.until(COMMIT_MAX, "records with acks=1 are committed", |world| {
            let facts = &world.ctx.invariants.facts;
            let is_passed =
                |(key, offset, _): &LeaderAck| facts.get(key).is_some_and(|facts| facts.end() > *offset);
            acknowledged.iter().all(is_passed)
        })?;
        for (key, offset, id) in acknowledged {
            let result = self.ctx.invariants.facts(key).acknowledge(offset, id);
            result.map_err(|why| self.describe(&format!("PlannedHandover: {key}: {why}")))?;
        }
        Ok(())
    }

    fn prefer_next_replica(&mut self, key: TopicIdPartition) {
        let image = &self.ctx.invariants.image;
        let Some((topic, state)) = image.topic(key.topic_id).zip(image.partition(key)) else {
            return;
        };
        let mut replicas: Vec<_> = state.replicas.iter().copied().map(BrokerId::get).collect();
        replicas.rotate_left(1);
        self.send_to_controllers(&ControllerRequest::reassign(v1::PartitionReassignment {
            topic: topic.name.to_string(),
            partition: key.partition,
            replicas,
            cancel: false,
        }));
    }
}
