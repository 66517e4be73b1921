//! Model clients of both protocols in one group, with random crashes, restarts with the other protocol, lost replies,
//! failovers, topic changes, and a log that delays and refuses appends. After a quiet period every partition must have
//! exactly one reader. `SEED=n cargo test mixed_random::` runs one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_datadriven::Random;
use strom_groups::{
    Config, ConsumerGroupHeartbeat, ConsumerGroupHeartbeatReply, Coordinator, Event, GroupState, Heartbeat,
    JoinGroup, JoinGroupReply, MemberAssignment, Protocol, Reply, RequestId, SyncGroup,
};
use strom_types::{ErrorCode, TopicIdPartition};

use crate::harness::consumer::Cluster;
use crate::harness::{Shell, assignment, read_assignment, replay, subscription};

const GROUP: &str = "g";
const CLIENTS: usize = 7;

type Partitions = BTreeSet<TopicIdPartition>;

#[derive(Clone, PartialEq, Debug)]
enum Phase {
    Dead,
    /// The client waits until its next request.
    Idle,
    Waiting(RequestId),
    /// The classic client must send JoinGroup, or SyncGroup with these assignments.
    Out,
    Joined(Vec<MemberAssignment>),
}

struct Client {
    name: String,
    instance: Option<String>,
    is_classic: bool,
    lives: u32,
    member_id: String,
    /// The generation of a classic client.
    epoch: i32,
    owned: Partitions,
    /// An assignment that the client has not applied yet.
    wanted: Option<Partitions>,
    must_report: bool,
    must_say_all: bool,
    /// The last request has no successful reply. Its report may have let another member have the `wanted` partitions.
    is_retrying: bool,
    /// After a timeout, the client sends the same request again, as librdkafka does. Java's sends all fields.
    repeats_requests: bool,
    topics: Vec<&'static str>,
    regex: Option<&'static str>,
    phase: Phase,
}

impl Client {
    fn reads(&self, topic: &str) -> bool {
        self.topics.contains(&topic) || self.regex.is_some_and(|regex| regex.contains(topic))
    }

    fn forget(&mut self) {
        self.owned.clear();
        self.wanted = None;
        self.epoch = 0;
        self.must_say_all = true;
    }

    fn take_reply(&mut self, reply: &ConsumerGroupHeartbeatReply) {
        self.phase = Phase::Idle;
        match reply.error {
            ErrorCode::None => {
                self.epoch = reply.member_epoch;
                self.must_say_all = false;
                self.must_report = false;
                self.is_retrying = false;
                if let Some(assignment) = &reply.assignment {
                    self.wanted = Some(assignment.iter().copied().collect());
                }
            }
            ErrorCode::UnknownMemberId => self.forget(),
            ErrorCode::UnreleasedInstanceId
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownServerError => self.must_say_all = true,
            error => panic!("{}: unexpected {error}: {:?}", self.name, reply.error_message),
        }
    }

    /// How an eager classic consumer reacts to an error.
    fn obey(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => return,
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => self.member_id.clear(),
            ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownServerError => {}
            error => panic!("{}: unexpected {error}", self.name),
        }
        self.owned.clear();
        self.phase = Phase::Out;
    }
}

