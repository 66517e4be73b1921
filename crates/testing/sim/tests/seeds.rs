//! The part of the simulation that `cargo test` runs. `make sim SEEDS=…` runs more seeds.

use strom_sim::mutants::{CLAIMS, QUICK_SEEDS_MAX};
use strom_sim::report::{first_failure, run_many};
use strom_sim::{Mutant, Scenario, Settings, run};

const SEEDS: u64 = 60;
const THREADS: usize = 2;

#[test]
fn no_seed_violates_an_invariant() {
    let mut text = Vec::new();
    let summary = run_many(Scenario::Mixed, 0..SEEDS, THREADS, 3, &mut text);
    assert!(summary.failed.is_empty(), "{}", String::from_utf8_lossy(&text));
    println!("{}", summary.line());
    // Enough must happen in the runs, or they prove nothing.
    let total = &summary.total;
    assert!(total.acked > 200 * SEEDS && total.polled > 300 * SEEDS && total.commits > 10 * SEEDS);
    assert!(total.faults_injected > 8 * SEEDS && total.leader_epochs > 5 * SEEDS && total.terms > 2 * SEEDS);
    assert!(total.transactions > 10 * SEEDS && total.late_ends > SEEDS);
    assert!(total.recoveries > SEEDS / 10);
    assert!(total.deliveries > 10 * SEEDS);
    assert!(total.restore_points > SEEDS / 2);
    assert!(total.expired_points > SEEDS / 20 && total.log_copies > SEEDS / 10);
    assert!(total.balancer_moves > SEEDS / 5);
    assert!(total.tunnels > SEEDS && total.demotions > SEEDS / 20);
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let hash = |seed| {
        let settings = Settings {
            seed,
            ..Settings::default()
        };
        run(settings).expect("no violation").hash
    };
    for seed in 0..10 {
        assert_eq!(hash(seed), hash(seed), "seed {seed}");
    }
    assert_ne!(hash(1), hash(2));
}

#[test]
fn rules_that_are_switched_off_are_noticed() {
    let quick = CLAIMS.iter().filter(|claim| claim.seeds <= QUICK_SEEDS_MAX);
    let mut found = 0;
    for claim in quick {
        let mutant = Mutant::named(claim.name).expect("a rule of that name");
        let noticed = first_failure(mutant, claim.seeds);
        let (seed, what) = noticed.unwrap_or_else(|| panic!("no seed fails without {}", claim.name));
        println!(
            "{}: seed {seed}: {}",
            claim.name,
            what.lines().next().unwrap_or_default()
        );
        found += 1;
    }
    assert!(found >= 12, "only {found} mutants were checked");
}
