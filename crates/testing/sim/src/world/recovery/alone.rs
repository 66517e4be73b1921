//! The recovery below feature level 10: two of three controllers are lost, and the third continues without the last entries.

use strom_proto::v1;
use strom_types::{BrokerId, TopicId, TopicIdPartition};

use super::{ChangedTopics, LOST, RECOVERY_MAX, RECREATED, RETRY_INTERVAL, has};
use crate::message::{Addr, ControllerRequest};
use crate::world::World;

impl World {
    pub(super) fn recover_alone(&mut self, topics: ChangedTopics) -> Result<(), String> {
        // A lost move could replace all replicas, or take one from a broker that restarts. Only an operator repairs that.
        self.ctx.balancer_paused = true;
        self.await_newest_metadata()?;
        let survivor = self.ctx.quorum_rng.index(3);
        self.keep_down(Addr::Controller(survivor));
        self.change_topics(topics)?;
        let moved = self.restart_broker_or_move_replica()?;
        self.await_newest_metadata()?;
        let others = (0..3).filter(|at| *at != survivor);
        others.clone().for_each(|at| self.keep_down(Addr::Controller(at)));
        self.run_between(100, 2000)?;
        self.ctx.trace.line(
            self.ctx.now,
            format_args!("controller {survivor} recovers alone from its disk"),
        );
        for at in others {
            if let Some(node) = self.controllers.get_mut(at) {
                node.wipe(&mut self.ctx);
            }
        }
        if let Some(node) = self.controllers.get(survivor) {
            node.recover_alone()
                .map_err(|error| format!("controller {survivor} cannot recover: {error}"))?;
        }
        let all = (0..3).map(|at| (Addr::Controller(at), self.ctx.now));
        self.restarts.extend(all);
        self.recovered = true;
        self.ctx.invariants.overrated = moved;
        self.ctx.balancer_paused = false;
        self.until(RECOVERY_MAX, "the recovered metadata is in force", move |world| {
            let image = &world.ctx.invariants.image;
            has(image, RECREATED, topics.old) && image.topic_by_name(LOST).is_none()
        })?;
        self.until(
            RECOVERY_MAX,
            "the replica that has moved leaves the ISR",
            |world| world.ctx.invariants.overrated.is_none(),
        )?;
        self.await_newest_metadata()?;
        self.await_voters()?;
        self.check_lost_logs([topics.new, topics.lost])
    }

    /// Returns the replica that has moved away. Never does both, because a broker whose registration is lost restarts,
    /// and forgets what has moved.
    fn restart_broker_or_move_replica(&mut self) -> Result<Option<(TopicIdPartition, BrokerId)>, String> {
        if self.ctx.quorum_rng.one_in(2) {
            let broker = self.ctx.quorum_rng.index(self.brokers.len());
            self.crash_broker(broker, true);
            self.run_to(self.ctx.now + RETRY_INTERVAL)?;
            return Ok(None);
        }
        let Some((key, from, request)) = self.draw_move() else {
            return Ok(None);
        };
        self.repeat_until(&request, |image| {
            let state = image.partition(key);
            state.is_some_and(|state| !state.replicas.contains(&from))
        })?;
        Ok(Some((key, from)))
    }

    /// Draws a move of one replica to another broker, in a partition that has further replicas.
    fn draw_move(&mut self) -> Option<(TopicIdPartition, BrokerId, ControllerRequest)> {
        let image = &self.ctx.invariants.image;
        let mut keys = self.plan.keys();
        keys.retain(|key| {
            let state = image.partition(*key);
            state.is_some_and(|state| (2..self.brokers.len()).contains(&state.replicas.len()))
        });
        let key = self.ctx.quorum_rng.pick(&keys)?;
        let replicas = &image.partition(key)?.replicas;
        let from = self.ctx.quorum_rng.pick(replicas)?;
        let mut brokers = self.brokers.iter().map(|node| node.id());
        let to = brokers.find(|id| !replicas.contains(id))?;
        let target = replicas.iter().map(|id| if *id == from { to } else { *id });
        let request = ControllerRequest::reassign(v1::PartitionReassignment {
            topic: image.topic(key.topic_id)?.name.to_string(),
            partition: key.partition,
            replicas: target.map(BrokerId::get).collect(),
            cancel: false,
        });
        Some((key, from, request))
    }

    /// Brokers must keep the logs of topics that were lost with the metadata.
    fn check_lost_logs(&self, topics: [TopicId; 2]) -> Result<(), String> {
        for key in topics.map(|topic| TopicIdPartition::new(topic, 0)) {
            let holders = self
                .brokers
                .iter()
                .filter(|node| node.disk.logs.contains_key(&key));
            if holders.count() < 3 {
                return Err(self.describe(&format!("LostTopics: a log of {key} was deleted")));
            }
        }
        Ok(())
    }
}
