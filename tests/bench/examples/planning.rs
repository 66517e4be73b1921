//! Measures the planner's time for 100,000 partitions on 30 brokers in three racks.
//!
//! `cargo run --release -p strom-bench-limit --example planning`

use std::time::Instant;

use strom_replica_planner::{Broker, FullDisk, Mobility, Partition, Plan};
use strom_types::TopicPartition;

const PARTITIONS: i32 = 100_000;
const PARTITIONS_OF_TOPIC: i32 = 50;
const BROKERS: i32 = 30;

fn brokers() -> Vec<Broker> {
    let broker = |id| Broker {
        id,
        rack: Some(format!("rack-{}", id % 3)),
        takes_replicas: true,
        is_last_resort: false,
        room: u64::MAX / 2,
        reserve: 0,
    };
    (0..BROKERS).map(broker).collect()
}

/// Partitions on the first `brokers`. Most are small, and a few have up to 10 GiB.
fn partitions(brokers: i32) -> Vec<Partition> {
    let partition = |n: i32| {
        let draw = u64::from(crc32c::crc32c(&n.to_le_bytes()) % 1000);
        Partition {
            key: TopicPartition::new(&format!("t{}", n / PARTITIONS_OF_TOPIC), n % PARTITIONS_OF_TOPIC),
            replicas: (n..n + 3).map(|id| id % brokers).collect(),
            leaving: Vec::new(),
            has_leader: true,
            mobility: Mobility::Free,
            bytes: draw.pow(4) / 100,
        }
    };
    (0..PARTITIONS).map(partition).collect()
}

fn measure(case: &str, plan: impl FnOnce() -> Plan) {
    let started = Instant::now();
    let moves = plan().moves.len();
    println!("{case}: {moves} moves in {:.2?}", started.elapsed());
}

fn main() {
    let (mut brokers, mut even) = (brokers(), partitions(BROKERS));
    measure("even brokers", || {
        strom_replica_planner::rebalance_if_uneven(&brokers, &even)
    });
    for new in [3, 15] {
        let uneven = partitions(BROKERS - new);
        measure(&format!("{new} new brokers"), || {
            strom_replica_planner::rebalance_if_uneven(&brokers, &uneven)
        });
    }

    let mut skewed = even.clone();
    let on_first = |partition: &Partition| partition.replicas.contains(&0);
    for partition in skewed.iter_mut().filter(|partition| on_first(partition)) {
        partition.bytes *= 3;
    }
    measure("uneven bytes", || {
        strom_replica_planner::rebalance_if_uneven(&brokers, &skewed)
    });

    let held = || even.iter().enumerate().filter(|(_, one)| on_first(one));
    let disk = FullDisk {
        broker: 0,
        excess: held().map(|(_, one)| one.bytes).sum::<u64>() / 8,
        partitions: held().map(|(at, _)| at).collect(),
    };
    measure("a full disk", || {
        strom_replica_planner::free_space(&brokers, &even, &[disk])
    });

    for broker in &mut brokers {
        broker.takes_replicas = broker.id != 0;
    }
    for partition in even.iter_mut().filter(|partition| on_first(partition)) {
        partition.leaving.push(0);
    }
    measure("a lost broker", || strom_replica_planner::repair(&brokers, &even));
}
