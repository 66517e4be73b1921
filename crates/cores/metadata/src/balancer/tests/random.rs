//! Random faults, manual reassignments and growing partitions. Afterwards, the cluster must heal and come to rest.

use strom_datadriven::Random;
use strom_types::TopicIdPartition;

use super::cluster::{Cluster, GIB};

fn disturb(cluster: &mut Cluster, random: &mut Random, brokers: i32) {
    let mut broker = || random.below(brokers.unsigned_abs().into()) as i32;
    let (id, first) = (broker(), broker());
    let keys: Vec<TopicIdPartition> = cluster.sizes.keys().copied().collect();
    let key = keys[random.index(keys.len())];
    match random.below(9) {
        0 | 1 => cluster.set_up(id, false),
        2..=4 => cluster.set_up(id, true),
        5 => cluster.replace_controller(),
        6 => cluster.reassign(key, &[first, (first + 1) % brokers, (first + 2) % brokers]),
        7 => drop(cluster.other_bytes.insert(id, random.below(850) * GIB)),
        _ => cluster
            .sizes
            .values_mut()
            .for_each(|size| *size += random.below(GIB / 4)),
    }
}

#[test]
fn the_cluster_heals_and_comes_to_rest() {
    let mut moves = 0;
    for seed in 0..40 {
        let mut random = Random(seed);
        let racks = ["    ", "      ", "abcabc", "abcab", "aabbcdd"][random.index(5)];
        let (mut cluster, brokers) = (Cluster::new("full", racks), racks.len() as i32);
        cluster.create("t", 30, |n| {
            ((n..n + 3).map(|id| id % 4).collect(), random.below(4 * GIB))
        });
        for _ in 0..25 {
            disturb(&mut cluster, &mut random, brokers);
            cluster.run(random.below(20));
        }
        cluster.other_bytes.clear();
        (0..brokers).for_each(|id| cluster.set_up(id, true));
        cluster.run(20);
        let lost = random.below(brokers.unsigned_abs().into()) as i32;
        cluster.set_up(lost, false);
        cluster.run(90);
        assert!(
            cluster.is_whole() && cluster.replicas_on(lost) == 0,
            "seed {seed}: {:?}",
            cluster.balancer.status()
        );
        for _ in 0..4 {
            moves += std::mem::take(&mut cluster.started).len();
            cluster.skip_a_day();
            cluster.run(20);
        }
        let mut reasons = cluster.reasons();
        reasons.retain(|reason| *reason != "was_full");
        assert_eq!((cluster.started.len(), reasons), (0, vec![]), "seed {seed}");
    }
    assert!(moves > 1000, "{moves}");
}
