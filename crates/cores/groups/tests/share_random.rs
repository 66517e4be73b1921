//! A share group with members that crash and miss replies, partition leaders that replace one another, failovers, topic
//! changes, and a log that delays and refuses appends. Leaders must never lose a write that was reported as committed,
//! and after a quiet period every partition must have a reader. `SEED=n cargo test share_random::` runs one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_datadriven::Random;
use strom_groups::{
    Config, Event, Reply, RequestId, ShareGroupHeartbeat, ShareGroupRequest, SharePartitionState,
};
use strom_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};

use crate::harness::consumer::Cluster;
use crate::harness::{Shell, share};

const GROUP: &str = "g";
const MEMBERS: usize = 6;

#[derive(Default)]
struct Member {
    is_alive: bool,
    /// Number of restarts. A client that starts again has another id.
    life: u32,
    epoch: i32,
    topics: Vec<&'static str>,
    assignment: BTreeSet<TopicIdPartition>,
}

/// The leaders of one partition.
#[derive(Default)]
struct Leader {
    epoch: i32,
    /// What the current leader has read, and written since.
    state: Option<SharePartitionState>,
    /// The highest start offset of a write that was reported as committed.
    committed: Offset,
    /// The epoch of the last leader that has received the state.
    reader: i32,
}

enum Call {
    Heartbeat(usize, u32),
    Read(TopicIdPartition, i32),
    Write(TopicIdPartition, i32, Offset),
}

