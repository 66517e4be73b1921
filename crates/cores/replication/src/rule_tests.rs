//! Tests of single rules on one replica. Each test is named after its rule.

mod divergence;
mod follower;
mod handover;
mod isr;
mod leader;
mod produce;
mod roles;
mod switched_off;
mod tiered;

use std::time::Duration;

use strom_types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, OUTCOME_UNKNOWN, Offset, PartitionEpoch, TopicId,
    TopicIdPartition,
};

use crate::toy_log::ToyLog;
use crate::*;

const ME: BrokerId = BrokerId(1);
const B2: BrokerId = BrokerId(2);
const B3: BrokerId = BrokerId(3);
const SESSION: Duration = Duration::from_secs(6);
const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

/// The epoch of each broker's first registration.
fn broker_epoch(id: BrokerId) -> BrokerEpoch {
    BrokerEpoch(i64::from(id.get()) * 100)
}

fn registration(id: BrokerId) -> BrokerState {
    BrokerState {
        id,
        epoch: broker_epoch(id),
        fenced: false,
        shutting_down: false,
        demoted: false,
    }
}

/// A lease that lasts for a session timeout from `now`.
fn long_lease(now: Mono) -> TimeWithLease {
    let grant = Grant {
        sent_at: now,
        ..Grant::default()
    };
    let mut grants = Grants::default();
    grants.add_of_controller(grant, SESSION);
    grants.at(now)
}

/// A replica on broker 1, with its log, clock and lease.
struct Bench {
    log: ToyLog,
    replica: Replica,
    at: TimeWithLease,
    partition: PartitionState,
}

impl Bench {
    fn new(log: ToyLog) -> Self {
        Bench::with(log, Rules::default(), |_| {})
    }

    fn with(log: ToyLog, rules: Rules, tune: impl FnOnce(&mut ReplicaConfig)) -> Self {
        let mut config = ReplicaConfig::new(TopicIdPartition::new(TOPIC, 0), ME, broker_epoch(ME));
        tune(&mut config);
        Bench {
            replica: Replica::with_rules(config, &log, 0, rules),
            log,
            at: long_lease(Mono(0)),
            partition: PartitionState {
                leader: None,
                leader_epoch: LeaderEpoch(0),
                partition_epoch: PartitionEpoch(0),
                replicas: vec![ME, B2, B3],
                isr: vec![ME, B2, B3],
                elr: vec![],
                started_empty: vec![],
                recovery_state: RecoveryState::Recovered,
                unclean_epoch: None,
                min_isr: 2,
                is_compacted: false,
                may_be_only_copy: false,
            },
        }
    }

    fn step(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.replica.step(&self.at, &self.log, event, &mut effects);
        effects
    }

    /// Applies a changed partition record with the next partition epoch.
    fn apply(&mut self, change: impl FnOnce(&mut PartitionState)) -> Vec<Effect> {
        change(&mut self.partition);
        self.partition.partition_epoch = PartitionEpoch(self.partition.partition_epoch.get() + 1);
        let brokers = [ME, B2, B3].map(registration).to_vec();
        self.step(Event::MetadataApplied {
            partition: self.partition.clone(),
            brokers,
        })
    }

    /// Makes the replica a serving leader in `epoch` with this ISR.
    fn lead(&mut self, epoch: i32, isr: &[BrokerId]) -> Vec<Effect> {
        self.apply(|p| {
            p.leader = Some(ME);
            p.leader_epoch = LeaderEpoch(epoch);
            p.isr = isr.to_vec();
        });
        let epoch = LeaderEpoch(epoch);
        let end = self.log.end();
        self.log.assign_epoch(epoch, end);
        self.step(Event::EpochStartPersisted { epoch })
    }

    fn follow(&mut self, leader: BrokerId, epoch: i32) -> Vec<Effect> {
        self.apply(|p| {
            p.leader = Some(leader);
            if !p.isr.contains(&leader) {
                p.isr.push(leader);
            }
            p.leader_epoch = LeaderEpoch(epoch);
        })
    }

    fn append(&mut self, epoch: i32, count: usize) -> Vec<Effect> {
        for _ in 0..count {
            self.log.append(LeaderEpoch(epoch), 0);
        }
        self.step(Event::LogAdvanced)
    }

    fn flush(&mut self) -> Vec<Effect> {
        self.log.flush();
        self.step(Event::LogAdvanced)
    }

    fn pass(&mut self, time: Duration) {
        self.at = long_lease(self.at.now + time);
    }

    fn hw(&self) -> Offset {
        self.replica.high_watermark()
    }

    /// Lets a follower fetch at offset `fetched`, with `last` as its last epoch and `durable` as its durable end.
    fn fetch(
        &mut self,
        follower: BrokerId,
        epoch: i32,
        last: i32,
        fetched: Offset,
        durable: Offset,
    ) -> Vec<Effect> {
        self.step(Event::FollowerFetch(fetch(
            follower, epoch, last, fetched, durable,
        )))
    }
}

fn fetch(follower: BrokerId, epoch: i32, last: i32, fetched: Offset, durable: Offset) -> FollowerFetch {
    FollowerFetch {
        topic_id: TOPIC,
        follower,
        broker_epoch: broker_epoch(follower),
        position: FetchPosition {
            leader_epoch: LeaderEpoch(epoch),
            fetch_offset: fetched,
            last_fetched_epoch: LeaderEpoch(last),
            durable_offset: durable,
            log_start: 0,
        },
    }
}

/// The error in the answer to a follower.
fn refusal(effects: &[Effect]) -> Option<ErrorCode> {
    effects.iter().find_map(|effect| match effect {
        Effect::AnswerFetch {
            answer: FetchAnswer::Refuse { error, .. },
            ..
        } => Some(*error),
        _ => None,
    })
}

/// The proposed ISR and the number of the attempt.
fn proposal(effects: &[Effect]) -> Option<(Vec<IsrMember>, u32)> {
    effects.iter().find_map(|effect| match effect {
        Effect::AlterPartition(change) => Some((change.new_isr.clone(), change.attempt)),
        _ => None,
    })
}

fn proposed_ids(effects: &[Effect]) -> Option<Vec<BrokerId>> {
    proposal(effects).map(|(members, _)| members.iter().map(|member| member.broker).collect())
}

fn quarantined(effects: &[Effect]) -> bool {
    effects
        .iter()
        .any(|effect| matches!(effect, Effect::Quarantine { .. }))
}