struct World {
    rng: Random,
    shell: Shell,
    cluster: Cluster,
    sizes: BTreeMap<&'static str, usize>,
    clients: Vec<Client>,
    asked: BTreeMap<RequestId, usize>,
    read_replies: usize,
    /// The epoch of the group, as long as it remains a consumer group.
    epoch: i32,
    loses_answers: bool,
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Random(seed);
        let mut config = Config {
            group_initial_rebalance_delay_ms: 500,
            ..Config::default()
        };
        config.consumer.session_timeout_ms.default = 10_000;
        config.consumer.assignment_interval_ms.default = if rng.chance(50) { 0 } else { 1_000 };
        let clients = (0..CLIENTS).map(|index| Client {
            name: format!("c{index}"),
            instance: rng.chance(40).then(|| format!("i{index}")),
            is_classic: true,
            lives: 0,
            member_id: String::new(),
            epoch: 0,
            owned: Partitions::new(),
            wanted: None,
            must_report: false,
            must_say_all: true,
            is_retrying: false,
            repeats_requests: index % 2 == 0,
            topics: vec!["t"],
            regex: None,
            phase: Phase::Dead,
        });
        let clients = clients.collect();
        let mut world = World {
            rng,
            shell: Shell::new(config),
            cluster: Cluster::default(),
            sizes: BTreeMap::new(),
            clients,
            asked: BTreeMap::new(),
            read_replies: 0,
            epoch: 0,
            loses_answers: true,
        };
        world.set_topic("t", 5);
        world.set_topic("u", 2);
        world
    }

    fn set_topic(&mut self, name: &'static str, partitions: usize) {
        self.sizes.insert(name, partitions);
        self.cluster.set(name, partitions, &[]);
        self.shell.topics = self.cluster.topics.clone();
        self.shell.tell_topics(&[name]);
    }

    fn send(&mut self, index: usize, make: impl FnOnce(RequestId, &Client) -> Event) {
        let request = self.shell.request();
        self.asked.insert(request, index);
        let event = make(request, &self.clients[index]);
        self.clients[index].phase = Phase::Waiting(request);
        self.shell.step(event);
    }

    fn act(&mut self, index: usize) {
        let client = &mut self.clients[index];
        match (client.phase.clone(), client.is_classic) {
            (Phase::Dead | Phase::Waiting(_), _) => {}
            (Phase::Idle, false) => {
                if self.rng.chance(70)
                    && !client.is_retrying
                    && let Some(wanted) = client.wanted.take()
                {
                    client.owned = wanted;
                    client.must_report = true;
                }
                self.beat(index, None);
            }
            (Phase::Idle, true) => self.send(index, |request, client| {
                let heartbeat = Heartbeat {
                    group_id: GROUP.to_owned(),
                    member_id: client.member_id.clone(),
                    group_instance_id: client.instance.clone(),
                    generation: client.epoch,
                };
                Event::Heartbeat(request, heartbeat)
            }),
            (Phase::Out, _) => self.join(index),
            (Phase::Joined(assignments), _) => self.send(index, |request, client| {
                let sync = SyncGroup {
                    group_id: GROUP.to_owned(),
                    member_id: client.member_id.clone(),
                    group_instance_id: client.instance.clone(),
                    generation: client.epoch,
                    protocol_type: Some("consumer".to_owned()),
                    protocol_name: Some("range".to_owned()),
                    assignments,
                };
                Event::SyncGroup(request, sync)
            }),
        }
    }

    fn beat(&mut self, index: usize, leaving: Option<i32>) {
        let client = &mut self.clients[index];
        let is_full = client.must_say_all || client.epoch == 0;
        let reports = is_full || client.must_report;
        client.is_retrying = true;
        self.send(index, |request, client| {
            let heartbeat = ConsumerGroupHeartbeat {
                group_id: GROUP.to_owned(),
                member_id: client.member_id.clone(),
                member_epoch: leaving.unwrap_or(client.epoch),
                instance_id: client.instance.clone(),
                client_id: client.name.clone(),
                client_host: "/host".to_owned(),
                rebalance_timeout_ms: if is_full { 20_000 } else { -1 },
                subscribed_topic_names: is_full
                    .then(|| client.topics.iter().map(|topic| (*topic).to_owned()).collect()),
                subscribed_topic_regex: is_full.then(|| client.regex.unwrap_or("").to_owned()),
                owned_partitions: reports.then(|| client.owned.iter().copied().collect()),
                ..ConsumerGroupHeartbeat::default()
            };
            Event::ConsumerGroupHeartbeat(request, heartbeat)
        });
    }

    fn join(&mut self, index: usize) {
        self.clients[index].owned.clear();
        let suffix = self.shell.replies.len() + self.asked.len();
        self.send(index, |request, client| {
            let join = JoinGroup {
                group_id: GROUP.to_owned(),
                member_id: client.member_id.clone(),
                group_instance_id: client.instance.clone(),
                client_id: client.name.clone(),
                client_host: "/host".to_owned(),
                protocol_type: "consumer".to_owned(),
                protocols: vec![Protocol {
                    name: "range".to_owned(),
                    metadata: subscription(&client.topics),
                }],
                session_timeout_ms: 10_000,
                rebalance_timeout_ms: 20_000,
                require_known_member_id: true,
                supports_skipping_assignment: true,
                member_id_suffix: suffix.to_string(),
                reason: String::new(),
            };
            Event::JoinGroup(request, join)
        });
    }

    /// A new process, possibly of another version.
    fn restart(&mut self, index: usize) {
        let (is_classic, by_regex) = (self.rng.chance(50), self.rng.chance(30));
        let client = &mut self.clients[index];
        client.forget();
        client.lives += 1;
        client.is_classic = is_classic;
        client.regex = (by_regex && !is_classic).then_some("[tv]");
        client.member_id = if is_classic {
            String::new()
        } else {
            format!("{}-{}", client.name, client.lives)
        };
        client.phase = if is_classic { Phase::Out } else { Phase::Idle };
    }

    fn chaos_step(&mut self) {
        let index = usize::try_from(self.rng.below(CLIENTS as u64)).expect("in range");
        match self.rng.below(100) {
            0..45 => self.act(index),
            45..62 => {
                self.shell.append_one();
            }
            62..65 => {
                self.shell.fail_one(ErrorCode::NotEnoughReplicas);
            }
            65..82 => {
                let ms = self.rng.below(1_500);
                self.shell.advance(Duration::from_millis(ms));
            }
            82 => self.shell.advance(Duration::from_secs(12)),
            83 => {
                self.clients[index].phase = Phase::Dead;
                self.clients[index].owned.clear();
            }
            84..90 => self.restart(index),
            90..92 if !self.clients[index].is_classic && self.clients[index].phase == Phase::Idle => {
                self.clients[index].owned.clear();
                let epoch = if self.clients[index].instance.is_some() {
                    -2
                } else {
                    -1
                };
                self.beat(index, Some(epoch));
                self.clients[index].phase = Phase::Dead;
            }
            92 => self.shell.reload(),
            93 if !matches!(self.clients[index].phase, Phase::Waiting(_)) => {
                let topics = if self.rng.chance(50) {
                    vec!["t"]
                } else {
                    vec!["t", "u"]
                };
                let client = &mut self.clients[index];
                client.topics = topics;
                client.must_say_all = true;
                if client.is_classic && client.phase == Phase::Idle {
                    client.phase = Phase::Out;
                }
            }
            94 => {
                let partitions = usize::try_from(self.rng.below(4)).expect("in range");
                self.set_topic("v", partitions);
            }
            95 => self.set_topic("t", self.sizes["t"] + 1),
            _ => self.check_reload(),
        }
        self.settle();
    }

    fn settle(&mut self) {
        while let Some((request, reply)) = self.shell.replies.get(self.read_replies).cloned() {
            self.read_replies += 1;
            let index = self.asked[&request];
            if self.clients[index].phase != Phase::Waiting(request) {
                continue;
            }
            if self.loses_answers && self.rng.chance(10) {
                let client = &mut self.clients[index];
                client.must_say_all |= !client.repeats_requests;
                client.phase = if client.is_classic {
                    Phase::Out
                } else {
                    Phase::Idle
                };
                client.owned.retain(|_| !client.is_classic);
                continue;
            }
            self.deliver(index, reply);
        }
        self.check_owners();
    }

    fn deliver(&mut self, index: usize, reply: Reply) {
        match reply {
            Reply::ConsumerGroupHeartbeat(reply) => self.clients[index].take_reply(&reply),
            Reply::JoinGroup(join) if join.error == ErrorCode::None => {
                let assignments = self.lead(&join);
                let client = &mut self.clients[index];
                client.member_id = join.member_id.to_string();
                client.epoch = join.generation;
                client.phase = Phase::Joined(assignments);
            }
            Reply::JoinGroup(join) if join.error == ErrorCode::MemberIdRequired => {
                self.clients[index].member_id = join.member_id.to_string();
                self.clients[index].phase = Phase::Out;
            }
            Reply::JoinGroup(join) => self.clients[index].obey(join.error),
            Reply::SyncGroup(sync) if sync.error == ErrorCode::None => {
                let owned = self.read_assignment(&sync.assignment);
                self.clients[index].owned = owned;
                self.clients[index].phase = Phase::Idle;
            }
            Reply::SyncGroup(sync) => self.clients[index].obey(sync.error),
            Reply::Heartbeat(error) => {
                self.clients[index].phase = Phase::Idle;
                self.clients[index].obey(error);
            }
            reply => panic!("unexpected {reply:?}"),
        }
    }

    fn read_assignment(&self, bytes: &bytes::Bytes) -> Partitions {
        let read = read_assignment(bytes).into_iter();
        let existing = read.filter(|(topic, _)| self.sizes.get(topic.as_str()).is_some_and(|size| *size > 0));
        existing
            .map(|(topic, partition)| self.cluster.partition(&topic, partition))
            .collect()
    }

    /// The assignment by the leader of a classic group: every partition goes to one of its subscribers.
    fn lead(&self, join: &JoinGroupReply) -> Vec<MemberAssignment> {
        let mut shares = vec![BTreeMap::<&str, Vec<i32>>::new(); join.members.len()];
        for (name, size) in &self.sizes {
            let readers = join.members.iter().enumerate().filter(|(_, member)| {
                let topics = strom_groups::parse_subscribed_topics(&member.metadata).expect("a subscription");
                topics.iter().any(|topic| topic == name)
            });
            let readers: Vec<usize> = readers.map(|(place, _)| place).collect();
            for (partition, place) in (0..*size).zip(readers.iter().cycle()) {
                let partition = i32::try_from(partition).expect("in range");
                shares[*place].entry(name).or_default().push(partition);
            }
        }
        let members = join.members.iter().zip(shares);
        let assignments = members.map(|(member, share)| MemberAssignment {
            member_id: member.member_id.to_string(),
            assignment: assignment(&share),
        });
        assignments.collect()
    }

    /// No partition has two owners, neither in the coordinator nor among the clients that are members, and the epoch
    /// never decreases.
    fn check_owners(&mut self) {
        let group = self.shell.coordinator.describe_consumer_group(GROUP);
        if group.error != ErrorCode::None {
            self.epoch = 0;
            return;
        }
        assert!(
            group.group_epoch >= self.epoch,
            "the epoch fell from {}: {group:?}",
            self.epoch
        );
        self.epoch = group.group_epoch;
        let mut assigned = Partitions::new();
        let mut owned = Partitions::new();
        for member in &group.members {
            for topic in &member.assignment {
                for partition in &topic.partitions {
                    let partition = TopicIdPartition::new(topic.topic_id, *partition);
                    assert!(
                        assigned.insert(partition),
                        "{partition} is assigned twice: {group:#?}"
                    );
                }
            }
            let clients = self
                .clients
                .iter()
                .filter(|client| client.member_id == *member.member_id);
            for partition in clients.flat_map(|client| &client.owned) {
                assert!(
                    owned.insert(*partition),
                    "{partition} has two readers: {group:#?}"
                );
            }
        }
    }

    /// A reload at this moment results in the same group.
    fn check_reload(&mut self) {
        let again = self.replayed();
        let (ours, theirs) = (
            self.shell.coordinator.describe_consumer_group(GROUP),
            again.describe_consumer_group(GROUP),
        );
        // The log does not contain a pending upgrade yet.
        if ours.error == ErrorCode::None && theirs.error == ErrorCode::None {
            assert_eq!(ours, theirs);
        }
    }

    fn replayed(&self) -> Coordinator {
        let mut again = Coordinator::new(self.shell.config.clone());
        replay(&self.shell.log, &mut again);
        let (now, wall, mut effects) = (self.shell.now, self.shell.wall(), Vec::new());
        again.loaded(now, wall, &mut effects);
        let topics = self.shell.topics.clone();
        let changed = Vec::new();
        again.step(now, wall, Event::TopicsChanged { topics, changed }, &mut effects);
        again
    }

    fn quiet(&mut self) {
        self.loses_answers = false;
        for client in &mut self.clients {
            // Classic consumers look for new topics themselves.
            if client.is_classic && client.phase == Phase::Idle {
                client.phase = Phase::Out;
            }
        }
        for index in 0..CLIENTS {
            if self.clients[index].phase == Phase::Dead {
                self.restart(index);
            }
        }
        for _ in 0..90 {
            for index in 0..CLIENTS {
                self.act(index);
                self.shell.append_all();
                self.settle();
            }
            self.shell.advance(Duration::from_secs(1));
            self.shell.append_all();
            self.settle();
        }
        let consumer = self.shell.coordinator.describe_consumer_group(GROUP);
        let classic = self.shell.coordinator.describe(GROUP);
        let has_new_clients = self.clients.iter().any(|client| !client.is_classic);
        assert_eq!(
            consumer.error == ErrorCode::None,
            has_new_clients,
            "{consumer:#?}"
        );
        let state = if has_new_clients {
            consumer.state
        } else {
            classic.state
        };
        assert_eq!(state, GroupState::Stable, "{consumer:#?} {classic:#?}");
        for (name, size) in &self.sizes {
            let has_reader = self.clients.iter().any(|client| client.reads(name));
            for partition in 0..*size {
                let partition = self
                    .cluster
                    .partition(name, i32::try_from(partition).expect("in range"));
                let readers = self
                    .clients
                    .iter()
                    .filter(|client| client.owned.contains(&partition));
                let readers: Vec<&str> = readers.map(|client| client.name.as_str()).collect();
                assert_eq!(
                    readers.len(),
                    usize::from(has_reader),
                    "{name} {partition}: {readers:?} {consumer:#?}"
                );
            }
        }
        let answers = self.shell.answers();
        let unanswered = self
            .asked
            .keys()
            .filter(|request| answers.get(request) != Some(&1));
        assert_eq!(unanswered.collect::<Vec<_>>(), Vec::<&RequestId>::new());
        let again = self.replayed();
        assert_eq!(again.describe_consumer_group(GROUP), consumer);
        assert_eq!(again.describe(GROUP), classic);
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    for _ in 0..700 {
        world.chaos_step();
    }
    world.quiet();
}

#[test]
fn both_protocols_share_a_group() {
    if let Some(seed) = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        return run(seed);
    }
    let seeds = std::env::var("SEEDS")
        .ok()
        .and_then(|seeds| seeds.parse().ok())
        .unwrap_or(60);
    for seed in 0..seeds {
        if let Err(panic) = std::panic::catch_unwind(|| run(seed)) {
            eprintln!("failed with SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}
