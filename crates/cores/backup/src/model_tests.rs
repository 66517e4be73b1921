//! A randomized model of a cluster with backups, in which every listed restore point must have the records of its hold.
//!
//! A turn is one second. Each seed chooses some faults. Then come a steady load and an idle time without faults.

mod checks;
mod partition;
mod restore_points;
mod world;

use std::collections::BTreeMap;

use checks::Verdict;
use world::World;

const SEEDS: u64 = 40;
/// Besides the faults, these must happen often. Otherwise, the runs prove nothing.
const OUTCOMES: [&str; 6] = [
    "restore points",
    "late reports",
    "backlogs",
    "copies",
    "expired points",
    "purged topics",
];

fn run(world: &mut World) -> Verdict {
    world.run(400)?;
    world.heal();
    let (peak, index) = (world.run(150)?, world.index);
    let points = world.count_of("restore points");
    let later_peak = world.run(150)?;
    if world.count_of("restore points") < points + 10 {
        return Err("restore points do not resume".to_owned());
    }
    let mut newest = world
        .points
        .values()
        .rev()
        .take(10)
        .map(|(written, _)| &written.point);
    if newest.all(|point| point.partitions.values().any(|end| end.is_outdated)) {
        return Err("postponed partitions do not return".to_owned());
    }
    if later_peak > peak + peak / 2 + 20 {
        return Err(format!("the store has grown from {peak} to {later_peak} objects"));
    }
    if let Some(id) = world.increments.keys().find(|id| id.index < index) {
        return Err(format!("{id:?} is never deleted under a steady load"));
    }
    world.has_load = false;
    world.run(200)?;
    world.nothing_is_left_over()
}

#[test]
fn every_restore_point_has_its_records_and_nothing_is_left_over() {
    let mut counts = BTreeMap::from(OUTCOMES.map(|name| (name, 0_u64)));
    let mut violations = Vec::new();
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut world = World::new(seed, false);
        if let Err(violation) = run(&mut world) {
            let faults: Vec<_> = world
                .faults
                .keys()
                .filter(|name| world.count_of(name) > 0)
                .collect();
            violations.push(format!(
                "seed {seed}, turn {}: {violation}\n  faults: {faults:?}",
                world.turn
            ));
            if violations.len() == 1 {
                // Prints the events of the first seed that fails.
                run(&mut World::new(seed, true)).unwrap_err();
            }
        }
        for (name, count) in world.counts {
            *counts.entry(name).or_default() += count;
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    println!("{counts:?}");
    assert!(
        counts.values().all(|count| *count >= SEEDS / 4),
        "too few of some: {counts:?}"
    );
}
