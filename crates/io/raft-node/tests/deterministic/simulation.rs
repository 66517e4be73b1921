//! Seeded runs of three drivers with lost, repeated and reordered messages, partitions, and crashes during writes.

use std::panic::catch_unwind;

use crate::deterministic::world::{LinkFaults, World};

const SEEDS: u64 = 150;
const STEPS: u64 = 1500;

fn run(seed: u64, link_faults: LinkFaults) -> World {
    let mut world = World::new(seed, 3, link_faults);
    for _ in 0..STEPS {
        world.step();
    }
    world.converge();
    world
}

#[test]
fn no_acknowledged_entry_is_lost() {
    let (mut acknowledged, mut indeterminate, mut reads, mut snapshots, mut elections) = (0, 0, 0, 0, 0);
    for seed in 0..SEEDS {
        let world = run(seed, LinkFaults::STORM);
        let oracle = world.oracle.lock();
        acknowledged += oracle.acknowledged();
        indeterminate += oracle.indeterminate;
        reads += oracle.reads_served;
        snapshots += oracle.snapshots_restored;
        elections += oracle.elections;
    }
    println!(
        "{SEEDS} seeds: {acknowledged} acked, {indeterminate} indeterminate, {reads} reads, {snapshots} snapshots \
         restored, {elections} elections"
    );
    // There must be many faults, but not so many that nothing gets done.
    assert!(
        acknowledged > 50 * 150 && indeterminate > 100 && reads > 1000 && snapshots > 500 && elections > 300
    );
}

#[test]
fn runs_with_the_same_seed_are_identical() {
    let hash = |seed| run(seed, LinkFaults::STORM).oracle.lock().hash;
    for seed in [3, 77] {
        assert_eq!(hash(seed), hash(seed));
    }
    assert_ne!(hash(3), hash(77));
}

/// The tests must detect a disk that does not sync, so that acknowledgements are sent too early.
#[test]
fn a_disk_that_does_not_sync_is_detected() {
    let caught = (0..40)
        .filter(|seed| {
            let seed = *seed;
            catch_unwind(move || {
                run(
                    seed,
                    LinkFaults {
                        lying_disks: true,
                        ..LinkFaults::STORM
                    },
                )
            })
            .is_err()
        })
        .count();
    println!("detected in {caught} of 40 seeds");
    assert!(caught >= 10, "detected in only {caught} of 40 seeds");
}
