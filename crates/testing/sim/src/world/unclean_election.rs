//! An unclean election between two replicas, of which only one has all records. If it wins, all invariants still hold.

use strom_metadata::{PartitionState, SAFE_MODE_LEVEL};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_replication::Acks;
use strom_types::{TopicId, TopicIdPartition};

use super::World;
use crate::broker_node::broker_id;
use crate::clients::{ClientNode, Mode, Producer};
use crate::clock::{MS, SECOND};
use crate::message::{Addr, ControllerRequest};
use crate::scenario::Scenario;

const TOPIC: &str = "unclean";
const STEP_MAX: u64 = 30 * SECOND;

pub(crate) struct UncleanElectionPhase<'a> {
    pub world: &'a mut World,
}

impl UncleanElectionPhase<'_> {
    pub(crate) fn run(&mut self) -> Result<(), String> {
        let ctx = &mut self.world.ctx;
        let compares_logs = ctx.invariants.image.feature_level() >= SAFE_MODE_LEVEL;
        if !compares_logs
            || ctx.scenario != Scenario::Plain
            || self.world.plan.page_cache
            || !ctx.rng.one_in(3)
        {
            return Ok(());
        }
        let key = TopicIdPartition::new(TopicId::from_bytes(ctx.rng.bytes16()), 0);
        let mut brokers = [0, 1, 2];
        brokers.rotate_left(ctx.rng.index(3));
        let [outdated, complete, last] = brokers;
        self.repeat(&creation(key), key, |state| state.isr.len() == 3)?;
        self.produce(key)?;
        self.take_down(key, outdated)?;
        self.produce(key)?;
        self.take_down(key, complete)?;
        self.take_down(key, last)?;
        for at in [outdated, complete] {
            self.world.restarts.remove(&Addr::Broker(at));
        }
        self.world.until(STEP_MAX, "two replicas are live", |world| {
            [outdated, complete].into_iter().all(|at| {
                let broker = world.ctx.invariants.image.broker(broker_id(at));
                let epoch = world.brokers.get(at).and_then(|node| node.registered());
                broker.is_some_and(|broker| !broker.fenced && Some(broker.epoch) == epoch)
            })
        })?;
        self.repeat(&election(), key, |state| state.leader.is_some())?;
        let state = self.world.ctx.invariants.image.partition(key);
        if state.and_then(|state| state.leader) != Some(broker_id(complete)) {
            let what = format!("BestLogLeads: broker {complete} has a better log of {key} than the leader");
            return Err(self.world.describe(&what));
        }
        self.world.restarts.remove(&Addr::Broker(last));
        self.repeat(&election(), key, |state| state.isr.len() == 3)
    }

    /// Sends the request until the partition has the wanted state.
    fn repeat(
        &mut self,
        request: &ControllerRequest,
        key: TopicIdPartition,
        is_done: fn(&PartitionState) -> bool,
    ) -> Result<(), String> {
        let world = &mut *self.world;
        let end = world.ctx.now + STEP_MAX;
        while world.ctx.now < end {
            world.send_to_controllers(request);
            world.run_to(world.ctx.now + 200 * MS)?;
            let state = world.ctx.invariants.image.partition(key);
            if state.is_some_and(|state| is_done(state)) {
                return Ok(());
            }
        }
        Err(world.describe(&format!("Liveness: {key} is stuck after {request:?}")))
    }

    /// Writes some records with a new producer.
    fn produce(&mut self, key: TopicIdPartition) -> Result<(), String> {
        let world = &mut *self.world;
        let (at, keys) = (world.clients.len(), vec![key]);
        let producer = Producer::new(
            &mut world.ctx,
            at,
            world.plan.gateways,
            Mode::Plain(Acks::All),
            &keys,
        );
        world.clients.push(ClientNode::Producer(producer));
        world.ctx.add(Addr::Client(at));
        world.ctx.start(Addr::Client(at));
        world.until(STEP_MAX, "a new producer is acknowledged", |world| {
            matches!(world.clients.last(), Some(ClientNode::Producer(last)) if last.acked_least() >= 3)
        })?;
        if let Some(ClientNode::Producer(producer)) = world.clients.last_mut() {
            producer.load = false;
        }
        world.until(STEP_MAX, "no produce request is in flight", World::is_drained)
    }

    fn take_down(&mut self, key: TopicIdPartition, at: usize) -> Result<(), String> {
        self.world.crash_broker(at, true);
        self.world.restarts.insert(Addr::Broker(at), u64::MAX);
        self.world
            .until(STEP_MAX, "a crashed broker leaves the ISR", |world| {
                let state = world.ctx.invariants.image.partition(key);
                state.is_some_and(|state| !state.isr.contains(&broker_id(at)))
            })
    }
}

/// With a minimum ISR of one, only the last replica stays eligible.
fn creation(key: TopicIdPartition) -> ControllerRequest {
    let topic = v1::NewTopic {
        name: TOPIC.to_owned(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![v1::ReplicaAssignment {
            partition: 0,
            brokers: vec![0, 1, 2],
        }],
        configs: [("min.insync.replicas".to_owned(), "1".to_owned())].into(),
        topic_id: topic_id_bytes(key.topic_id),
    };
    ControllerRequest::CreateTopics(v1::CreateTopicsRequest {
        topics: vec![topic],
        validate_only: false,
    })
}

fn election() -> ControllerRequest {
    ControllerRequest::ElectLeaders(v1::ElectLeadersRequest {
        unclean: true,
        partitions: vec![v1::TopicPartition {
            topic: TOPIC.to_owned(),
            partition: 0,
        }],
        all: false,
    })
}
