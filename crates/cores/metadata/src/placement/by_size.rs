//! Placement of partitions whose sizes are known in advance, as in a restore.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use strom_types::BrokerId;

use super::{Placement, PlacementError};

/// This fraction of the free space is left for indexes and new records.
const SPARE_DIVISOR: u64 = 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SizedPartition {
    /// Of each replica.
    pub bytes: u64,
    pub replicas: usize,
}

/// The free space of a broker.
struct FreeSpace {
    left: u64,
    /// With less than this left, the broker has more than its share.
    fair_left: u64,
}

impl Placement {
    /// Ignores the existing partitions, so that an interrupted restore of a cluster makes the same plan again.
    #[must_use]
    pub fn of_empty_cluster(self) -> Placement {
        Placement { rotation: 0, ..self }
    }

    /// As [`place`](Self::place), as long as no broker uses more than half of its `free` bytes and more than the average.
    /// Otherwise, the replica goes to the broker with the most room. A broker that is not in `free` keeps its replicas,
    /// and gets no others.
    pub fn place_by_size(
        &self,
        partitions: &[SizedPartition],
        free: &BTreeMap<BrokerId, u64>,
    ) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
        let replicas_max = partitions.iter().map(|partition| partition.replicas).max();
        self.place(0, replicas_max.unwrap_or(0))?;
        let all_replicas = |partition: &SizedPartition| {
            let replicas = u64::try_from(partition.replicas).unwrap_or(u64::MAX);
            partition.bytes.saturating_mul(replicas)
        };
        let needed = partitions.iter().map(all_replicas).fold(0, u64::saturating_add);
        let (mut rooms, room) = self.rooms(free, needed);
        let mut placed: Vec<(u64, Vec<BrokerId>)> = Vec::with_capacity(partitions.len());
        for (n, partition) in partitions.iter().enumerate() {
            let replicas = self.place_one(self.rotation.wrapping_add(n), partition.replicas);
            placed.push((partition.bytes, replicas));
        }
        let mut largest_first: Vec<&mut (u64, Vec<BrokerId>)> = placed.iter_mut().collect();
        largest_first.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let largest = largest_first.first().map_or(0, |(bytes, _)| *bytes);
        for (bytes, replicas) in largest_first.into_iter().filter(|(bytes, _)| *bytes > 0) {
            for planned in replicas.clone() {
                let chosen = self.broker_for(*bytes, planned, replicas, &rooms);
                if let Some(own) = rooms.get_mut(&chosen) {
                    let no_room = PlacementError::NoRoom {
                        needed,
                        largest,
                        room,
                    };
                    own.left = own.left.checked_sub(*bytes).ok_or(no_room)?;
                }
                replicas
                    .iter_mut()
                    .filter(|id| **id == planned)
                    .for_each(|id| *id = chosen);
            }
        }
        Ok(placed.into_iter().map(|(_, replicas)| replicas).collect())
    }

    /// The room of each broker in service, and of all together.
    fn rooms(&self, free: &BTreeMap<BrokerId, u64>, needed: u64) -> (BTreeMap<BrokerId, FreeSpace>, u64) {
        let usable = self.active.iter().filter_map(|(id, _)| {
            let bytes = free.get(id)?;
            Some((*id, bytes - bytes / SPARE_DIVISOR))
        });
        let total = usable
            .clone()
            .map(|(_, bytes)| bytes)
            .fold(0, u64::saturating_add);
        let rooms = usable.map(|(id, left)| {
            let share = u128::from(left) * u128::from(needed) / u128::from(total.max(1));
            let share = u64::try_from(share).unwrap_or(u64::MAX).max(left / 2);
            let fair_left = left.saturating_sub(share);
            (id, FreeSpace { left, fair_left })
        });
        (rooms.collect(), total)
    }

    /// The broker for the replica that is `planned` for one of `replicas`. The partition never loses a rack.
    fn broker_for(
        &self,
        bytes: u64,
        planned: BrokerId,
        replicas: &[BrokerId],
        rooms: &BTreeMap<BrokerId, FreeSpace>,
    ) -> BrokerId {
        let is_fair = |room: &FreeSpace| room.left >= room.fair_left.saturating_add(bytes);
        if rooms.get(&planned).is_none_or(is_fair) {
            return planned;
        }
        let others = self.active.iter().chain(&self.reserve);
        let others: Vec<_> = others
            .filter(|(id, _)| *id != planned && replicas.contains(id))
            .collect();
        let candidates = self.active.iter().filter(|(id, rack)| {
            let is_taken =
                |other: &&(BrokerId, Option<String>)| other.0 == *id || rack.is_some() && other.1 == *rack;
            *id == planned || !others.iter().any(is_taken)
        });
        let best = candidates
            .filter_map(|(id, _)| Some((rooms.get(id)?.left, *id == planned, *id)))
            .max();
        best.map_or(planned, |(_, _, id)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestBroker, ids, image_with_brokers};

    /// The brokers have the ids from 1 on, each with its rack and its free bytes.
    fn place(
        brokers: &[(&str, u64)],
        sizes: &[u64],
        replicas: usize,
    ) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
        let registered = (1..)
            .zip(brokers)
            .map(|(id, (rack, _))| TestBroker::active(id).rack(rack));
        let image = image_with_brokers(&registered.collect::<Vec<_>>());
        let free = (1..).zip(brokers).map(|(id, (_, bytes))| (BrokerId(id), *bytes));
        let partitions = sizes.iter().map(|&bytes| SizedPartition { bytes, replicas });
        Placement::of(&image).place_by_size(&partitions.collect::<Vec<_>>(), &free.collect())
    }

    #[test]
    fn small_partitions_are_spread_evenly() {
        let placed = place(&[("a", 1_000), ("b", 1_000)], &[100, 1, 100, 1], 1).unwrap();
        assert_eq!(placed.concat(), ids(&[1, 2, 1, 2]));
    }

    #[test]
    fn large_partitions_go_where_there_is_room() {
        let placed = place(&[("a", 1_000), ("b", 1_000)], &[900, 1, 900, 1], 1).unwrap();
        assert_ne!(placed[0], placed[2]);
        let placed = place(&[("a", 100), ("b", 2_000)], &[500, 500], 1).unwrap();
        assert_eq!(placed.concat(), ids(&[2, 2]));
    }

    #[test]
    fn a_partition_keeps_its_racks() {
        let brokers = [("a", 100), ("a", 1_000), ("b", 9_000), ("b", 9_000)];
        let placed = place(&brokers, &[800], 2).unwrap();
        assert_eq!(placed.concat(), ids(&[2, 3]));
        assert!(matches!(
            place(&brokers, &[2_000], 2),
            Err(PlacementError::NoRoom { .. })
        ));
    }

    #[test]
    fn disks_that_are_too_small_are_refused() {
        let no_room = PlacementError::NoRoom {
            needed: 2_000,
            largest: 600,
            room: 1_900,
        };
        assert_eq!(place(&[("a", 1_000), ("b", 1_000)], &[400, 600], 2), Err(no_room));
        assert!(
            place(&[("a", 0)], &[0], 1).is_ok(),
            "an empty partition needs no room"
        );
    }
}
