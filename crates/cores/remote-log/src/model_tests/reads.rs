//! How a leader reads the newest manifest from a store whose listings lie and whose manifests get damaged.

use std::collections::BTreeSet;

use strom_datadriven::Random;

use super::PARTITION;
use crate::model_store::{Content, Store, uploaded};
use crate::{Event, Manifest, ManifestId, ManifestRemains, ObjectId, Upload};

#[derive(Default)]
pub(super) struct Reads {
    /// The store keeps their content for the checks.
    pub(super) damaged: BTreeSet<ManifestId>,
    pub(super) lies: u64,
    pub(super) unreadable: u64,
}

impl Reads {
    /// The listing lacks this percentage of the objects. `witness` is read by its name.
    pub(super) fn read(
        &mut self,
        store: &Store,
        witness: Option<ManifestId>,
        hidden_percent: u64,
        rng: &mut Random,
    ) -> Event {
        let listed: Vec<_> = store
            .objects
            .iter()
            .filter(|_| !rng.chance(hidden_percent))
            .collect();
        self.lies += u64::from(listed.len() < store.objects.len());
        let manifests = listed.iter().rev().filter_map(|(id, _)| match id {
            ObjectId::Manifest(id) => Some(*id),
            ObjectId::Segment(_) => None,
        });
        let Some(newest) = manifests.clone().next().max(witness) else {
            return Event::ManifestRead(None);
        };
        let wanted = witness.unwrap_or(newest);
        if let Some(manifest) = self.get(store, newest).or(self.get(store, wanted)) {
            return Event::ManifestRead(Some(manifest));
        }
        self.unreadable += 1;
        let previous = manifests
            .filter(|id| *id < wanted)
            .find_map(|id| self.get(store, id));
        let named = previous.as_ref().map(Manifest::segment_ids).unwrap_or_default();
        let segments = listed
            .iter()
            .filter_map(|(id, (content, _))| match (id, content) {
                (ObjectId::Segment(id), Content::Records(records)) if !named.contains(id) => {
                    let end_offset = id.base_offset + i64::try_from(records.len()).unwrap();
                    Some(uploaded(Upload { id: *id, end_offset }, records))
                }
                _ => None,
            });
        let ids = listed.iter().filter_map(|(id, _)| match id {
            ObjectId::Segment(id) => Some(*id),
            ObjectId::Manifest(_) => None,
        });
        Event::ManifestUnreadable(Box::new(ManifestRemains {
            partition: PARTITION,
            unreadable: wanted,
            previous,
            listed: ids.collect(),
            unnamed: segments.collect(),
        }))
    }

    fn get(&self, store: &Store, id: ManifestId) -> Option<Manifest> {
        match store.objects.get(&id.into()) {
            Some((Content::Manifest(manifest), _)) if !self.damaged.contains(&id) => Some(manifest.clone()),
            _ => None,
        }
    }
}
