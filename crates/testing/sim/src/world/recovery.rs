//! Two of three controllers are lost, and the third lacks the last entries: `strom controller recover`.

use strom_metadata::Image;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{BrokerId, TopicId, TopicIdPartition};

use super::World;
use crate::clock::{MS, SECOND};
use crate::message::{Addr, ControllerRequest};
use crate::scenario::Scenario;

const RECOVERY_MAX: u64 = 60 * SECOND;
const RETRY_INTERVAL: u64 = 300 * MS;

/// Topics that no client uses.
const RECREATED: &str = "r";
const LOST: &str = "l";

/// Creates a topic with one partition and three replicas.
fn create(name: &str, id: TopicId) -> ControllerRequest {
    ControllerRequest::CreateTopics(v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 3,
            topic_id: topic_id_bytes(id),
            ..Default::default()
        }],
        validate_only: false,
    })
}

fn has(image: &Image, name: &str, id: TopicId) -> bool {
    image.topic_by_name(name).is_some_and(|topic| topic.id == id)
}

impl World {
    /// Recovers the quorum in some runs with a fixed set of controllers. Brokers and gateways know metadata that is
    /// lost. `Scenario::Idle` is excluded: its clients create topics all the time, which would be lost with their
    /// offsets.
    pub(crate) fn recover_controllers(&mut self) -> Result<bool, String> {
        let fixed =
            self.controllers.len() == 3 && self.plan.founders == 3 && self.ctx.scenario != Scenario::Idle;
        if !fixed || !self.ctx.quorum_rng.one_in(4) {
            return Ok(false);
        }
        let mut id = || TopicId::from_bytes(self.ctx.quorum_rng.bytes16());
        let (old, new, lost) = (id(), id(), id());
        // A lost move could replace all replicas, or take one from a broker that restarts. Only an operator repairs that.
        self.ctx.balancer_paused = true;
        self.repeat_until(&create(RECREATED, old), |image| has(image, RECREATED, old))?;
        self.await_newest_metadata()?;
        let survivor = self.ctx.quorum_rng.index(3);
        self.stop_controller(survivor);
        self.change_topics(old, new, lost)?;
        let moved = self.restart_broker_or_move_replica()?;
        self.await_newest_metadata()?;
        let others = (0..3).filter(|at| *at != survivor);
        others.clone().for_each(|at| self.stop_controller(at));
        let alone = self.ctx.now + self.ctx.quorum_rng.range(100, 2000) * MS;
        self.run_to(alone)?;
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
            node.recover()?;
        }
        let all = (0..3).map(|at| (Addr::Controller(at), self.ctx.now));
        self.restarts.extend(all);
        self.recovered = true;
        self.ctx.invariants.answers.is_recovering = true;
        self.ctx.invariants.overrated = moved;
        self.ctx.balancer_paused = false;
        self.until(RECOVERY_MAX, "the recovered metadata is in force", move |world| {
            let image = &world.ctx.invariants.image;
            has(image, RECREATED, old) && image.topic_by_name(LOST).is_none()
        })?;
        self.until(
            RECOVERY_MAX,
            "the replica that has moved leaves the ISR",
            |world| world.ctx.invariants.overrated.is_none(),
        )?;
        self.await_newest_metadata()?;
        self.ctx.invariants.answers.is_recovering = false;
        self.until(RECOVERY_MAX, "the other controllers vote again", |world| {
            let mut all = world.controllers.iter().filter_map(|node| node.quorum());
            all.any(|quorum| quorum.status.ready_to_lead && quorum.voters.len() == 3)
        })?;
        self.check_lost_logs([new, lost])?;
        Ok(true)
    }

    /// Replaces a topic, and creates another one.
    fn change_topics(&mut self, old: TopicId, new: TopicId, lost: TopicId) -> Result<(), String> {
        let delete = ControllerRequest::DeleteTopics(v1::DeleteTopicsRequest {
            topics: vec![v1::TopicName {
                name: String::new(),
                topic_id: topic_id_bytes(old),
            }],
        });
        self.repeat_until(&delete, |image| image.topic(old).is_none())?;
        self.repeat_until(&create(RECREATED, new), |image| has(image, RECREATED, new))?;
        self.repeat_until(&create(LOST, lost), |image| has(image, LOST, lost))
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

    /// Repeats a request until `done` holds.
    fn repeat_until(
        &mut self,
        request: &ControllerRequest,
        done: impl Fn(&Image) -> bool,
    ) -> Result<(), String> {
        let end = self.ctx.now + RECOVERY_MAX;
        while !done(&self.ctx.invariants.image) {
            if self.ctx.now >= end {
                return Err(self.describe(&format!("Liveness: request without effect: {request:?}")));
            }
            self.send_to_controllers(request);
            self.run_to(self.ctx.now + RETRY_INTERVAL)?;
        }
        Ok(())
    }

    /// Runs until all partitions have a full ISR and all processes have the newest metadata.
    fn await_newest_metadata(&mut self) -> Result<(), String> {
        self.until(RECOVERY_MAX, "all processes have the newest metadata", |world| {
            let newest = &world.ctx.invariants.image;
            let brokers = world.brokers.iter().map(|node| node.image());
            let gateways = world.gateways.iter().map(|node| node.image());
            let controllers = world
                .controllers
                .iter()
                .filter(|node| world.ctx.is_up(node.addr()));
            let controllers = controllers.map(|node| node.image());
            world.is_in_sync()
                && brokers
                    .chain(gateways)
                    .chain(controllers)
                    .all(|image| image == Some(newest))
        })
    }

    fn stop_controller(&mut self, controller: usize) {
        let addr = Addr::Controller(controller);
        self.crash(addr, true);
        self.restarts.insert(addr, u64::MAX);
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
