//! Runs many seeds, prints progress, and prints the command that replays a failure.

use std::io::Write;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::mutants::Mutant;
use crate::run::{Outcome, run};
use crate::scenario::Scenario;
use crate::settings::Settings;

/// Statistics over many seeds.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    pub seeds: u64,
    pub total: Outcome,
    /// Failed seeds with their violations, in ascending order.
    pub failed: Vec<(u64, String)>,
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: Result<Outcome, String>) {
        self.seeds += 1;
        match outcome {
            Ok(outcome) => {
                let total = &mut self.total;
                total.hash ^= outcome.hash.rotate_left(u32::try_from(seed % 64).unwrap_or(0));
                total.events += outcome.events;
                total.nanos += outcome.nanos;
                total.acked += outcome.acked;
                total.polled += outcome.polled;
                total.commits += outcome.commits;
                total.transactions += outcome.transactions;
                total.late_ends += outcome.late_ends;
                total.faults_injected += outcome.faults_injected;
                total.leader_epochs += outcome.leader_epochs;
                total.terms += outcome.terms;
                total.recoveries += outcome.recoveries;
                total.deliveries += outcome.deliveries;
                total.restore_points += outcome.restore_points;
                total.expired_points += outcome.expired_points;
                total.log_copies += outcome.log_copies;
                total.balancer_moves += outcome.balancer_moves;
                total.tunnels += outcome.tunnels;
                total.demotions += outcome.demotions;
            }
            Err(what) => {
                self.failed.push((seed, what));
                self.failed.sort_by_key(|(seed, _)| *seed);
            }
        }
    }

    pub fn line(&self) -> String {
        let total = &self.total;
        format!(
            "{} seeds, {} s simulated: {} faults, {} leader epochs, {} controller terms, {} acked, {} read, {} commits, \
             {} transactions, {} late ends, {} recoveries, {} shared, {} restore points, {} expired, {} log copies, \
             {} tunnels, {} demotions, {} failed",
            self.seeds,
            total.nanos / 1_000_000_000,
            total.faults_injected,
            total.leader_epochs,
            total.terms,
            total.acked,
            total.polled,
            total.commits,
            total.transactions,
            total.late_ends,
            total.recoveries,
            total.deliveries,
            total.restore_points,
            total.expired_points,
            total.log_copies,
            total.tunnels,
            total.demotions,
            self.failed.len()
        )
    }
}

fn first_line(what: &str) -> &str {
    what.lines().next().unwrap_or_default()
}

/// The first of `0..seeds` that fails without a rule, and the violation.
pub fn first_failure(mutant: Mutant, seeds: u64) -> Option<(u64, String)> {
    (0..seeds).find_map(|seed| {
        let settings = Settings {
            seed,
            mutant: Some(mutant),
            print: false,
            scenario: mutant.scenario(),
        };
        run(settings).err().map(|what| (seed, what))
    })
}

/// The command that runs a seed again.
pub fn replay(settings: Settings) -> String {
    let mutant = settings
        .mutant
        .and_then(|mutant| Mutant::names().find(|name| Mutant::named(name) == Some(mutant)))
        .map_or_else(String::new, |name| format!(" --without {name}"));
    let scenario = settings.scenario.name();
    let scenario = scenario.map_or_else(String::new, |name| format!(" --scenario {name}"));
    format!("cargo sim --seed {}{scenario}{mutant} --trace", settings.seed)
}

/// Runs seeds on several threads. Stops after `failures_max` failures.
pub fn run_many(
    scenario: Scenario,
    seeds: Range<u64>,
    threads: usize,
    failures_max: usize,
    out: &mut (dyn Write + Send),
) -> Summary {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let shared = Mutex::new((Summary::default(), out));
    std::thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let settings = Settings {
                        seed,
                        scenario,
                        ..Settings::default()
                    };
                    let outcome = run(settings);
                    let Ok(mut shared) = shared.lock() else { return };
                    let (summary, out) = &mut *shared;
                    if let Err(what) = &outcome {
                        // A closed output does not stop the run.
                        let _ = writeln!(
                            out,
                            "seed {seed}: {}\nreplay: {}",
                            first_line(what),
                            replay(settings)
                        );
                    }
                    summary.add(seed, outcome);
                    if summary.seeds % 100 == 0 {
                        let _ = writeln!(out, "{}", summary.line());
                    }
                    if summary.failed.len() >= failures_max {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    shared
        .into_inner()
        .map(|(summary, _)| summary)
        .unwrap_or_default()
}
