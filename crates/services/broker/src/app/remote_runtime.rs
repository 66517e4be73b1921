//! The runtime for requests to the object store. Hashing and encrypting a part keeps a thread busy for tens of
//! milliseconds, which producers and replication must not wait for.

use std::time::Duration;

use strom_settings::cores;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::error::BrokerError;

/// Parts that uploads send in parallel may use the process's memory divided by this number.
const PARALLEL_PARTS_SHARE: u64 = 32;
const PARALLEL_PARTS_BYTES_MAX: u64 = 2 << 30;
/// A cleanup of a `file://` store starts many blocking threads, each with its own heap. They take turns, so with Tokio's
/// default of 10 s, the regular uploads keep all of them alive.
const IDLE_THREAD_LIFETIME: Duration = Duration::from_secs(1);

/// The memory for all parts beyond the first of each upload.
pub(super) fn parallel_part_bytes(memory_bytes: u64) -> usize {
    let bytes = (memory_bytes / PARALLEL_PARTS_SHARE).min(PARALLEL_PARTS_BYTES_MAX);
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Its tasks end when it is dropped.
pub(super) struct RemoteRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl RemoteRuntime {
    pub(super) fn start() -> Result<Self, BrokerError> {
        Self::for_cores(cores())
    }

    /// A backlog of uploads leaves half of the cores to producers and replication.
    fn for_cores(cores: usize) -> Result<Self, BrokerError> {
        let runtime = Builder::new_multi_thread()
            .worker_threads((cores / 2).max(1))
            .thread_keep_alive(IDLE_THREAD_LIFETIME)
            .thread_name("remote-log")
            .enable_all()
            .build()
            .map_err(BrokerError::RemoteRuntime)?;
        Ok(RemoteRuntime {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for RemoteRuntime {
    fn drop(&mut self) {
        // Dropping a runtime would wait for its threads, which a task must not do.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_and_parallel_parts_grow_with_the_machine() {
        let workers = |cores| {
            RemoteRuntime::for_cores(cores)
                .unwrap()
                .handle()
                .metrics()
                .num_workers()
        };
        assert_eq!([1, 2, 16].map(workers), [1, 1, 8]);
        let mib = |memory_mib: u64| parallel_part_bytes(memory_mib << 20) >> 20;
        assert_eq!([512, 8_192, 1 << 20].map(mib), [16, 256, 2_048]);
    }
}
