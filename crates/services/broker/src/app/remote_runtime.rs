//! The runtime for requests to the object store. Hashing and encrypting a part keeps a thread busy for tens of
//! milliseconds, which producers and replication must not wait for.

use tokio::runtime::{Builder, Handle, Runtime};

use crate::error::BrokerError;

/// Its tasks end when it is dropped.
pub(super) struct RemoteRuntime {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl RemoteRuntime {
    pub(super) fn start() -> Result<Self, BrokerError> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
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
