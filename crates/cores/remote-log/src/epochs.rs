//! Histories of leader epochs (KIP-101): epochs and their start offsets, ascending in both.

use std::ops::Range;

use strom_proto::v1::LeaderEpochStart;
use strom_types::{LeaderEpoch, Offset};

use crate::local_log::LocalLog;

pub type EpochEntry = (LeaderEpoch, Offset);

/// The epoch of the record at `offset`. [`LeaderEpoch::NONE`] before the first entry.
pub fn epoch_at(history: &[EpochEntry], offset: Offset) -> LeaderEpoch {
    let next = history.partition_point(|(_, start)| *start <= offset);
    let entry = next.checked_sub(1).and_then(|at| history.get(at));
    entry.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
}

/// Adds the epochs that are newer than all known ones.
pub(crate) fn extend(history: &mut Vec<EpochEntry>, newer: &[EpochEntry]) {
    for entry in newer {
        if history.last().is_none_or(|(latest, _)| entry.0 > *latest) {
            history.push(*entry);
        }
    }
}

/// The part of the history that has the epochs of these records, and of the one before them.
pub fn covering(history: &[EpochEntry], offsets: &Range<Offset>) -> Vec<EpochEntry> {
    let first = history.partition_point(|(_, start)| *start < offsets.start);
    let end = history.partition_point(|(_, start)| *start < offsets.end);
    let part = history.get(first.saturating_sub(1)..end);
    part.map(<[EpochEntry]>::to_vec).unwrap_or_default()
}

/// The largest epoch that is not above `epoch`, and where it ends. For an epoch older than all known ones, `epoch`
/// itself and the start of the first one. `None` if the epoch is newer than all known ones.
pub(crate) fn end_offset_for(
    history: &[EpochEntry],
    log_end: Offset,
    epoch: LeaderEpoch,
) -> Option<EpochEntry> {
    let next = history.partition_point(|(known, _)| *known <= epoch);
    let floor = next.checked_sub(1).and_then(|at| history.get(at));
    match history.get(next) {
        Some((_, end)) => Some((floor.map_or(epoch, |(known, _)| *known), *end)),
        None => floor
            .filter(|(latest, _)| *latest == epoch)
            .map(|_| (epoch, log_end)),
    }
}

/// The first offset at which the remote part has other records than the leader's log. That happens only after an unclean
/// leader election. `ranges` are the offsets of the remote records. The remote history says nothing about others.
pub(crate) fn first_difference(
    remote: &[EpochEntry],
    ranges: &[Range<Offset>],
    local: &LocalLog,
) -> Option<Offset> {
    let differs = |offset: &Offset| {
        let (theirs, ours) = (epoch_at(remote, *offset), epoch_at(&local.epochs, *offset));
        theirs != ours && theirs != LeaderEpoch::NONE && ours != LeaderEpoch::NONE
    };
    let shared = ranges
        .iter()
        .map(|range| range.start.max(local.start)..range.end.min(local.end));
    // Epochs only change at their starts.
    let starts = || remote.iter().chain(&local.epochs).map(|(_, start)| *start);
    let first_shared = shared
        .flat_map(|both| starts().chain([both.start]).filter(move |at| both.contains(at)))
        .filter(differs)
        .min();
    // Epochs never fall, so records before the log have no newer epoch than its first one.
    let oldest = epoch_at(&local.epochs, local.start);
    let too_new = remote
        .iter()
        .find(|(epoch, start)| *start < local.start && oldest != LeaderEpoch::NONE && *epoch > oldest);
    first_shared
        .into_iter()
        .chain(too_new.map(|(_, start)| *start))
        .min()
}

pub fn to_proto(history: &[EpochEntry]) -> Vec<LeaderEpochStart> {
    let entries = history.iter().map(|(epoch, start_offset)| LeaderEpochStart {
        epoch: epoch.get(),
        start_offset: *start_offset,
    });
    entries.collect()
}

