//! Which appends may use the reserve of a full disk, on leaders and on followers.

use std::sync::Arc;

use bytes::Bytes;
use strom_log::*;
use strom_records::{BatchBuilder, ControlMarker, MarkerKind};
use strom_types::{GROUP_METADATA_TOPIC, ProducerEpoch, ProducerId, TRANSACTION_STATE_TOPIC};

use crate::support::*;

const RESERVE: u64 = 100_000;

/// A log of each topic, on a leader with enough space and on a follower.
struct Replicas {
    disk: FaultStorage,
    dir: LogDir,
    _leader_dir: LogDir,
    /// The leader's log and the follower's log.
    logs: Vec<(Arc<Log>, Arc<Log>)>,
}

impl Replicas {
    fn of(topics: &[&str]) -> Self {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, manual());
        let (leader_dir, _) = on(&FaultStorage::default(), manual());
        let logs = (0..).zip(topics).map(|(n, topic)| {
            let open = |dir: &LogDir| dir.log(id(n), topic, LogConfig::default()).unwrap();
            (open(&leader_dir), open(&dir))
        });
        let logs = logs.collect();
        Replicas {
            disk,
            dir,
            _leader_dir: leader_dir,
            logs,
        }
    }

    /// Leaves `free` bytes on the follower's disk.
    fn leave(&self, free: u64) {
        write_and_flush(&self.dir);
        self.disk.set_capacity(self.disk.used_bytes() + free);
        self.dir.set_disk_reserve(RESERVE);
    }

    /// Appends a batch to the leader's log. Returns whether the follower accepts all that it lacks.
    fn replicates(&self, topic: usize, batch: Bytes) -> bool {
        let (leader, follower) = &self.logs[topic];
        leader.append_as_leader(batch, lead(0)).unwrap();
        let missing = leader.read(follower.log_end_offset(), 1 << 20, leader.log_end_offset(), true);
        is_accepted(follower.append_as_follower(&missing.unwrap().records, follow(0)))
    }

    /// Whether the follower's log accepts a batch after it has become the leader.
    fn leads(&self, topic: usize, batch: Bytes) -> bool {
        is_accepted(self.logs[topic].1.append_as_leader(batch, lead(0)))
    }
}

fn is_accepted(appended: Result<AppendInfo, AppendError>) -> bool {
    match appended {
        Ok(_) => true,
        Err(AppendError::DiskFull) => false,
        Err(error) => panic!("{error}"),
    }
}

fn record() -> Bytes {
    batch(1, 1_000, 1_000, 3)
}

fn transactional(producer: i64) -> Bytes {
    let builder = BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(0), 0);
    fill_batch(builder.transactional(true), 1, 10, 1_000, 7)
}

fn marker(producer: i64) -> Bytes {
    let marker = ControlMarker {
        kind: MarkerKind::Commit,
        coordinator_epoch: 0,
    };
    marker
        .build(ProducerId(producer), ProducerEpoch(0), 1_000)
        .unwrap()
}

#[test]
fn coordinators_use_three_quarters_of_the_reserve() {
    let replicas = Replicas::of(&["t", GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC]);
    replicas.leave(RESERVE / 2);
    assert!(!replicas.replicates(0, record()) && !replicas.leads(0, record()));
    for topic in [1, 2] {
        assert!(replicas.replicates(topic, record()));
        assert!(replicas.leads(topic, record()));
    }
    assert!((0..100).any(|_| !replicas.leads(1, record())));
    write_and_flush(&replicas.dir);
    let left = replicas.disk.available_bytes().unwrap();
    assert!(
        (RESERVE / 5..RESERVE / 3).contains(&left),
        "{left} bytes are left"
    );
}

#[test]
fn transactions_end_on_a_full_disk() {
    let replicas = Replicas::of(&["t"]);
    assert!(replicas.replicates(0, transactional(1)) && replicas.replicates(0, transactional(2)));
    replicas.leave(RESERVE / 2);
    assert!(replicas.replicates(0, marker(1)));
    assert!(!replicas.leads(0, transactional(3)));
    assert!(replicas.leads(0, marker(2)));
    assert_eq!(replicas.logs[0].1.last_stable_offset(4).unwrap(), 4);
}

#[test]
fn a_follower_catches_up_to_the_marker_of_an_open_transaction() {
    let replicas = Replicas::of(&["t"]);
    assert!(replicas.replicates(0, transactional(1)));
    replicas.leave(RESERVE / 2);
    assert!(!replicas.replicates(0, record()), "this part is for coordinators");
    replicas.leave(RESERVE - 1);
    assert!(replicas.replicates(0, marker(1)));
    assert!(!replicas.replicates(0, record()), "no transaction is open");
}

#[test]
fn producers_do_not_fill_the_reserve_between_two_measurements() {
    let replicas = Replicas::of(&["t", GROUP_METADATA_TOPIC]);
    replicas.leave(RESERVE + 10_000);
    let accepted = (0..100).take_while(|_| replicas.leads(0, record())).count();
    assert!((9..=10).contains(&accepted), "{accepted} records");
    assert!(replicas.dir.is_full() && replicas.leads(1, record()));
}
