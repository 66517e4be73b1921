//! Decides which object store is the cluster's: the one that most brokers use.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::{BrokerEpoch, BrokerId, Mono};
use uuid::Uuid;

use crate::image::{BrokerImage, Image};

/// Counting can read all topics, so unchanged votes are counted only this often.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct StoreVotes {
    /// The marker that each broker has found in its store.
    votes: BTreeMap<BrokerId, (BrokerEpoch, Uuid)>,
    next_count: Mono,
}

impl StoreVotes {
    pub(super) fn report(&mut self, broker: &BrokerImage, store_id: &[u8]) {
        let vote = Uuid::from_slice(store_id).ok().map(|id| (broker.epoch, id));
        let before = match vote {
            Some(vote) => self.votes.insert(broker.id, vote),
            None => self.votes.remove(&broker.id),
        };
        if before != vote {
            self.next_count = Mono(0);
        }
    }

    /// The id to commit. A cluster with tiered topics never leaves its store, because their old records are only there.
    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> Option<Uuid> {
        if now < self.next_count {
            return None;
        }
        self.next_count = now + COUNT_INTERVAL;
        let committed = image.safeguards.store_id;
        let chosen = self.majority(image).filter(|id| Some(*id) != committed)?;
        (committed.is_none() || image.any_tiered_topic().is_none()).then_some(chosen)
    }

    /// Stopped brokers count, so the broker that starts first does not decide alone.
    fn majority(&self, image: &Image) -> Option<Uuid> {
        let mut counts = BTreeMap::<Uuid, usize>::new();
        for broker in image.brokers() {
            if let Some((_, id)) = self.votes.get(&broker.id).filter(|vote| vote.0 == broker.epoch) {
                *counts.entry(*id).or_default() += 1;
            }
        }
        let half = image.brokers().count() / 2;
        counts
            .into_iter()
            .find_map(|(id, count)| (count > half).then_some(id))
    }
}
