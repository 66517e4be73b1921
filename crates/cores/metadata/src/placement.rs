//! Placement of new partitions: evenly over brokers and racks. The same image always gives the same result.

mod by_size;

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::{BrokerId, human_bytes};
use thiserror::Error;

use crate::image::{BrokerImage, ConfigResource, Image};
use crate::topic_settings::CORDONED;

pub use by_size::SizedPartition;

/// The reason why replicas cannot be placed, with Kafka's messages.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum PlacementError {
    #[error(
        "Unable to replicate the partition {wanted} time(s): The target replication factor of {wanted} cannot be \
         reached because only {registered} broker(s) are registered{}.", besides(*cordoned)
    )]
    TooFewBrokers {
        wanted: usize,
        registered: usize,
        /// Registered brokers that accept no new replicas.
        cordoned: usize,
    },
    #[error(
        "Unable to replicate the partition {wanted} time(s): All brokers are currently fenced or in controlled shutdown."
    )]
    NoneActive { wanted: usize },
    #[error(
        "The disks are too small: all replicas need {}, the largest one {}, and the brokers have room for {}.",
        human_bytes(*needed), human_bytes(*largest), human_bytes(*room)
    )]
    NoRoom { needed: u64, largest: u64, room: u64 },
}

fn besides(cordoned: usize) -> String {
    match cordoned {
        0 => String::new(),
        some => format!(", besides {some} cordoned one(s)"),
    }
}

/// Whether all log directories of the broker are cordoned (KIP-1066). `*` applies at once, also to a broker that is
/// down. For other values of `cordoned.log.dirs`, the broker reports which directories they match.
pub(crate) fn is_cordoned(image: &Image, broker: &BrokerImage) -> bool {
    has_dynamic_cordon(image, broker.id) || broker.all_online(|dir| dir.cordoned)
}

pub(crate) fn has_dynamic_cordon(image: &Image, id: BrokerId) -> bool {
    let own = image.config(&ConfigResource::Broker(id));
    let names_all = |value: &String| value.split(',').any(|path| path.trim() == "*");
    own.and_then(|own| own.get(CORDONED)).is_some_and(names_all)
}

/// A drain ends when its broker is uncordoned.
pub(crate) fn is_draining(image: &Image, id: BrokerId) -> bool {
    image.moves.draining.contains(&id.get()) && (image.broker(id).is_none() || has_dynamic_cordon(image, id))
}

/// Why a reassignment cannot add a replica to the broker now.
pub(crate) fn unavailability(image: &Image, broker: &BrokerImage) -> Option<&'static str> {
    if broker.fenced || broker.has_no_directory() {
        Some("it is not running")
    } else if is_cordoned(image, broker) {
        Some("all its log directories are cordoned")
    } else if broker.disk_full || broker.all_online(|dir| dir.full) {
        Some("its disk is full")
    } else {
        None
    }
}

/// Brokers for new replicas, ordered so that neighbours are in different racks.
pub struct Placement {
    active: Vec<(BrokerId, Option<String>)>,
    /// Brokers that are fenced, demoted or shut down. They are used only if there are too few active ones, and never as
    /// preferred leader.
    reserve: Vec<(BrokerId, Option<String>)>,
    cordoned: usize,
    /// The position of the next partition's leader.
    rotation: usize,
}

impl Placement {
    /// Excludes cordoned brokers. The rotation continues after the existing partitions, so that many small topics are
    /// spread like one large topic.
    pub fn of(image: &Image) -> Placement {
        let (cordoned, usable): (Vec<_>, Vec<_>) =
            image.brokers().partition(|broker| is_cordoned(image, broker));
        let (active, reserve) = usable
            .into_iter()
            .partition(|broker| broker.is_active() && !broker.demoted);
        Placement {
            active: interleaved(active),
            reserve: interleaved(reserve),
            cordoned: cordoned.len(),
            rotation: image.partition_count(),
        }
    }

    /// Returns the replicas of new partitions, with the preferred leader first.
    pub fn place(&self, partitions: usize, replicas: usize) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
        let registered = self.active.len() + self.reserve.len();
        if self.active.is_empty() && registered > 0 {
            return Err(PlacementError::NoneActive { wanted: replicas });
        }
        if replicas > registered {
            return Err(PlacementError::TooFewBrokers {
                wanted: replicas,
                registered,
                cordoned: self.cordoned,
            });
        }
        let place = |n: usize| self.place_one(self.rotation.wrapping_add(n), replicas);
        Ok((0..partitions).map(place).collect())
    }

    fn place_one(&self, turn: usize, replicas: usize) -> Vec<BrokerId> {
        let mut chosen: Vec<&(BrokerId, Option<String>)> = Vec::with_capacity(replicas);
        for pool in [&self.active, &self.reserve] {
            let order = walk(pool, turn);
            // Use one broker of each rack first, then the remaining ones in order.
            for new_racks_only in [true, false] {
                for broker in &order {
                    let rack_used = chosen
                        .iter()
                        .any(|other| other.1.is_some() && other.1 == broker.1);
                    let used = chosen.iter().any(|other| other.0 == broker.0);
                    if chosen.len() < replicas && !used && !(new_racks_only && rack_used) {
                        chosen.push(broker);
                    }
                }
            }
        }
        chosen.iter().map(|broker| broker.0).collect()
    }
}

