//! Chooses the log directory of new replicas: the one with the fewest replicas on its broker.

use std::collections::BTreeMap;

use strom_types::{BrokerId, DirectoryIndex};

use crate::image::{BrokerImage, Image, LogDirectory, PartitionState};

/// Chooses directories for the new replicas of one command.
#[derive(Default)]
pub(crate) struct DirectoryPlacement {
    /// Number of replicas in each directory, for brokers with several. Counted at the first use.
    replicas: Option<BTreeMap<(BrokerId, DirectoryIndex), usize>>,
}

impl DirectoryPlacement {
    /// Chooses a directory for each replica that is [`DirectoryIndex::UNPLACED`].
    pub(crate) fn place(&mut self, image: &Image, state: &mut PartitionState) {
        if !state.directories.contains(&DirectoryIndex::UNPLACED) {
            return;
        }
        for (id, directory) in state.replicas.iter().zip(&mut state.directories) {
            if *directory == DirectoryIndex::UNPLACED {
                let broker = image.broker(*id);
                *directory = broker.map_or(DirectoryIndex::FIRST, |broker| self.choose(image, broker));
            }
        }
        state.shorten_directories();
    }

    fn choose(&mut self, image: &Image, broker: &BrokerImage) -> DirectoryIndex {
        if !broker.has_several_directories() {
            return DirectoryIndex::FIRST;
        }
        let replicas = self.replicas.get_or_insert_with(|| count(image));
        let rank = |dir: &&LogDirectory| {
            let held = replicas.get(&(broker.id, dir.index)).copied().unwrap_or(0);
            (!dir.online, dir.cordoned, dir.full, held, dir.index)
        };
        let chosen = broker.directories.iter().min_by_key(rank);
        let index = chosen.map_or(DirectoryIndex::FIRST, |dir| dir.index);
        *replicas.entry((broker.id, index)).or_default() += 1;
        index
    }
}

fn count(image: &Image) -> BTreeMap<(BrokerId, DirectoryIndex), usize> {
    let several: Vec<BrokerId> = image
        .brokers()
        .filter(|broker| broker.has_several_directories())
        .map(|broker| broker.id)
        .collect();
    let mut replicas = BTreeMap::new();
    for (_, state) in image.partitions() {
        for id in state.replicas.iter().filter(|id| several.contains(id)) {
            *replicas.entry((*id, state.directory_of(*id))).or_default() += 1;
        }
    }
    replicas
}
