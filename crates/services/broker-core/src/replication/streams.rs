//! The open follower streams of this broker. Each follower has one, the newest.

use std::collections::HashMap;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_tasks::Shutdown;
use strom_types::{BrokerEpoch, BrokerId};
use tokio::sync::OwnedMutexGuard;

#[derive(Default)]
pub struct Streams {
    open: Mutex<HashMap<BrokerId, OpenStream>>,
    last_refusal: Mutex<String>,
}

struct OpenStream {
    epoch: BrokerEpoch,
    stop: Shutdown,
    /// Locked by the stream that handles positions, so that positions of an older stream are never handled after
    /// newer ones.
    ownership: Arc<tokio::sync::Mutex<()>>,
}

/// Exclusive ownership of a follower's stream.
pub(super) struct StreamOwnership {
    /// A newer stream has taken over.
    pub stop: Shutdown,
    _ownership: OwnedMutexGuard<()>,
}

impl Streams {
    /// Opens a follower's stream after its older one has ended. `None` if a newer process of the follower has a
    /// stream.
    pub(super) async fn open(&self, follower: BrokerId, epoch: BrokerEpoch) -> Option<StreamOwnership> {
        let stop = Shutdown::new();
        let ownership = {
            let mut open = self.open.lock();
            let mut ownership = Arc::default();
            if let Some(older) = open.get(&follower) {
                if older.epoch > epoch && !older.stop.is_triggered() {
                    return None;
                }
                older.stop.trigger("a newer stream of the follower is open");
                ownership = older.ownership.clone();
            }
            let newest = OpenStream {
                epoch,
                stop: stop.clone(),
                ownership: ownership.clone(),
            };
            open.insert(follower, newest);
            ownership
        };
        let _ownership = ownership.lock_owned().await;
        Some(StreamOwnership { stop, _ownership })
    }

    /// Whether this refusal differs from the last one. A follower that keeps retrying is logged only once.
    pub(super) fn is_new_refusal(&self, message: &str) -> bool {
        let mut last = self.last_refusal.lock();
        let new = *last != message;
        if new {
            *last = message.to_owned();
        }
        new
    }

    /// For tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn is_open(&self, follower: BrokerId) -> bool {
        let open = self.open.lock();
        open.get(&follower)
            .is_some_and(|stream| !stream.stop.is_triggered())
    }

    /// For tests: whether the stream is broken, and its task still runs.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn is_ending(&self, follower: BrokerId) -> bool {
        let open = self.open.lock();
        open.get(&follower)
            .is_some_and(|stream| stream.stop.is_triggered() && stream.ownership.try_lock().is_err())
    }

    /// For tests: breaks all open streams.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn break_all(&self) {
        self.open
            .lock()
            .values()
            .for_each(|stream| stream.stop.trigger("broken by a test"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_newest_stream_stays_and_an_older_epoch_is_refused() {
        let streams = Streams::default();
        let first = streams.open(BrokerId(1), BrokerEpoch(5)).await.unwrap();
        {
            let mut second = std::pin::pin!(streams.open(BrokerId(1), BrokerEpoch(5)));
            assert!(
                futures::poll!(&mut second).is_pending(),
                "the first stream has not ended"
            );
            assert!(first.stop.is_triggered());
            drop(first);
            let second = second.await.unwrap();
            assert!(!second.stop.is_triggered());
            assert!(streams.open(BrokerId(1), BrokerEpoch(4)).await.is_none());
        }
        assert!(streams.open(BrokerId(2), BrokerEpoch(4)).await.is_some());
        let third = streams.open(BrokerId(1), BrokerEpoch(6)).await.unwrap();
        third.stop.trigger("it broke");
        drop(third);
        assert!(streams.open(BrokerId(1), BrokerEpoch(4)).await.is_some());
    }
}
