//! The cluster and the clients of a seed: numbers of nodes, topics, and the clients that use them.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_replication::Acks;
use strom_types::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, TopicId, TopicIdPartition};

use crate::clients::{
    Admin, ClientNode, Consumer, Isolation, Keys, Member, Mode, Prober, Processor, Producer, QuietReader,
    Renewer, ShareMember, Writer,
};
use crate::layout::Roles;
use crate::message::TransactionalId;
use crate::node_context::NodeContext;
use crate::scenario::{COMPACTED_TOPIC, Scenario};

/// Transactional ids with one producer each.
const LONE_WRITERS: [TransactionalId; 10] = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"];

/// Transactional ids of three producers, which take another one for each transaction. There are more of them than
/// `TRANSACTIONAL_IDS_MAX`.
const MANY_IDS: [TransactionalId; 24] = [
    "a0", "a1", "a2", "a3", "a4", "a5", "a6", "a7", "b0", "b1", "b2", "b3", "b4", "b5", "b6", "b7", "c0",
    "c1", "c2", "c3", "c4", "c5", "c6", "c7",
];

pub(crate) struct ClusterPlan {
    pub controllers: usize,
    /// Controllers that are voters from the start. The others may join.
    pub founders: usize,
    pub brokers: usize,
    pub gateways: usize,
    /// Whether topics have `strom.durability=page_cache`.
    pub page_cache: bool,
    /// Whether partitions may have a single replica. No disk is lost then.
    pub sole_copies: bool,
    /// Partitions of the idempotent producer and of the consumer group.
    pub ordered: Keys,
    /// Partitions of the producers without idempotence.
    pub plain: Keys,
    pub compacted: Keys,
    /// Partitions that are written in transactions.
    pub transactional: Keys,
    internal: Keys,
    topics: v1::CreateTopicsRequest,
}

fn keys(id: TopicId, partitions: i32) -> Keys {
    (0..partitions)
        .map(|partition| TopicIdPartition::new(id, partition))
        .collect()
}

fn topic(name: &str, id: TopicId, partitions: i32, page_cache: bool) -> v1::NewTopic {
    let mut configs = vec![("min.insync.replicas".to_owned(), "2".to_owned())];
    if page_cache {
        configs.push(("strom.durability".to_owned(), "page_cache".to_owned()));
    }
    v1::NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: 3,
        assignments: Vec::new(),
        configs: configs.into_iter().collect(),
        topic_id: topic_id_bytes(id),
    }
}

fn draw_brokers_and_gateways(ctx: &mut NodeContext) -> (usize, usize) {
    let brokers = match ctx.scenario {
        Scenario::Balancer => 5,
        _ => 3 + usize::from(ctx.rng.one_in(4)),
    };
    match ctx.layout.roles {
        // Clients can continue only if a gateway is left.
        Roles::Separate if ctx.scenario == Scenario::Network => (brokers, 2 + ctx.rng.index(2)),
        Roles::Separate => (brokers, 1 + ctx.rng.index(2)),
        Roles::GatewaysInBrokers => (brokers, brokers),
        Roles::AllOnThreeMachines => (3, 3),
    }
}

impl ClusterPlan {
    pub(crate) fn draw(ctx: &mut NodeContext) -> ClusterPlan {
        let (scenario, has_one_fault) = (ctx.scenario, ctx.scenario == Scenario::Network);
        let page_cache = ctx.rng.one_in(4);
        ctx.throttled = ctx.rng.one_in(4);
        let mut id = || TopicId::from_bytes(ctx.rng.bytes16());
        let ids = [id(), id(), id(), id()];
        let ordered = if has_one_fault {
            4
        } else {
            1 + i32::from(ctx.rng.one_in(2))
        };
        let [a, b, c, offsets] = ids;
        let founders = if !has_one_fault && ctx.rng.one_in(8) { 1 } else { 3 };
        let joining = if !has_one_fault && ctx.quorum_rng.one_in(4) {
            2
        } else {
            0
        };
        let [d, state] = match scenario.has_transactions() {
            true => [0, 0].map(|_| TopicId::from_bytes(ctx.rng.bytes16())),
            false => [TopicId::ZERO; 2],
        };
        let mut topics = Vec::new();
        let mut make = |is_wanted: bool, name: &str, id: TopicId, partitions: i32| {
            let partitions = if is_wanted { partitions } else { 0 };
            if is_wanted {
                topics.push(topic(name, id, partitions, page_cache));
            }
            keys(id, partitions)
        };
        let ordered = make(scenario.has_groups(), crate::clients::TOPIC, a, ordered);
        let plain = make(scenario.has_deletions(), "b", b, 1);
        let compacted = make(scenario.has_deletions(), COMPACTED_TOPIC, c, 1);
        let has_offsets = scenario.has_groups() || scenario == Scenario::Idle;
        let mut internal = make(has_offsets, GROUP_METADATA_TOPIC, offsets, 1);
        let transactional = make(scenario.has_transactions(), "d", d, 2);
        internal.extend(make(
            scenario.has_transactions(),
            TRANSACTION_STATE_TOPIC,
            state,
            1,
        ));
        let (brokers, gateways) = draw_brokers_and_gateways(ctx);
        ClusterPlan {
            controllers: founders + joining,
            founders,
            brokers,
            gateways,
            page_cache,
            sole_copies: !page_cache && ctx.rng.one_in(3),
            ordered,
            plain,
            compacted,
            transactional,
            internal,
            topics: v1::CreateTopicsRequest {
                topics,
                validate_only: false,
            },
        }
    }