/// `None` unless the entries ascend.
pub fn from_proto(entries: &[LeaderEpochStart]) -> Option<Vec<EpochEntry>> {
    let is_valid = entries.is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset < b.start_offset)
        && entries
            .first()
            .is_none_or(|first| first.epoch >= 0 && first.start_offset >= 0);
    let history = entries
        .iter()
        .map(|entry| (LeaderEpoch(entry.epoch), entry.start_offset));
    is_valid.then(|| history.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(entries: &[(i32, Offset)]) -> Vec<EpochEntry> {
        entries
            .iter()
            .map(|(epoch, start)| (LeaderEpoch(*epoch), *start))
            .collect()
    }

    #[test]
    fn ends_of_epochs() {
        let history = history(&[(2, 10), (4, 20), (7, 25)]);
        for (asked, want) in [
            (8, None),
            (7, Some((7, 99))),
            (6, Some((4, 25))),
            (4, Some((4, 25))),
            (3, Some((2, 20))),
            (1, Some((1, 10))),
        ] {
            let want = want.map(|(epoch, end)| (LeaderEpoch(epoch), end));
            assert_eq!(
                end_offset_for(&history, 99, LeaderEpoch(asked)),
                want,
                "epoch {asked}"
            );
        }
        assert_eq!(end_offset_for(&[], 99, LeaderEpoch(0)), None);
    }

    #[test]
    fn the_remote_part_differs_where_the_leader_epochs_do() {
        type Entries = &'static [(i32, Offset)];
        type Case = (&'static str, Entries, (Offset, Entries), Option<Offset>);
        // The remote part has the records from 0 to 80 and from 90 to 100.
        let table: &[Case] = &[
            ("equal", &[(1, 0), (2, 50)], (0, &[(1, 0), (2, 50)]), None),
            ("a newer epoch later", &[(1, 0)], (0, &[(1, 0), (3, 100)]), None),
            ("the log begins later", &[(1, 0), (2, 50)], (70, &[(2, 70)]), None),
            (
                "its history begins earlier",
                &[(1, 0), (2, 50)],
                (70, &[(1, 0), (2, 50)]),
                None,
            ),
            ("the log begins at the end", &[(1, 0)], (100, &[(2, 100)]), None),
            ("the log begins after a gap", &[(1, 0)], (110, &[(2, 110)]), None),
            ("the log knows no epochs", &[(1, 0)], (0, &[]), None),
            (
                "a new epoch between the remote records",
                &[(1, 0), (2, 90)],
                (0, &[(1, 0), (2, 85)]),
                None,
            ),
            (
                "other records after a gap",
                &[(1, 0)],
                (0, &[(1, 0), (2, 85)]),
                Some(90),
            ),
            ("other records", &[(1, 0)], (0, &[(1, 0), (3, 70)]), Some(70)),
            (
                "an epoch that the log lacks",
                &[(1, 0), (2, 60)],
                (0, &[(1, 0)]),
                Some(60),
            ),
            (
                "an epoch that begins later",
                &[(1, 0), (2, 60)],
                (0, &[(1, 0), (2, 70)]),
                Some(60),
            ),
            (
                "an epoch that begins earlier",
                &[(1, 0), (2, 70)],
                (0, &[(1, 0), (2, 60)]),
                Some(60),
            ),
            ("nothing in common", &[(2, 0)], (0, &[(1, 0)]), Some(0)),
            (
                "newer epochs before the log",
                &[(1, 0), (5, 40)],
                (70, &[(3, 70)]),
                Some(40),
            ),
        ];
        for (what, remote, (start, epochs), want) in table {
            let local = LocalLog {
                start: *start,
                end: 120,
                epochs: history(epochs),
                ..LocalLog::default()
            };
            let found = first_difference(&history(remote), &[0..80, 90..100], &local);
            assert_eq!(found, *want, "{what}");
        }
    }
}
