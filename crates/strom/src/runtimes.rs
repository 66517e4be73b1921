//! The async runtimes of the process, and the scheduling priority of its threads.

use std::io;
use std::time::Duration;

use strom_settings::{Settings, cores};
use tokio::runtime::{Builder, Runtime};
use tracing::{debug, warn};

const NICENESS: &str = "strom.cpu.nice";
/// Longer than an append keeps a thread busy, and the shortest slice that Linux grants.
const TIME_SLICE: Duration = Duration::from_micros(100);

/// Whether the kernel granted the priority, to be logged once logging is set up.
pub(crate) struct SchedulingPriority {
    refused: Option<io::Error>,
    wanted: bool,
}

/// Requests a higher priority. Call this before other threads start, since they inherit it. The kernel usually
/// refuses it to users other than root. Acknowledgements are then slower while other processes use the CPUs.
pub(crate) fn raise_priority(settings: &Settings) -> SchedulingPriority {
    let niceness = i32::try_from(settings.int(NICENESS)).unwrap_or_default();
    let slice = strom_scheduling::request_slice(TIME_SLICE);
    SchedulingPriority {
        refused: slice.and(strom_scheduling::request_niceness(niceness)).err(),
        wanted: settings.setting(NICENESS).is_some(),
    }
}

impl SchedulingPriority {
    pub(crate) fn log(&self) {
        match &self.refused {
            Some(error) if self.wanted => {
                warn!(%error, "the kernel refused the priority that {NICENESS} sets");
            }
            Some(error) => debug!(%error, "the kernel refused a higher scheduling priority"),
            None => {}
        }
    }
}

pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(async_workers())
        .enable_all()
        .build()
}

/// The runtime for a broker's heartbeats, metadata and elections, which must not wait for client requests (see
/// `strom_broker::Environment::control`).
pub(crate) fn control_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("control")
        .enable_all()
        .build()
}

/// Half of the cores. The other half is for the log's threads, batch validation and disk reads. More workers only
/// wake each other (tests/bench/OVERVIEW.md).
fn async_workers() -> usize {
    cores().div_ceil(2)
}
