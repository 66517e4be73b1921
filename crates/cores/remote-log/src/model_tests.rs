//! A randomized model of brokers that lead one after the other and share an object store that fails, lies and damages
//! manifests. It checks that no committed record is lost and that nothing is left over, and must detect when a rule is
//! switched off.

mod broker;
mod checks;
mod reads;
mod world;

use strom_types::{TopicId, TopicIdPartition};

use crate::Rules;
use world::World;

const PARTITION: TopicIdPartition = TopicIdPartition::new(TopicId::from_bytes([1; 16]), 0);
const SEEDS: u64 = 300;
const SEEDS_OF_A_MUTANT: u64 = 2_000;
const TURNS: usize = 600;

/// Runs one seed, first with faults and then without.
fn run(seed: u64, rules: Rules) -> Result<World, String> {
    let mut world = World::new(seed, rules);
    for turn in 0..TURNS {
        world.turn().map_err(|error| format!("turn {turn}: {error}"))?;
    }
    world.heal().map_err(|error| format!("at the end: {error}"))?;
    Ok(world)
}

#[test]
fn no_committed_record_is_lost_and_nothing_is_left_over() {
    let (mut elections, mut uploads, mut lies, mut unreadable) = (0, 0, 0, 0);
    for seed in 0..SEEDS {
        let outcome = run(seed, Rules::default());
        let world = outcome.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        elections += world.elections;
        uploads += world.uploads;
        lies += world.reads.lies;
        unreadable += world.reads.unreadable;
    }
    // Enough must happen in the runs, or they prove nothing.
    println!(
        "{SEEDS} seeds: {elections} elections, {uploads} uploads, {lies} lies, {unreadable} unreadable manifests"
    );
    assert!(elections > 10 * SEEDS, "only {elections} elections");
    assert!(uploads > 50 * SEEDS, "only {uploads} uploads");
    assert!(lies > SEEDS, "only {lies} wrong listings");
    assert!(unreadable > SEEDS, "only {unreadable} unreadable manifests");
}

#[test]
fn the_model_detects_each_rule_that_is_switched_off() {
    for rule in Rules::NAMES {
        let rules = Rules::without(rule).unwrap();
        let detected = (0..SEEDS_OF_A_MUTANT).find_map(|seed| Some((seed, run(seed, rules).err()?)));
        let (seed, violation) = detected.unwrap_or_else(|| panic!("no seed detects that {rule} is off"));
        println!("{rule}: seed {seed}: {violation}");
    }
}
