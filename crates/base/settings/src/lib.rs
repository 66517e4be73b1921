//! Reads the settings of a process from files, environment variables and flags, and their defaults from the machine.
//!
//! `strom-config` defines the keys. See `OVERVIEW.md`.

mod cores;
mod host_port;
mod listeners;
mod machine_name;
mod memory;
mod settings;
mod sources;
mod text_file;

pub use cores::cores;
pub use host_port::{AddressError, HostPort};
pub use listeners::{
    DIRECT_LISTENERS, Listener, ListenerError, Listeners, SCHEMA_REGISTRY_LISTENER, SecurityProtocol,
};
pub use machine_name::machine_name;
pub use memory::memory_limit;
pub use settings::{Setting, Settings, is_secret};
pub use sources::{Assignment, LoadError, Mistake, Sources, examine, load};
pub use strom_config::Verdict;
pub use text_file::read_text;
