//! The partitions that one broker leads, kept up to date without a scan of all partitions.

use std::collections::BTreeSet;

use strom_types::{BrokerId, TopicIdPartition};

use crate::image::{Delta, Image};

pub struct LedPartitions {
    broker: BrokerId,
    /// The metadata of the last update.
    image: Image,
    keys: BTreeSet<TopicIdPartition>,
}

impl LedPartitions {
    pub fn new(broker: BrokerId) -> Self {
        LedPartitions {
            broker,
            image: Image::empty(),
            keys: BTreeSet::new(),
        }
    }

    /// The image may be any other one, also an older one. Returns the number of changed partitions, on which the cost
    /// depends.
    pub fn update(&mut self, image: &Image) -> usize {
        let delta = Delta::between(&self.image, image);
        if !delta.topics.is_empty() || !delta.removed_topics.is_empty() {
            self.keys.retain(|key| image.partition(*key).is_some());
        }
        for key in &delta.partitions {
            match image.partition(*key).and_then(|state| state.leader) == Some(self.broker) {
                true => self.keys.insert(*key),
                false => self.keys.remove(key),
            };
        }
        self.image = image.clone();
        delta.partitions.len()
    }

    pub fn keys(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.keys.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{BrokerChange, Command};
    use crate::testing::World;

    const BROKER: BrokerId = BrokerId(1);

    #[test]
    fn any_order_of_images_gives_the_result_of_a_scan() {
        let mut world = World::with_active(&[1, 2, 3]);
        let mut images = vec![world.image.clone()];
        for name in ["a", "b"] {
            world.create(name, &[&[1, 2], &[2, 1], &[3, 2]], &[]);
            images.push(world.image.clone());
        }
        for id in [2, 1] {
            let fence = BrokerChange::fence(BrokerId(id), world.epoch(id));
            world.run(Command::ChangeBroker(fence)).unwrap();
            images.push(world.image.clone());
        }
        let mut led = LedPartitions::new(BROKER);
        let mut counts = BTreeSet::new();
        for image in images
            .iter()
            .flat_map(|from| images.iter().flat_map(move |to| [from, to]))
        {
            led.update(image);
            let scanned = image
                .partitions()
                .filter(|(_, state)| state.leader == Some(BROKER));
            assert_eq!(
                Vec::from_iter(led.keys()),
                Vec::from_iter(scanned.map(|(key, _)| key))
            );
            counts.insert(led.keys().count());
        }
        assert_eq!(counts, BTreeSet::from([0, 1, 2, 4]));
    }

    #[test]
    fn an_update_visits_only_changed_partitions() {
        let mut world = World::with_active(&[1, 2]);
        world.create("large", &[&[2][..]; 500], &[]);
        let mut led = LedPartitions::new(BROKER);
        assert_eq!(led.update(&world.image), 500);
        assert_eq!(led.update(&world.image), 0);
        world.create("small", &[&[1]], &[]);
        assert_eq!((led.update(&world.image), led.keys().count()), (1, 1));
    }
}
