//! Decides which transaction markers stand in for those that a damaged range may have had.
//!
//! A transaction that began before the range is still open, or it is in the index of aborted transactions, or it was
//! committed. An early commit marker does no harm: the producer's later records end with the original one.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_records::{Batch, ControlMarker, MarkerKind};
use strom_types::{Offset, ProducerId};

use crate::producers::{AbortedTransaction, ProducerState};

pub(super) type StandInMarkers = BTreeMap<Offset, (ProducerState, MarkerKind)>;
/// The first intact marker of some producers after a range.
pub(super) type NextMarkers = BTreeMap<ProducerId, (Offset, MarkerKind)>;

/// Returns whether the batch is the first marker of one of the `open` producers.
pub(super) fn record_marker(next: &mut NextMarkers, open: &[ProducerState], batch: &Batch) -> bool {
    let Ok(marker) = ControlMarker::of(batch) else {
        return false;
    };
    let id = batch.header.producer_id;
    let is_first = !next.contains_key(&id) && open.iter().any(|producer| producer.producer_id == id);
    if is_first {
        next.insert(id, (batch.header.base_offset, marker.kind));
    }
    is_first
}

/// `open` are the producers with a transaction at the start of `lost`, and `undecided` those with one at the log's end.
/// `None` if the range has too few offsets for the markers.
pub(super) fn place_markers(
    lost: &Range<Offset>,
    open: &[ProducerState],
    aborted: &[AbortedTransaction],
    undecided: &[ProducerState],
    next: &NextMarkers,
) -> Option<StandInMarkers> {
    let (mut markers, mut commits) = (StandInMarkers::new(), Vec::new());
    for producer in open {
        let id = producer.producer_id;
        let own = aborted
            .iter()
            .filter(|txn| txn.producer_id == id && txn.last_offset >= lost.start);
        let own = own.map(|txn| (txn.first_offset, txn.last_offset));
        // An open transaction may yet be aborted.
        let pending = undecided
            .iter()
            .filter(|state| state.producer_id == id)
            .map(|state| (state.txn_start_offset, Offset::MAX));
        let (first, last) = own.chain(pending).min().unwrap_or((Offset::MAX, Offset::MAX));
        if first < lost.start {
            if last < lost.end {
                markers.insert(last, (*producer, MarkerKind::Abort));
            }
        } else if !matches!(next.get(&id), Some((offset, MarkerKind::Commit)) if *offset < first) {
            // The marker must not fall into the producer's next aborted transaction.
            commits.push((first.min(lost.end), *producer));
        }
    }
    commits.sort_by_key(|(end, _)| *end);
    for (end, producer) in commits {
        let free = (lost.start..end).find(|offset| !markers.contains_key(offset))?;
        markers.insert(free, (producer, MarkerKind::Commit));
    }
    Some(markers)
}