/// The brokers in the order for one partition, beginning with its leader. Each full round shifts the others by one
/// (Kafka's `AdminUtils.replicaIndex`), so that a leader's followers are spread over all brokers.
fn walk<T>(pool: &[T], turn: usize) -> Vec<&T> {
    let size = pool.len();
    if size == 0 {
        return Vec::new();
    }
    let (leader, shift) = (turn % size, turn / size);
    let others = (0..size - 1).map(|n| leader + 1 + (shift + n) % (size - 1));
    std::iter::once(leader)
        .chain(others)
        .filter_map(|at| pool.get(at % size))
        .collect()
}

fn interleaved(brokers: Vec<&Arc<BrokerImage>>) -> Vec<(BrokerId, Option<String>)> {
    let mut racks: BTreeMap<Option<String>, Vec<BrokerId>> = BTreeMap::new();
    for broker in brokers {
        racks.entry(broker.rack.clone()).or_default().push(broker.id);
    }
    let longest = racks.values().map(Vec::len).max().unwrap_or(0);
    (0..longest)
        .flat_map(|row| {
            racks
                .iter()
                .filter_map(move |(rack, ids)| ids.get(row).map(|id| (*id, rack.clone())))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestBroker, image_with_brokers};

    fn spread(lists: &[Vec<BrokerId>]) -> (BTreeMap<i32, usize>, BTreeMap<i32, usize>) {
        let (mut leaders, mut all) = (BTreeMap::new(), BTreeMap::new());
        for list in lists {
            for (n, id) in list.iter().enumerate() {
                *all.entry(id.get()).or_insert(0) += 1;
                if n == 0 {
                    *leaders.entry(id.get()).or_insert(0) += 1;
                }
            }
        }
        (leaders, all)
    }

    #[test]
    fn even_over_brokers_and_followers() {
        let image = image_with_brokers(&[1, 2, 3, 4, 5].map(TestBroker::active));
        let lists = Placement::of(&image).place(100, 3).expect("places");
        let (leaders, all) = spread(&lists);
        assert!(leaders.values().all(|n| *n == 20), "{leaders:?}");
        assert!(all.values().all(|n| *n == 60), "{all:?}");
        let of_one: Vec<_> = lists
            .iter()
            .filter(|list| list[0] == BrokerId(1))
            .cloned()
            .collect();
        let (_, followers) = spread(&of_one);
        assert!((2..=5).all(|id| followers[&id] >= 9), "{followers:?}");
        assert_eq!(Placement::of(&image).place(100, 3).expect("places"), lists);
    }

    #[test]
    fn no_rack_holds_two_replicas_while_others_have_none() {
        let racks = ["a", "a", "b", "b", "c", "c"];
        let brokers: Vec<_> = (1..)
            .zip(racks)
            .map(|(id, rack)| TestBroker::active(id).rack(rack))
            .collect();
        let image = image_with_brokers(&brokers);
        let lists = Placement::of(&image).place(60, 3).expect("places");
        for list in &lists {
            let mut used: Vec<_> = list.iter().map(|id| racks[id.get() as usize - 1]).collect();
            used.sort_unstable();
            assert_eq!(used, ["a", "b", "c"]);
        }
        let (leaders, all) = spread(&lists);
        assert!(leaders.values().all(|n| *n == 10), "{leaders:?}");
        assert!(all.values().all(|n| (25..=35).contains(n)), "{all:?}");
        let four = Placement::of(&image).place(1, 4).expect("places");
        assert_eq!(four[0].len(), 4);
    }

    #[test]
    fn fenced_brokers_are_the_last_resort_and_cordoned_ones_none() {
        let brokers = [
            TestBroker::active(1),
            TestBroker::fenced(2),
            TestBroker::active(3),
            TestBroker::active(4).cordoned(),
        ];
        let image = image_with_brokers(&brokers);
        let placement = Placement::of(&image);
        for list in placement.place(4, 2).expect("places") {
            assert!(
                !list.contains(&BrokerId(2)) && !list.contains(&BrokerId(4)),
                "{list:?}"
            );
        }
        for list in placement.place(4, 3).expect("places") {
            assert_eq!(list[2], BrokerId(2));
        }
        let error = placement.place(1, 4).expect_err("too few");
        let message = "only 3 broker(s) are registered, besides 1 cordoned one(s).";
        assert!(error.to_string().ends_with(message), "{error}");
        let none = image_with_brokers(&[TestBroker::fenced(1)]);
        assert_eq!(
            Placement::of(&none).place(1, 1),
            Err(PlacementError::NoneActive { wanted: 1 })
        );
    }
}
