//! The logs of three replicas, with idempotent producers that pipeline and retry while the leader changes and brokers
//! stop, cleanly or not. Every log must know each producer's last batches and hold every record once and in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strom_datadriven::Random;
use strom_log::*;
use strom_records::{BatchBuilder, BatchHeader, BatchIter};
use strom_types::{BrokerEpoch, Offset, ProducerEpoch, ProducerId};

use crate::support::*;

const IN_FLIGHT_MAX: usize = 5;
const SEEDS: u64 = 60;
const STEPS: usize = 400;

struct Replica {
    disk: FaultStorage,
    dir: Option<LogDir>,
    log: Arc<Log>,
}

#[derive(Clone, Copy)]
struct SentBatch {
    sequence: i32,
    count: i64,
    size: usize,
    /// The offset in the current leader's log. `None` if the batch has to be sent again.
    last_offset: Option<Offset>,
}

#[derive(Default)]
struct Producer {
    next: i32,
    in_flight: VecDeque<SentBatch>,
}

struct World {
    random: Random,
    replicas: Vec<Replica>,
    config: LogConfig,
    dir_config: LogDirConfig,
    leader: usize,
    epoch: i32,
    producers: Vec<Producer>,
    duplicates: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let config = if seed.is_multiple_of(2) {
            small()
        } else {
            LogConfig::default()
        };
        let dir_config = if seed.is_multiple_of(3) {
            manual()
        } else {
            with_wal()
        };
        let replica = || {
            let disk = FaultStorage::default();
            let (dir, _) = on(&disk, dir_config.clone());
            let log = dir.log(id(0), "t", config).unwrap();
            Replica {
                disk,
                dir: Some(dir),
                log,
            }
        };
        let replicas: Vec<_> = (0..3).map(|_| replica()).collect();
        replicas[0]
            .log
            .assign_epoch_start(follow(0).leader_epoch)
            .unwrap();
        World {
            random: Random(seed),
            replicas,
            config,
            dir_config,
            leader: 0,
            epoch: 0,
            producers: vec![Producer::default(), Producer::default()],
            duplicates: 0,
        }
    }

    /// Sends the next batch that has to be sent again, or a new one.
    fn produce(&mut self) {
        let who = self.random.below(2) as usize;
        let producer = &mut self.producers[who];
        let at = producer
            .in_flight
            .iter()
            .position(|sent| sent.last_offset.is_none());
        let at = at.unwrap_or_else(|| {
            let (count, size) = (1 + self.random.below(4) as i64, self.random.below(200) as usize);
            if producer.in_flight.len() < IN_FLIGHT_MAX {
                producer.in_flight.push_back(SentBatch {
                    sequence: producer.next,
                    count,
                    size,
                    last_offset: None,
                });
                producer.next += count as i32;
            }
            producer.in_flight.len() - 1
        });
        let sent = &mut producer.in_flight[at];
        let builder = BatchBuilder::new().producer(ProducerId(who as i64), ProducerEpoch(0), sent.sequence);
        let batch = fill_batch(builder, sent.count, sent.size, 1_000, 7);
        let log = &self.replicas[self.leader].log;
        let info = log.append_as_leader(batch, lead(self.epoch)).unwrap();
        assert!(
            sent.last_offset
                .is_none_or(|last| info.duplicate && info.last_offset == last)
        );
        sent.last_offset = Some(info.last_offset);
        if info.duplicate {
            self.duplicates += 1;
            let found = log.read(info.base_offset, 1, Offset::MAX, true).unwrap();
            let header = BatchHeader::parse(&found.records).unwrap();
            assert_eq!(
                (header.base_offset, header.base_sequence),
                (info.base_offset, sent.sequence)
            );
        }
    }

    fn replicate(&mut self) {
        let to = self.random.below(3) as usize;
        let (leader, follower) = (&self.replicas[self.leader].log, &self.replicas[to].log);
        if to == self.leader || follower.log_end_offset() == leader.log_end_offset() {
            return;
        }
        let bytes = self.random.below(2_000) as usize;
        let chunk = leader
            .read(follower.log_end_offset(), bytes, Offset::MAX, true)
            .unwrap();
        follower
            .append_as_follower(&chunk.records, follow(self.epoch))
            .unwrap();
    }

    fn acknowledge(&mut self) {
        let committed = self
            .replicas
            .iter()
            .map(|replica| replica.log.durable_offset())
            .min()
            .unwrap();
        for producer in &mut self.producers {
            while producer
                .in_flight
                .front()
                .is_some_and(|sent| sent.last_offset.is_some_and(|last| last < committed))
            {
                producer.in_flight.pop_front();
            }
        }
    }

    fn restart(&mut self, at: usize, clean: bool) {
        let replica = &mut self.replicas[at];
        let dir = replica.dir.take().unwrap();
        if clean {
            dir.close(BrokerEpoch(1)).unwrap();
        }
        drop(dir);
        replica.disk = replica.disk.after_kill();
        let (dir, _) = on(&replica.disk, self.dir_config.clone());
        replica.log = dir.log(id(0), "t", self.config).unwrap();
        replica.dir = Some(dir);
    }

    fn hand_over(&mut self) {
        let old = self.leader;
        self.leader = (old + 1 + self.random.below(2) as usize) % 3;
        self.epoch += 1;
        match self.random.below(4) {
            0 => {}
            1 => self.restart(old, false),
            _ => self.restart(old, true),
        }
        let leader = self.replicas[self.leader].log.clone();
        leader
            .assign_epoch_start(follow(self.epoch).leader_epoch)
            .unwrap();
        for at in (0..3).filter(|at| *at != self.leader) {
            truncate(&leader, &self.replicas[at].log);
            self.check(at);
        }
        for producer in &mut self.producers {
            producer
                .in_flight
                .iter_mut()
                .for_each(|sent| sent.last_offset = None);
        }
        self.check(self.leader);
    }

    /// Checks that each producer's records in the log have neither gaps nor duplicates, and that the log knows the
    /// producer.
    fn check(&self, at: usize) {
        let log = &self.replicas[at].log;
        let mut next: BTreeMap<ProducerId, i32> = BTreeMap::new();
        for (_, _, bytes) in read_all(log, Offset::MAX, 700) {
            let header = BatchIter::new(bytes).next().unwrap().unwrap().header;
            let next = next.entry(header.producer_id).or_default();
            assert_eq!(
                header.base_sequence, *next,
                "replica {at}, offset {}",
                header.base_offset
            );
            *next = header.last_sequence() + 1;
        }
        let known: BTreeMap<_, _> = log
            .producer_states()
            .unwrap()
            .iter()
            .map(|state| (state.producer_id, state.last_sequence + 1))
            .collect();
        assert_eq!(known, next, "replica {at}");
    }
}