struct Run {
    random: Random,
    shell: Shell,
    cluster: Cluster,
    partitions: BTreeMap<&'static str, i32>,
    members: Vec<Member>,
    leaders: BTreeMap<TopicIdPartition, Leader>,
    calls: BTreeMap<RequestId, Call>,
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut run = Run {
            random: Random(seed),
            shell: Shell::new(Config::default()),
            cluster: Cluster::default(),
            partitions: BTreeMap::new(),
            members: Vec::new(),
            leaders: BTreeMap::new(),
            calls: BTreeMap::new(),
        };
        run.members.resize_with(MEMBERS, Member::default);
        run.add_partition("t");
        run.add_partition("u");
        run
    }

    fn add_partition(&mut self, topic: &'static str) {
        let count = self.partitions.entry(topic).or_default();
        *count += 1;
        let count = usize::try_from(*count).expect("few partitions");
        self.cluster.set(topic, count, &[]);
        self.shell.topics = self.cluster.topics.clone();
        self.shell.tell_topics(&[topic]);
    }

    fn send(&mut self, call: Call, action: ShareGroupRequest) {
        let request = self.shell.request();
        self.calls.insert(request, call);
        let group_id = GROUP.to_owned();
        self.shell.step(Event::ShareGroup {
            request,
            group_id,
            action,
        });
    }

    fn heartbeat(&mut self, index: usize) {
        let member = &self.members[index];
        let heartbeat = ShareGroupHeartbeat {
            member_id: format!("m{index}-{}", member.life),
            member_epoch: member.epoch,
            subscribed_topic_names: (member.epoch == 0)
                .then(|| member.topics.iter().map(|topic| (*topic).to_owned()).collect()),
            ..ShareGroupHeartbeat::default()
        };
        let call = Call::Heartbeat(index, member.life);
        self.send(call, ShareGroupRequest::Heartbeat(heartbeat));
    }

    /// The members that are not waiting for a reply send their heartbeats.
    fn beat(&mut self) {
        let waiting = self.calls.values().filter_map(|call| match call {
            Call::Heartbeat(index, life) => Some((*index, *life)),
            _ => None,
        });
        let waiting: BTreeSet<(usize, u32)> = waiting.collect();
        for index in 0..MEMBERS {
            if self.members[index].is_alive && !waiting.contains(&(index, self.members[index].life)) {
                self.heartbeat(index);
            }
        }
    }

    fn lead(&mut self) {
        let cluster = &self.cluster;
        let all = self.partitions.iter().flat_map(|(topic, count)| {
            let numbers = 0..*count;
            numbers.map(move |number| cluster.partition(topic, number))
        });
        let all: Vec<TopicIdPartition> = all.collect();
        let partition = all[self.random.index(all.len())];
        let is_new = self.random.chance(10);
        let leader = self.leaders.entry(partition).or_default();
        if is_new {
            leader.epoch += 1;
            leader.state = None;
        }
        let epoch = leader.epoch;
        match &mut leader.state {
            None => {
                let read = ShareGroupRequest::ReadStates(vec![(partition, LeaderEpoch(epoch))]);
                self.send(Call::Read(partition, epoch), read);
            }
            Some(state) => {
                state.start_offset = state.start_offset.max(0) + 1;
                state.version += 1;
                let (state, start) = (state.clone(), state.start_offset);
                let write = ShareGroupRequest::WriteStates(vec![(partition, state)]);
                self.send(Call::Write(partition, epoch, start), write);
            }
        }
    }

    fn take_replies(&mut self) {
        for (request, reply) in std::mem::take(&mut self.shell.replies) {
            let call = self.calls.remove(&request).expect("one reply to each request");
            match (call, reply) {
                (Call::Heartbeat(index, life), Reply::ConsumerGroupHeartbeat(reply)) => {
                    let is_lost = self.random.chance(5);
                    let member = &mut self.members[index];
                    if is_lost || member.life != life {
                        continue;
                    }
                    match reply.error {
                        ErrorCode::None => {
                            member.epoch = reply.member_epoch;
                            if let Some(assignment) = reply.assignment {
                                member.assignment = assignment.into_iter().collect();
                            }
                        }
                        ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => member.epoch = 0,
                        _ => {}
                    }
                }
                (Call::Read(partition, epoch), Reply::ShareStates(Ok(states))) => {
                    let leader = self.leaders.entry(partition).or_default();
                    let Some(Ok(state)) = states.into_iter().next() else {
                        continue;
                    };
                    assert!(
                        state.start_offset.max(0) >= leader.committed,
                        "a committed write is lost"
                    );
                    assert!(epoch >= leader.reader, "an earlier leader is not fenced");
                    leader.reader = epoch;
                    if leader.epoch == epoch {
                        leader.state = Some(SharePartitionState::clone(&state));
                    }
                }
                (Call::Write(partition, epoch, start), Reply::ShareErrors(Ok(errors))) => {
                    let leader = self.leaders.entry(partition).or_default();
                    if errors == [ErrorCode::None] {
                        assert!(epoch >= leader.reader, "a write of an earlier leader is reported");
                        leader.committed = leader.committed.max(start);
                    } else if leader.epoch == epoch {
                        leader.state = None;
                    }
                }
                (Call::Read(..), Reply::ShareStates(Err(_))) => {}
                (Call::Write(partition, ..), Reply::ShareErrors(Err(_))) => {
                    self.leaders.entry(partition).or_default().state = None;
                }
                (_, reply) => panic!("{reply:?}"),
            }
        }
        self.shell.effects.clear();
    }

    fn disturb(&mut self) {
        match self.random.below(100) {
            0..30 => self.lead(),
            30..50 => self.beat(),
            50..75 => {
                self.shell.append_one();
            }
            75..79 => {
                self.shell.fail_one(ErrorCode::NotEnoughReplicas);
            }
            79..81 => self.shell.reload(),
            81..88 => {
                let index = self.random.index(MEMBERS);
                let topics: &[&str] = match self.random.below(3) {
                    0 => &["t"],
                    1 => &["u"],
                    _ => &["t", "u"],
                };
                let member = &mut self.members[index];
                *member = Member {
                    is_alive: !member.is_alive,
                    life: member.life + 1,
                    topics: topics.to_vec(),
                    ..Member::default()
                };
            }
            88..90 => {
                let topic = if self.random.chance(50) { "t" } else { "u" };
                if self.partitions[topic] < 5 {
                    self.add_partition(topic);
                }
            }
            _ => {
                let ms = self.random.below(8_000);
                self.shell.advance(Duration::from_millis(ms));
            }
        }
        self.take_replies();
    }

    fn check(&mut self) {
        self.members[0].is_alive = true;
        if self.members[0].topics.is_empty() {
            self.members[0].topics = vec!["t"];
        }
        for _ in 0..100 {
            self.beat();
            self.shell.append_all();
            self.take_replies();
            self.shell.advance(Duration::from_secs(1));
        }
        let living = || self.members.iter().filter(|member| member.is_alive);
        for member in living() {
            assert!(!member.assignment.is_empty(), "every member has a partition");
        }
        for topic in living().flat_map(|member| &member.topics) {
            for number in 0..self.partitions[topic] {
                let partition = self.cluster.partition(topic, number);
                let mut readers = living().filter(|member| member.assignment.contains(&partition));
                assert!(readers.next().is_some(), "{topic}-{number} has no reader");
            }
        }
        let state = |shell: &Shell| {
            let coordinator = &shell.coordinator;
            (
                share::describe(coordinator, GROUP),
                share::offsets(coordinator, GROUP),
            )
        };
        let before = state(&self.shell);
        assert!(!before.1.is_empty());
        self.shell.reload();
        assert_eq!(state(&self.shell), before, "a replay results in the same state");
    }
}

fn run(seed: u64) {
    let mut run = Run::new(seed);
    for _ in 0..600 {
        run.disturb();
    }
    run.check();
}

#[test]
fn share_groups_survive_failures() {
    if let Some(seed) = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        return run(seed);
    }
    for seed in 0..100 {
        if let Err(panic) = std::panic::catch_unwind(|| run(seed)) {
            eprintln!("failed with SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}
