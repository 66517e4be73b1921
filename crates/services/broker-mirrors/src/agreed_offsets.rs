//! Remembers the committed offsets that both clusters had, to decide which cluster has the newer ones.

use std::collections::HashMap;

use strom_kafka_client::TopicPartition;
use strom_kafka_client::offsets::Offsets;
use strom_locks::Mutex;
use strom_types::Offset;

/// The offsets that were last the same in both clusters, by group. They show which cluster has changed an offset.
#[derive(Default)]
pub(crate) struct AgreedOffsets(Mutex<HashMap<String, Agreement>>);

#[derive(Default)]
struct Agreement {
    offsets: Offsets,
    /// The offsets before those. An answer of the source may be older than the last commit.
    earlier: Offsets,
    /// Whether the source is known to have offsets for the same partitions.
    is_compared: bool,
}

impl AgreedOffsets {
    /// Whether the group has read on to the offset `source` after it went back to the source.
    pub(crate) fn is_newer(
        &self,
        group: &str,
        key: &TopicPartition,
        source: Offset,
        here: Option<Offset>,
    ) -> bool {
        let is_own = self.0.lock().get(group).is_some_and(|agreed| {
            [&agreed.offsets, &agreed.earlier]
                .iter()
                .any(|offsets| offsets.get(key) == Some(&source))
        });
        !is_own && here.is_none_or(|here| source > here)
    }

    /// The offsets that have changed here. `None` if the group has to be compared first.
    pub(crate) fn changed(&self, group: &str, here: &Offsets) -> Option<Offsets> {
        let groups = self.0.lock();
        let agreed = groups.get(group).filter(|agreed| agreed.is_compared)?;
        let changed = here
            .iter()
            .filter(|(key, offset)| agreed.offsets.get(key) != Some(offset));
        Some(changed.map(|(key, offset)| (key.clone(), *offset)).collect())
    }

    /// Without an earlier agreement, the larger offset counts as the newer one.
    pub(crate) fn compare(&self, group: &str, here: &Offsets, source: &Offsets) {
        let mut groups = self.0.lock();
        let agreed = groups.entry(group.to_owned()).or_default();
        agreed.is_compared = true;
        let known = std::mem::take(&mut agreed.offsets);
        let offsets = here.iter().filter_map(|(key, here)| {
            let smaller = source.get(key)?.min(here);
            Some((key.clone(), *known.get(key).unwrap_or(smaller)))
        });
        agreed.offsets = offsets.collect();
    }

    pub(crate) fn agree(&self, group: &str, offsets: Offsets) {
        let mut groups = self.0.lock();
        let agreed = groups.entry(group.to_owned()).or_default();
        for (key, offset) in offsets {
            let earlier = agreed.offsets.insert(key.clone(), offset);
            agreed.earlier.extend(earlier.map(|earlier| (key, earlier)));
        }
    }

    /// Every group has to be compared again before its changes are known.
    pub(crate) fn compare_again(&self) {
        for agreed in self.0.lock().values_mut() {
            agreed.is_compared = false;
        }
    }

    pub(crate) fn retain(&self, keeps: impl Fn(&str) -> bool) {
        self.0.lock().retain(|group, _| keeps(group));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(offsets: &[Offset]) -> Offsets {
        let keys = (0..).map(|partition| TopicPartition::new("orders", partition));
        keys.zip(offsets.iter().copied()).collect()
    }

    #[test]
    fn the_cluster_that_has_changed_an_offset_wins() {
        let (agreed, key) = (AgreedOffsets::default(), TopicPartition::new("orders", 1));
        assert!(agreed.is_newer("g", &key, 30, Some(20)) && !agreed.is_newer("g", &key, 10, Some(20)));
        let here = offsets(&[10, 20]);
        agreed.compare("g", &here, &offsets(&[5, 30]));
        assert_eq!(agreed.changed("g", &here), Some(offsets(&[10])));
        assert!(agreed.is_newer("g", &key, 30, Some(20)));

        agreed.agree("g", offsets(&[10, 30]));
        let reset = offsets(&[0, 0]);
        assert_eq!(agreed.changed("g", &reset), Some(reset));
        assert!(!agreed.is_newer("g", &key, 30, Some(0)), "a reset here stays");
        agreed.agree("g", offsets(&[0, 0]));
        assert!(
            !agreed.is_newer("g", &key, 30, Some(0)),
            "also if the source's answer is old"
        );
        assert!(
            !agreed.is_newer("g", &key, 100, Some(200)),
            "a group is never set back"
        );

        // Only offsets that have expired at the source are committed again.
        agreed.compare("g", &offsets(&[0, 0]), &offsets(&[7]));
        assert_eq!(
            agreed.changed("g", &offsets(&[0, 0])),
            Some(Offsets::from([(key, 0)]))
        );
    }
}
