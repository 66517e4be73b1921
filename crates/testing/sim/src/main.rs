//! Runs seeds of the simulator: `strom-sim [--seeds N] [--first N] [--scenario NAME] [--seed N] [--trace] [--without
//! RULE] [--mutants] [--claims]`.

use std::io::Write;
use std::process::ExitCode;

use strom_sim::mutants::CLAIMS;
use strom_sim::report::{first_failure, replay, run_many};
use strom_sim::{Mutant, Scenario, Settings, run};

const USAGE: &str = "strom-sim [--seeds N] [--first N] [--threads N] [--seed N [--trace]] [--without RULE] [--mutants] \
                     [--claims] [--scenario plain|shares|transactions|late-end-txn|idle|backups|balancer|network]";

#[derive(Default)]
struct Arguments {
    seeds: u64,
    first: u64,
    threads: usize,
    seed: Option<u64>,
    trace: bool,
    without: Option<String>,
    mutants: bool,
    claims: bool,
    scenario: Option<Scenario>,
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<Arguments> {
    let mut arguments = Arguments {
        seeds: 500,
        threads: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        ..Arguments::default()
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => arguments.seeds = words.next()?.parse().ok()?,
            "--first" => arguments.first = words.next()?.parse().ok()?,
            "--threads" => arguments.threads = words.next()?.parse().ok()?,
            "--seed" => arguments.seed = Some(words.next()?.parse().ok()?),
            "--trace" => arguments.trace = true,
            "--without" => arguments.without = Some(words.next()?),
            "--mutants" => arguments.mutants = true,
            "--claims" => arguments.claims = true,
            "--scenario" => arguments.scenario = Some(Scenario::named(&words.next()?)?),
            _ => return None,
        }
    }
    Some(arguments)
}

fn main() -> ExitCode {
    let Some(arguments) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::FAILURE;
    };
    let mut out = std::io::stdout();
    if arguments.mutants {
        let only = arguments.without.as_deref();
        let names = Mutant::names().filter(|name| only.is_none_or(|only| only == *name));
        return mutants(names.map(|name| (name, arguments.seeds)));
    }
    if arguments.claims {
        return mutants(CLAIMS.iter().map(|claim| (claim.name, claim.seeds)));
    }
    let mutant = match arguments.without.as_deref().map(Mutant::named) {
        Some(None) => {
            eprintln!(
                "unknown rule; known rules: {:?}",
                Mutant::names().collect::<Vec<_>>()
            );
            return ExitCode::FAILURE;
        }
        named => named.flatten(),
    };
    if let Some(seed) = arguments.seed {
        let settings = Settings {
            seed,
            mutant,
            print: arguments.trace,
            // A mutant is searched for in its own scenario.
            scenario: arguments
                .scenario
                .or(mutant.map(Mutant::scenario))
                .unwrap_or_default(),
        };
        return match run(settings) {
            Ok(outcome) => {
                println!("seed {seed}: {outcome:?}");
                ExitCode::SUCCESS
            }
            Err(what) => {
                println!("seed {seed}: {what}\nreplay: {}", replay(settings));
                ExitCode::FAILURE
            }
        };
    }
    let seeds = arguments.first..arguments.first + arguments.seeds;
    let scenario = arguments.scenario.unwrap_or_default();
    let summary = run_many(scenario, seeds, arguments.threads, 20, &mut out);
    // The output may be closed.
    let _ = writeln!(out, "{}", summary.line());
    if summary.failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Searches for each mutant within its number of seeds, and prints the first seed that finds it.
fn mutants(searches: impl Iterator<Item = (&'static str, u64)>) -> ExitCode {
    std::panic::set_hook(Box::new(|_| {}));
    let mut missed = false;
    for (name, seeds) in searches {
        let Some(mutant) = Mutant::named(name) else {
            eprintln!("{name}: no such mutant");
            return ExitCode::FAILURE;
        };
        match first_failure(mutant, seeds) {
            Some((seed, what)) => {
                println!("{name}: seed {seed}: {}", what.lines().next().unwrap_or_default());
            }
            None => {
                println!("{name}: not found within {seeds} seeds");
                missed |= CLAIMS.iter().any(|claim| claim.name == name);
            }
        }
    }
    if missed {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}
