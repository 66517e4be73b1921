//! A randomized model of three replicas, a controller and an unreliable network. It checks safety under faults and
//! convergence after them, and must detect when a rule is switched off.

mod checks;
mod controller;
mod net;
mod node;
mod shell;
mod world;

use std::time::Duration;

use strom_types::LeaderEpoch;

use crate::{RoleKind, Rules};
use node::Node;
use world::World;

const SESSION: Duration = Duration::from_millis(200);
const SEEDS: u64 = 300;
const SEEDS_OF_A_MUTANT: u64 = 2000;
const TURNS: usize = 800;
const TURNS_TO_HEAL: usize = 4000;

#[derive(PartialEq, Eq, Debug)]
struct Outcome {
    acked: u64,
    committed: i64,
    epochs: i32,
}

/// Runs one seed: first with faults, then without them until the replicas have converged.
fn run(seed: u64, rules: Rules) -> Result<Outcome, String> {
    let mut world = World::new(seed, rules);
    for turn in 0..TURNS {
        world.turn().map_err(|e| format!("turn {turn}: {e}"))?;
    }
    let acked = world.checks.acked;
    world.heal();
    for turn in 0..TURNS_TO_HEAL {
        // The model's followers are too slow to catch up under load, so the load stops before the end.
        world.load = turn < 200;
        world.turn().map_err(|e| format!("healing turn {turn}: {e}"))?;
        if turn > 200 && has_converged(&world) {
            return Ok(Outcome {
                acked,
                committed: world.checks.committed_end(),
                epochs: world.controller.partition.leader_epoch.get(),
            });
        }
    }
    let nodes: Vec<_> = world.nodes.iter().map(Node::describe).collect();
    Err(format!(
        "no convergence: {:?}\n{}",
        world.controller.partition,
        nodes.join("\n")
    ))
}

/// Whether all three replicas are in sync and have all committed records.
fn has_converged(world: &World) -> bool {
    let leaders = world.nodes.iter().filter(|node| {
        node.replica
            .as_ref()
            .is_some_and(|r| r.role() == RoleKind::Leader)
    });
    world.controller.partition.isr.len() == world.nodes.len()
        && leaders.count() == 1
        && world.nodes.iter().all(|node| {
            world
                .checks
                .holds_committed(&node.log, LeaderEpoch(i32::MAX))
                .is_ok()
        })
}

#[test]
fn replicas_keep_all_invariants_and_converge() {
    let (mut acked, mut committed, mut epochs) = (0, 0, 0);
    for seed in 0..SEEDS {
        match run(seed, Rules::default()) {
            Ok(outcome) => {
                acked += outcome.acked;
                committed += outcome.committed;
                epochs += outcome.epochs;
            }
            Err(violation) => panic!("seed {seed}: {violation}"),
        }
    }
    // Enough must happen in the runs, or they prove nothing.
    println!("{SEEDS} seeds: {acked} acked under faults, {committed} committed, {epochs} leader epochs");
    assert!(acked > 20 * SEEDS, "only {acked} acknowledged");
    assert!(
        epochs > i32::try_from(5 * SEEDS).unwrap(),
        "only {epochs} leader epochs"
    );
}

/// Returns the first seed that fails if `rule` is switched off.
fn first_detecting_seed(rule: &str, seeds: u64) -> Option<(u64, String)> {
    let rules = Rules::without(rule).unwrap();
    (0..seeds).find_map(|seed| run(seed, rules).err().map(|violation| (seed, violation)))
}

/// Rules that the model cannot check, because it has no damaged records, no misbehaving leaders, no client errors, no
/// compaction, no tiered storage, no restore points and no short leases. `rule_tests` cover them.
const NOT_DETECTED_BY_THE_MODEL: [&str; 12] = [
    "lease_needs_elr",
    "wait_for_predecessors",
    "verify_records",
    "stop_truncation_below_hw",
    "batch_epoch_order",
    "min_isr_before_append",
    "min_isr_after_append",
    "propose_only_eligible",
    "tombstones_wait_for_replicas",
    "copy_from_one_leader",
    "restore_points_have_epoch_start",
    "join_needs_old_records",
];

#[test]
fn the_model_detects_each_rule_that_is_switched_off() {
    let missed: Vec<_> = Rules::NAMES
        .iter()
        .filter(|rule| !NOT_DETECTED_BY_THE_MODEL.contains(rule))
        .filter(|rule| match first_detecting_seed(rule, SEEDS_OF_A_MUTANT) {
            Some((seed, violation)) => {
                println!(
                    "{rule}: seed {seed}: {}",
                    violation.lines().next().unwrap_or_default()
                );
                false
            }
            None => true,
        })
        .collect();
    assert!(
        missed.is_empty(),
        "no seed below {SEEDS_OF_A_MUTANT} detects that these rules are off: {missed:?}"
    );
}

#[test]
fn runs_with_the_same_seed_are_identical() {
    let outcome = |seed| run(seed, Rules::default()).unwrap();
    for seed in 0..10 {
        assert_eq!(outcome(seed), outcome(seed), "seed {seed}");
    }
}
