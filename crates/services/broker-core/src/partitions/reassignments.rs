//! Keeps track of partitions that are being reassigned, for Kafka's metrics and for `strom.reassignment.rate`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use strom_grpc_client::MetadataChange;
use strom_locks::{Mutex, RwLock};
use strom_metadata::PartitionState;
use strom_types::{BrokerId, TopicIdPartition};

use super::Partitions;

/// The states of the partitions that are being reassigned. Usually empty.
#[derive(Default)]
pub(super) struct Reassignments(RwLock<HashMap<TopicIdPartition, Reassignment>>);

struct Reassignment {
    state: Arc<PartitionState>,
    /// For each new replica. Every change of the partition resets them, since the copy may begin again.
    catch_ups: Mutex<BTreeMap<BrokerId, CatchUp>>,
}

/// Decides which records count towards `strom.reassignment.rate`: only those that bring a new replica closer to its leader
/// than it has ever been. The others make up for what producers have appended. So a partition that is busier than the rate
/// still moves.
#[derive(Clone, Copy, Default)]
pub(crate) struct CatchUp {
    lag_min: Option<i64>,
    /// Whether the last records have counted.
    pub(crate) is_gaining: bool,
}

impl CatchUp {
    /// Records were copied, and `lag` offsets are still missing.
    pub(crate) fn advance(&mut self, lag: i64) {
        self.is_gaining = self.lag_min.is_none_or(|min| lag < min);
        if self.is_gaining {
            self.lag_min = Some(lag);
        }
    }
}

impl Partitions {
    pub(super) fn track_reassignments(&self, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        let id = self.config.broker_id;
        let mut moving = self.reassignments.0.write();
        for key in &delta.partitions {
            let state = image.partition(*key);
            match state.filter(|state| state.is_reassigning() && state.replicas.contains(&id)) {
                Some(state) => {
                    let (state, catch_ups) = (state.clone(), Mutex::default());
                    moving.insert(*key, Reassignment { state, catch_ups });
                }
                None => drop(moving.remove(key)),
            }
        }
        if !delta.removed_topics.is_empty() {
            moving.retain(|key, _| image.partition(*key).is_some());
        }
        let led = moving.values().filter(|one| one.state.leader == Some(id)).count();
        self.context.metrics().reassigning_partitions(led);
    }

    /// Whether a reassignment is adding the broker's replica.
    pub(crate) fn is_being_added(&self, key: TopicIdPartition, id: BrokerId) -> bool {
        let moving = self.reassignments.0.read();
        moving.get(&key).is_some_and(|one| one.state.adding.contains(&id))
    }

    /// Returns `None` if the rate does not apply to the broker's replica. It does not for partitions below their minimum
    /// ISR, which producers are waiting for.
    pub(crate) fn with_catch_up<R>(
        &self,
        key: TopicIdPartition,
        id: BrokerId,
        visit: impl FnOnce(&mut CatchUp) -> R,
    ) -> Option<R> {
        let moving = self.reassignments.0.read();
        let Reassignment { state, catch_ups } = moving.get(&key)?;
        let is_limited = state.adding.contains(&id) && !state.isr.contains(&id) && !state.is_below_min_isr();
        is_limited.then(|| visit(catch_ups.lock().entry(id).or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_make_up_for_producers_do_not_count() {
        let mut catch_up = CatchUp::default();
        let counted = [100, 90, 130, 110, 90, 80].map(|lag| {
            catch_up.advance(lag);
            catch_up.is_gaining
        });
        assert_eq!(counted, [true, true, false, false, false, true]);
    }
}
