//! Decides up to which offset a leader may delete local copies, from what other brokers find in their object store. A copy
//! of the store has its marker, so only later objects show that two brokers use different ones.

use strom_types::{BrokerId, Offset};

use crate::names::ManifestId;

/// A few searches may fail while brokers restart.
const FAILURES_MAX: u32 = 3;

/// The result of other brokers' search for a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ManifestSearch {
    Found,
    /// No other broker is registered, so none can have another store.
    NoOtherBroker,
    /// The store of this broker lacks it.
    Missing(BrokerId),
    /// None could search. This is why the last one could not.
    Failed(String),
}

/// What this broker and others have found during one leader epoch.
#[derive(Clone, Copy, Default, Debug)]
pub struct ConfirmedCopies {
    /// The local copies below this offset need no further confirmation by another broker.
    pub end: Offset,
    /// This broker has found the segments below this offset with their sizes, since their local copies expired.
    pub segments_end: Offset,
    /// This leader has not looked up the segments below this offset, because its disk lacked them when it was elected.
    /// Followers may still have their local copies.
    pub unchecked_end: Offset,
    /// This leader has read the segments of the local copies below this offset, and their checksums were right.
    pub verified_end: Offset,
    /// It is reading further ones.
    pub is_verifying: bool,
    /// It is reading segments below `unchecked_end`. On a busy partition, the other reads never end.
    pub is_verifying_unchecked: bool,
    found: Option<ManifestId>,
    is_disputed: bool,
    failures: u32,
}

impl ConfirmedCopies {
    /// `manifest` lists the records below `end`.
    pub fn record(&mut self, manifest: ManifestId, end: Offset, search: &ManifestSearch) {
        match search {
            ManifestSearch::Found | ManifestSearch::NoOtherBroker => {
                *self = ConfirmedCopies {
                    end,
                    found: (*search == ManifestSearch::Found).then_some(manifest),
                    is_disputed: false,
                    failures: 0,
                    ..*self
                };
            }
            ManifestSearch::Missing(_) => self.is_disputed = true,
            ManifestSearch::Failed(_) => self.failures = self.failures.saturating_add(1),
        }
    }

    /// No deletion follows the checks of the segments, so the next one needs new checks.
    pub fn forget_segments(&mut self) {
        (self.segments_end, self.verified_end) = (0, 0);
    }

    /// Local copies must stay from this offset on. Other brokers confirm nothing until manifests have witnesses.
    pub fn deletable_end(&self, has_witness: bool) -> Offset {
        match has_witness {
            true => self.segments_end.min(self.end),
            false => self.segments_end,
        }
    }

    /// Whether a replica that begins at `start` may have the last copy of records, and so must not take over the leader's
    /// log start. The records below `deleted_end` are no longer part of the log.
    pub fn may_have_last_copy(&self, start: Offset, deleted_end: Offset) -> bool {
        start.max(deleted_end) < self.unchecked_end
    }

    pub fn has_found(&self, manifest: ManifestId) -> bool {
        self.found == Some(manifest)
    }

    /// Whether another broker lacks a manifest that this one has.
    pub fn is_disputed(&self) -> bool {
        self.is_disputed
    }

    /// Whether an operator should know that local copies stay.
    pub fn is_stalled(&self) -> bool {
        self.is_disputed || self.failures >= FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use strom_types::LeaderEpoch;

    use super::ManifestSearch::{Failed, Found, Missing, NoOtherBroker};
    use super::*;

    #[test]
    fn local_copies_stay_until_another_broker_finds_them_or_none_is_registered() {
        let failed = || Failed("it is fenced".to_owned());
        let steps = [
            (Found, 10, false),
            (failed(), 10, false),
            (failed(), 10, false),
            (failed(), 10, true),
            (Found, 50, false),
            (Missing(BrokerId(2)), 50, true),
            (failed(), 50, true),
            (NoOtherBroker, 80, false),
        ];
        let mut copies = ConfirmedCopies::default();
        for (step, (search, end, is_stalled)) in (1..=u8::MAX).zip(steps) {
            let manifest = ManifestId {
                leader_epoch: LeaderEpoch(0),
                sequence: step.into(),
            };
            copies.record(manifest, Offset::from(step) * 10, &search);
            assert_eq!(
                (copies.end, copies.is_stalled()),
                (end, is_stalled),
                "step {step}"
            );
            assert_eq!(copies.has_found(manifest), search == Found, "step {step}");
        }
    }
}
