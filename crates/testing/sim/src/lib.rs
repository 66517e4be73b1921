//! Deterministic simulator: runs the production cores on a virtual network with virtual disks and clocks. A seed
//! defines the whole run. See `OVERVIEW.md`.

mod answer_facts;
mod broker_node;
mod bucket;
mod bucket_node;
pub mod checker;
mod clients;
mod clock;
mod cluster_plan;
mod controller_client;
mod controller_node;
mod convergence;
mod disk;
mod faults;
mod feature_level;
mod gateway_node;
pub mod history;
mod invariants;
mod layout;
mod link_monitor;
mod losses;
mod message;
pub mod mutants;
mod network;
mod node_context;
mod replica_checker;
pub mod report;
mod restore_points;
mod rng;
mod run;
mod scenario;
mod settings;
mod share_facts;
mod times;
mod trace;
mod world;

pub use mutants::Mutant;
pub use run::{Outcome, run};
pub use scenario::Scenario;
pub use settings::Settings;
