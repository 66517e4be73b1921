//! Decides which transaction markers stand in for those that a damaged range may have had.
//!
//! All transactions that began before the range have ended. So each is in the index of aborted transactions, or it was
//! committed. An early commit marker does no harm: the producer's later records end with the original one.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_records::MarkerKind;
use strom_types::{Offset, ProducerId};

use crate::producers::{AbortedTransaction, ProducerState};

pub(super) type StandInMarkers = BTreeMap<Offset, (ProducerState, MarkerKind)>;

/// `open` are the producers with a transaction at the start of `lost`. `next` has the first intact marker of some
/// producers after it. `None` if the range has too few offsets for the markers.
pub(super) fn place_markers(
    lost: &Range<Offset>,
    open: &[ProducerState],
    aborted: &[AbortedTransaction],
    next: &BTreeMap<ProducerId, MarkerKind>,
) -> Option<StandInMarkers> {
    let (mut markers, mut commits) = (StandInMarkers::new(), Vec::new());
    for producer in open {
        let id = producer.producer_id;
        let own = aborted
            .iter()
            .filter(|txn| txn.producer_id == id && txn.last_offset >= lost.start);
        match own.min_by_key(|txn| txn.first_offset) {
            Some(txn) if txn.first_offset < lost.start => {
                if txn.last_offset < lost.end {
                    markers.insert(txn.last_offset, (*producer, MarkerKind::Abort));
                }
            }
            _ if next.get(&id) == Some(&MarkerKind::Commit) => {}
            // The marker must not fall into the producer's next aborted transaction.
            later => commits.push((
                later.map_or(lost.end, |txn| txn.first_offset.min(lost.end)),
                *producer,
            )),
        }
    }
    commits.sort_by_key(|(end, _)| *end);
    for (end, producer) in commits {
        let free = (lost.start..end).find(|offset| !markers.contains_key(offset))?;
        markers.insert(free, (producer, MarkerKind::Commit));
    }
    Some(markers)
}
