//! Limits disk reads for consumers and shares them fairly between streams. However many consumers lag, their reads
//! use a bounded number of threads and a bounded amount of memory. Reads from memory never wait here.

use std::sync::Arc;

use strom_tasks::join;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;

use super::memory_budget::ReplyReservation;
use super::remote_reads::{CachedFetch, RemoteOutcomes};

/// Maximum number of concurrent disk reads on this broker.
const READS_MAX: usize = 16;
/// Maximum number of disk reads for each stream, including those whose replies are still queued.
const STREAM_READS_MAX: usize = 4;

/// The limit for the whole broker. Cheap to clone.
#[derive(Clone)]
pub(crate) struct DiskReads {
    permits: Arc<Semaphore>,
}

impl Default for DiskReads {
    fn default() -> Self {
        DiskReads {
            permits: Arc::new(Semaphore::new(READS_MAX)),
        }
    }
}

impl DiskReads {
    pub(crate) fn of_stream(&self) -> StreamDiskReads {
        StreamDiskReads {
            broker: self.permits.clone(),
            own: Arc::new(Semaphore::new(STREAM_READS_MAX)),
        }
    }
}

/// The limits for one stream. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StreamDiskReads {
    broker: Arc<Semaphore>,
    own: Arc<Semaphore>,
}

impl StreamDiskReads {
    /// Runs `read` on a blocking thread when both limits allow it, in order of arrival, and passes it the number of
    /// bytes that `reservation` has reserved, and what was read from the object store. Hold the returned permit until the
    /// reply has been sent.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        reservation: impl Future<Output = ReplyReservation>,
        remote: CachedFetch,
        read: impl FnOnce(usize, RemoteOutcomes) -> T + Send + 'static,
    ) -> (T, ReplyReservation, Option<OwnedSemaphorePermit>) {
        // Neither semaphore is ever closed.
        let own = self.own.clone().acquire_owned().await.ok();
        let reservation = reservation.await;
        let bytes = reservation.bytes;
        let remote = remote.read(bytes).await;
        let _broker = self.broker.acquire().await;
        let read = spawn_blocking(move || read(bytes, remote));
        (join(read).await, reservation, own)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use strom_locks::Mutex;
    use tokio::task::JoinSet;

    use super::super::memory_budget::MemoryBudget;
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_thousand_lagging_consumers_do_not_block_other_streams() {
        let reads = DiskReads::default();
        let memory = Arc::new(MemoryBudget::new(1 << 30));
        let (laggards, other) = (reads.of_stream(), reads.of_stream());
        let (release, released) = mpsc::channel::<()>();
        let released = Arc::new(Mutex::new(released));
        let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let mut all = JoinSet::new();
        for _ in 0..1_000 {
            let (laggards, released, memory) = (laggards.clone(), released.clone(), memory.clone());
            let (running, most) = (running.clone(), most.clone());
            all.spawn(async move {
                let slow = move |_, _| {
                    most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    released.lock().recv().unwrap();
                    running.fetch_sub(1, Ordering::SeqCst);
                };
                let remote = CachedFetch::default();
                laggards.run(memory.reserve_reply(1000), remote, slow).await;
            });
        }
        // This read succeeds while the disk completes none of the others.
        let read = other.run(memory.reserve_reply(1000), CachedFetch::default(), |bytes, _| {
            bytes
        });
        assert_eq!(read.await.0, 1000);
        for _ in 0..1_000 {
            release.send(()).unwrap();
        }
        while let Some(done) = all.join_next().await {
            done.unwrap();
        }
        assert!((1..=STREAM_READS_MAX).contains(&most.load(Ordering::SeqCst)));
    }
}
