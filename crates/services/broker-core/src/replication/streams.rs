//! The open follower streams of this broker. Only those of a follower's newest generation stay, one for each index.

use std::collections::HashMap;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_tasks::Shutdown;
use strom_types::{BrokerEpoch, BrokerId};
use tokio::sync::Semaphore;

/// Limits the snapshots of producers for one follower that are being read or wait to be sent.
pub(super) const PRODUCERS_BUDGET_BYTES: usize = 128 << 20;

#[derive(Default)]
pub struct Streams {
    open: Mutex<HashMap<BrokerId, Vec<OpenStream>>>,
    last_refusal: Mutex<String>,
}

/// A stream as its hello names it.
#[derive(Clone, Copy, Debug)]
pub(super) struct FollowerStreamId {
    pub follower: BrokerId,
    pub epoch: BrokerEpoch,
    pub generation: u64,
    pub index: u64,
}

impl FollowerStreamId {
    /// The streams of one division have different partitions. Later divisions are greater.
    fn division(self) -> (BrokerEpoch, u64) {
        (self.epoch, self.generation)
    }

    fn may_share_partitions(self, other: Self) -> bool {
        self.division() != other.division() || self.index == other.index
    }
}

struct OpenStream {
    id: FollowerStreamId,
    stop: Shutdown,
    /// The stream handles no more positions.
    ended: Shutdown,
    producers_budget: Arc<Semaphore>,
}

impl OpenStream {
    fn is_live(&self) -> bool {
        !self.stop.is_triggered() && !self.ended.is_triggered()
    }
}

/// The exclusive right to handle the positions of a stream's partitions, so that positions of an older stream are never
/// handled after newer ones.
pub(super) struct StreamOwnership {
    /// A newer stream has taken over.
    pub stop: Shutdown,
    /// Shared with the follower's other streams.
    pub producers_budget: Arc<Semaphore>,
    ended: Shutdown,
}

impl Drop for StreamOwnership {
    fn drop(&mut self) {
        self.ended.trigger("the stream has ended");
    }
}

impl Streams {
    /// Opens a follower's stream after those that it replaces have ended. `None` if the follower has a stream of a newer
    /// process or generation.
    pub(super) async fn open(&self, id: FollowerStreamId) -> Option<StreamOwnership> {
        let (ownership, replaced) = self.register(id)?;
        for ended in replaced {
            ended.cancelled().await;
        }
        Some(ownership)
    }

    /// Also returns the ends of the streams that this one replaces.
    fn register(&self, id: FollowerStreamId) -> Option<(StreamOwnership, Vec<Shutdown>)> {
        let mut open = self.open.lock();
        let streams = open.entry(id.follower).or_default();
        streams.retain(|stream| !stream.ended.is_triggered());
        if streams
            .iter()
            .any(|stream| stream.is_live() && stream.id.division() > id.division())
        {
            return None;
        }
        let (mut replaced, mut budget) = (Vec::new(), None);
        for stream in streams.iter() {
            if stream.id.may_share_partitions(id) {
                stream.stop.trigger("a newer stream of the follower is open");
                replaced.push(stream.ended.clone());
            } else {
                budget = Some(stream.producers_budget.clone());
            }
        }
        let ownership = StreamOwnership {
            stop: Shutdown::new(),
            producers_budget: budget.unwrap_or_else(|| Arc::new(Semaphore::new(PRODUCERS_BUDGET_BYTES))),
            ended: Shutdown::new(),
        };
        streams.push(OpenStream {
            id,
            stop: ownership.stop.clone(),
            ended: ownership.ended.clone(),
            producers_budget: ownership.producers_budget.clone(),
        });
        Some((ownership, replaced))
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
        self.open_count(follower) > 0
    }

    /// For tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn open_count(&self, follower: BrokerId) -> usize {
        let open = self.open.lock();
        let streams = open.get(&follower).into_iter().flatten();
        streams.filter(|stream| stream.is_live()).count()
    }

    /// For tests: whether a stream is broken, and its task still runs.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn is_ending(&self, follower: BrokerId) -> bool {
        let open = self.open.lock();
        let mut streams = open.get(&follower).into_iter().flatten();
        streams.any(|stream| stream.stop.is_triggered() && !stream.ended.is_triggered())
    }

    /// For tests: breaks all open streams.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn break_all(&self) {
        self.open
            .lock()
            .values()
            .flatten()
            .for_each(|stream| stream.stop.trigger("broken by a test"));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    fn id(epoch: i64, generation: u64, index: u64) -> FollowerStreamId {
        FollowerStreamId {
            follower: BrokerId(1),
            epoch: BrokerEpoch(epoch),
            generation,
            index,
        }
    }

    #[tokio::test]
    async fn the_newest_stream_stays_and_an_older_epoch_is_refused() {
        let streams = Streams::default();
        let first = streams.open(id(5, 0, 0)).await.unwrap();
        {
            let mut second = pin!(streams.open(id(5, 0, 0)));
            assert!(poll!(&mut second).is_pending(), "the first stream has not ended");
            assert!(first.stop.is_triggered());
            drop(first);
            let second = second.await.unwrap();
            assert!(!second.stop.is_triggered());
            assert!(streams.open(id(4, 9, 1)).await.is_none());
            let of_another_follower = FollowerStreamId {
                follower: BrokerId(2),
                ..id(4, 0, 0)
            };
            assert!(streams.open(of_another_follower).await.is_some());
        }
        drop(streams.open(id(6, 0, 0)).await.unwrap());
        assert!(streams.open(id(4, 0, 0)).await.is_some());
    }

    #[tokio::test]
    async fn streams_of_one_generation_stay_open_and_share_a_budget() {
        let streams = Streams::default();
        let first = streams.open(id(5, 0, 0)).await.unwrap();
        let second = streams.open(id(5, 0, 1)).await.unwrap();
        assert_eq!(streams.open_count(BrokerId(1)), 2);
        assert!(Arc::ptr_eq(&first.producers_budget, &second.producers_budget));
    }

    #[tokio::test]
    async fn each_stream_of_a_new_generation_or_process_waits_for_all_older_streams() {
        for (epoch, generation) in [(5, 4), (6, 0)] {
            let streams = Streams::default();
            let first = streams.open(id(5, 3, 0)).await.unwrap();
            let last = streams.open(id(5, 3, 7)).await.unwrap();
            let mut new = [0, 1].map(|index| Box::pin(streams.open(id(epoch, generation, index))));
            drop(first);
            for stream in &mut new {
                assert!(poll!(stream).is_pending());
            }
            assert!(last.stop.is_triggered());
            assert!(streams.open(id(5, 3, 2)).await.is_none());
            drop(last);
            for stream in new {
                assert!(!stream.await.unwrap().stop.is_triggered());
            }
        }
    }
}
