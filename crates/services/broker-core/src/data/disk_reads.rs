//! Limits disk reads for consumers and shares them fairly between streams. However many consumers lag, their reads
//! use a bounded number of threads and a bounded amount of memory. Reads from memory never wait here.
//!
//! Reads of recent records have their own limits, so that they do not queue behind reads that wait for the disk.

use std::sync::Arc;

use strom_tasks::join;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;

use super::memory_budget::ReplyReservation;
use super::remote_reads::{CachedFetch, RemoteOutcomes};

/// Maximum number of concurrent cold reads on this broker.
const COLD_READS_MAX: usize = 16;
/// Recent reads mostly need the CPU, so their limit is the number of cores, but at least this.
const RECENT_READS_MIN: usize = 4;
/// Maximum numbers of reads for each stream, including those whose replies are still queued.
const STREAM_COLD_READS_MAX: usize = 4;
const STREAM_RECENT_READS_MAX: usize = 2;

/// Where a read will probably find its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadClass {
    /// In the page cache.
    Recent,
    /// On the disk, or in the object store.
    Cold,
}

#[derive(Clone)]
struct ReadPermits {
    recent: Arc<Semaphore>,
    cold: Arc<Semaphore>,
}

impl ReadPermits {
    fn new(recent: usize, cold: usize) -> Self {
        ReadPermits {
            recent: Arc::new(Semaphore::new(recent)),
            cold: Arc::new(Semaphore::new(cold)),
        }
    }

    async fn acquire(&self, class: ReadClass) -> Option<OwnedSemaphorePermit> {
        let permits = match class {
            ReadClass::Recent => &self.recent,
            ReadClass::Cold => &self.cold,
        };
        // The semaphores are never closed.
        permits.clone().acquire_owned().await.ok()
    }
}

/// The limits for the whole broker. Cheap to clone.
#[derive(Clone)]
pub(crate) struct DiskReads {
    permits: ReadPermits,
    /// For reads that may wait for the object store, so that local ones never do.
    remote: Arc<Semaphore>,
}

impl DiskReads {
    pub(crate) fn new(cores: usize) -> Self {
        DiskReads {
            permits: ReadPermits::new(cores.max(RECENT_READS_MIN), COLD_READS_MAX),
            remote: Arc::new(Semaphore::new(COLD_READS_MAX)),
        }
    }

    pub(crate) fn of_stream(&self) -> StreamDiskReads {
        StreamDiskReads {
            broker: self.clone(),
            own: ReadPermits::new(STREAM_RECENT_READS_MAX, STREAM_COLD_READS_MAX),
        }
    }

    async fn acquire(&self, class: ReadClass, is_remote: bool) -> Option<OwnedSemaphorePermit> {
        match is_remote {
            true => self.remote.clone().acquire_owned().await.ok(),
            false => self.permits.acquire(class).await,
        }
    }
}

/// The limits for one stream. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StreamDiskReads {
    broker: DiskReads,
    own: ReadPermits,
}

impl StreamDiskReads {
    /// Runs `read` on a blocking thread when both limits allow it, in order of arrival, and passes it the number of
    /// bytes that `reservation` has reserved, and what was read from the object store. Hold the returned permit until the
    /// reply has been sent.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        class: ReadClass,
        reservation: impl Future<Output = ReplyReservation>,
        remote: CachedFetch,
        read: impl FnOnce(usize, RemoteOutcomes) -> T + Send + 'static,
    ) -> (T, ReplyReservation, Option<OwnedSemaphorePermit>) {
        let own = self.own.acquire(class).await;
        // Before the memory, which queued cold reads would otherwise use up.
        let _broker = self.broker.acquire(class, remote.may_wait()).await;
        let reservation = reservation.await;
        let bytes = reservation.bytes;
        let remote = remote.read(bytes).await;
        let read = spawn_blocking(move || read(bytes, remote));
        (join(read).await, reservation, own)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use futures::FutureExt;
    use strom_locks::Mutex;
    use tokio::task::JoinSet;

    use super::super::memory_budget::MemoryBudget;
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_thousand_lagging_consumers_do_not_block_other_streams() {
        let reads = DiskReads::new(2);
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
                laggards
                    .run(ReadClass::Cold, memory.reserve_reply(1000), remote, slow)
                    .await;
            });
        }
        // This read succeeds while the disk completes none of the others.
        let read = other.run(
            ReadClass::Cold,
            memory.reserve_reply(1000),
            CachedFetch::default(),
            |bytes, _| bytes,
        );
        assert_eq!(read.await.0, 1000);
        for _ in 0..1_000 {
            release.send(()).unwrap();
        }
        while let Some(done) = all.join_next().await {
            done.unwrap();
        }
        assert!((1..=STREAM_COLD_READS_MAX).contains(&most.load(Ordering::SeqCst)));
    }

    #[tokio::test]
    async fn recent_reads_do_not_wait_for_cold_reads() {
        let (stream, memory) = (DiskReads::new(2).of_stream(), MemoryBudget::new(1 << 30));
        let _of_broker = stream
            .broker
            .permits
            .cold
            .try_acquire_many(u32::try_from(COLD_READS_MAX).unwrap())
            .unwrap();
        let of_stream = stream
            .own
            .cold
            .try_acquire_many(u32::try_from(STREAM_COLD_READS_MAX).unwrap())
            .unwrap();
        let read = |class| {
            stream.run(
                class,
                memory.reserve_reply(1000),
                CachedFetch::default(),
                |bytes, _| bytes,
            )
        };
        let mut cold = Box::pin(read(ReadClass::Cold));
        assert!(futures::poll!(&mut cold).is_pending());
        assert_eq!(read(ReadClass::Recent).await.0, 1000);
        drop(of_stream);
        assert!(futures::poll!(&mut cold).is_pending());
        assert_eq!(memory.used_by_replies(), 0, "a queued read holds no memory");
    }

    #[test]
    fn reads_from_the_object_store_and_from_the_disk_do_not_wait_for_each_other() {
        for is_remote in [true, false] {
            let reads = DiskReads::new(2);
            let permit = |is_remote| reads.acquire(ReadClass::Cold, is_remote).now_or_never().flatten();
            let running = Vec::from_iter(std::iter::from_fn(|| permit(is_remote)));
            assert_eq!(running.len(), COLD_READS_MAX);
            assert!(permit(!is_remote).is_some());
            drop(running);
            assert!(permit(is_remote).is_some());
        }
    }

    #[test]
    fn recent_reads_grow_with_the_cores() {
        let permits = [1, 64].map(|cores| DiskReads::new(cores).permits.recent.available_permits());
        assert_eq!(permits, [RECENT_READS_MIN, 64]);
    }
}
