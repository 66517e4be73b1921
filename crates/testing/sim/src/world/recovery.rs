//! The loss of the controllers' majority, and the steps that the recoveries of all feature levels share.

mod alone;
mod coordinator;
mod disaster;

use strom_metadata::{Image, SAFE_MODE_LEVEL};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::TopicId;

use super::World;
use crate::clock::{MS, SECOND};
use crate::message::{Addr, ControllerRequest};
use crate::mutants::Mutant;
use crate::scenario::Scenario;

use disaster::Disaster;

const RECOVERY_MAX: u64 = 60 * SECOND;
const RETRY_INTERVAL: u64 = 300 * MS;

/// Topics that no client uses.
const RECREATED: &str = "r";
const LOST: &str = "l";

/// The ids of these topics. The surviving controller knows only `old`, which `new` replaces.
#[derive(Clone, Copy)]
struct ChangedTopics {
    old: TopicId,
    new: TopicId,
    lost: TopicId,
}

/// Creates a topic with one partition and three replicas.
fn create(name: &str, id: TopicId) -> ControllerRequest {
    ControllerRequest::CreateTopics(v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 3,
            // Otherwise, a broker that is lost with its disk can be the last replica in sync.
            configs: [("min.insync.replicas".to_owned(), "2".to_owned())].into(),
            topic_id: topic_id_bytes(id),
            ..Default::default()
        }],
        validate_only: false,
    })
}

fn delete(id: TopicId) -> ControllerRequest {
    ControllerRequest::DeleteTopics(v1::DeleteTopicsRequest {
        topics: vec![v1::TopicName {
            name: String::new(),
            topic_id: topic_id_bytes(id),
        }],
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
        let is_needed = self.ctx.mutant.is_some_and(Mutant::needs_recovery);
        if !fixed || !(is_needed || self.ctx.quorum_rng.one_in(4)) {
            return Ok(false);
        }
        let mut id = || TopicId::from_bytes(self.ctx.quorum_rng.bytes16());
        let (old, new, lost) = (id(), id(), id());
        let topics = ChangedTopics { old, new, lost };
        self.until(RECOVERY_MAX, "the feature level is raised", |world| {
            world.ctx.invariants.image.feature_level() >= world.wanted_level
        })?;
        self.repeat_until(&create(RECREATED, old), |image| has(image, RECREATED, old))?;
        match self.wanted_level >= SAFE_MODE_LEVEL {
            true => Disaster::draw(self).run(topics)?,
            false => self.recover_alone(topics)?,
        }
        Ok(true)
    }

    /// Replaces a topic, and creates another one.
    fn change_topics(&mut self, ChangedTopics { old, new, lost }: ChangedTopics) -> Result<(), String> {
        self.repeat_until(&delete(old), |image| image.topic(old).is_none())?;
        self.repeat_until(&create(RECREATED, new), |image| has(image, RECREATED, new))?;
        self.repeat_until(&create(LOST, lost), |image| has(image, LOST, lost))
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

    fn await_voters(&mut self) -> Result<(), String> {
        self.until(RECOVERY_MAX, "the other controllers vote again", |world| {
            let mut all = world.controllers.iter().filter_map(|node| node.quorum());
            // The first voters have generation 0.
            all.any(|quorum| {
                quorum.id.generation() > 0 && quorum.status.ready_to_lead && quorum.voters.len() == 3
            })
        })
    }

    /// Crashes a process. It starts again when its entry in `restarts` is removed.
    fn keep_down(&mut self, addr: Addr) {
        self.crash(addr, true);
        self.restarts.insert(addr, u64::MAX);
    }

    /// Runs for a random number of milliseconds.
    fn run_between(&mut self, ms_min: u64, ms_max: u64) -> Result<(), String> {
        let end = self.ctx.now + self.ctx.quorum_rng.range(ms_min * MS, ms_max * MS);
        self.run_to(end)
    }
}