    /// Creates the clients. The first one is the operator.
    pub(crate) fn clients(&self, ctx: &mut NodeContext) -> Vec<ClientNode> {
        let mut clients = vec![ClientNode::Admin(Admin::new(
            0,
            self.controllers,
            self.topics.clone(),
        ))];
        if ctx.scenario == Scenario::Network {
            for _ in 0..self.gateways {
                let prober = Prober::new(clients.len(), self.gateways, &self.ordered);
                clients.push(ClientNode::Prober(prober));
            }
            self.add_writers(ctx, &mut clients, &["0", "1"]);
            return clients;
        }
        let modes = [
            (Mode::Idempotent, &self.ordered),
            (Mode::Plain(Acks::All), &self.plain),
            (Mode::Plain(Acks::Leader), &self.plain),
            (Mode::Plain(Acks::All), &self.compacted),
        ];
        for (mode, keys) in modes.into_iter().filter(|(_, keys)| !keys.is_empty()) {
            let producer = Producer::new(ctx, clients.len(), self.gateways, mode, keys);
            clients.push(ClientNode::Producer(producer));
        }
        let read = [&self.ordered, &self.plain].into_iter();
        for keys in read.filter(|keys| !keys.is_empty()) {
            let consumer = Consumer::new(ctx, clients.len(), self.gateways, keys, Isolation::None);
            clients.push(ClientNode::Consumer(consumer));
        }
        let members = if ctx.scenario.has_groups() { 2 } else { 0 };
        for _ in 0..members {
            let member = Member::new(ctx, clients.len(), self.gateways, &self.ordered);
            clients.push(ClientNode::Member(member));
        }
        match ctx.scenario {
            // The two fence each other, because they share a transactional id.
            Scenario::Transactions => self.add_writers(ctx, &mut clients, &["w", "w"]),
            Scenario::LateEndTxn => self.add_writers(ctx, &mut clients, &LONE_WRITERS),
            Scenario::Idle => self.add_idle(ctx, &mut clients),
            Scenario::Shares => {
                for _ in 0..3 {
                    let topics = [crate::clients::TOPIC, "b"];
                    let member = ShareMember::new(ctx, clients.len(), self.gateways, &topics, &self.shared());
                    clients.push(ClientNode::Share(member));
                }
                return clients;
            }
            _ => return clients,
        }
        if ctx.scenario.has_groups() {
            for id in ["p", "q"] {
                let processor = Processor::new(ctx, clients.len(), self.gateways, id, &self.transactional);
                clients.push(ClientNode::Processor(Box::new(processor)));
            }
        }
        for isolation in [Isolation::ReadCommitted, Isolation::None] {
            let consumer = Consumer::new(ctx, clients.len(), self.gateways, &self.transactional, isolation);
            clients.push(ClientNode::Consumer(consumer));
        }
        clients
    }

    fn add_writers(
        &self,
        ctx: &mut NodeContext,
        clients: &mut Vec<ClientNode>,
        ids: &'static [TransactionalId],
    ) {
        ids.chunks(1).for_each(|id| self.add_writer(ctx, clients, id));
    }

    fn add_writer(
        &self,
        ctx: &mut NodeContext,
        clients: &mut Vec<ClientNode>,
        ids: &'static [TransactionalId],
    ) {
        let writer = Writer::new(ctx, clients.len(), self.gateways, ids, &self.transactional);
        clients.push(ClientNode::Writer(writer));
    }

    fn add_idle(&self, ctx: &mut NodeContext, clients: &mut Vec<ClientNode>) {
        let renewer = Renewer::new(ctx, clients.len(), self.controllers);
        clients.push(ClientNode::Renewer(renewer));
        let reader = QuietReader::new(ctx, clients.len(), self.gateways);
        clients.push(ClientNode::Quiet(Box::new(reader)));
        for ids in MANY_IDS.chunks(MANY_IDS.len() / 3) {
            self.add_writer(ctx, clients, ids);
        }
    }

    /// The partitions that the share group reads.
    pub(crate) fn shared(&self) -> Keys {
        [&self.ordered, &self.plain]
            .into_iter()
            .flatten()
            .copied()
            .collect()
    }

    pub(crate) fn keys(&self) -> Keys {
        let all = [
            &self.ordered,
            &self.plain,
            &self.compacted,
            &self.transactional,
            &self.internal,
        ];
        all.into_iter().flatten().copied().collect()
    }

    /// Whether compaction leaves gaps in the partition.
    pub(crate) fn is_compacted(&self, key: TopicIdPartition) -> bool {
        self.compacted.contains(&key) || self.internal.contains(&key)
    }
}