/// Truncates like a follower (KIP-101), until the log is a prefix of the leader's.
fn truncate(leader: &Log, follower: &Log) {
    while follower.log_end_offset() > 0 {
        let latest = follower.latest_epoch();
        let (epoch, end) = leader.end_offset_for_epoch(latest).unwrap().unwrap();
        if epoch == latest && end >= follower.log_end_offset() {
            return;
        }
        let own = follower
            .end_offset_for_epoch(epoch)
            .unwrap()
            .map_or(Offset::MAX, |(_, end)| end);
        follower
            .truncate_to(own.min(end).min(follower.log_end_offset()))
            .unwrap();
    }
}

#[test]
fn producers_keep_their_order_across_leader_changes() {
    let mut duplicates = 0;
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            match world.random.below(40) {
                0..14 => world.produce(),
                14..24 => world.replicate(),
                24..32 => {
                    let at = world.random.below(3) as usize;
                    world.replicas[at].dir.as_ref().unwrap().write_round();
                }
                32..36 => {
                    let at = world.random.below(3) as usize;
                    world.replicas[at].dir.as_ref().unwrap().flush_round();
                }
                36 => {
                    let at = world.random.below(3) as usize;
                    world.replicas[at].dir.as_ref().unwrap().housekeep().unwrap();
                }
                37..39 => world.acknowledge(),
                _ => world.hand_over(),
            }
        }
        world.hand_over();
        duplicates += world.duplicates;
    }
    assert!(duplicates > 100, "{duplicates} retries of what was in the log");
}
