//! Finds the point where the logs of two replicas diverge (KIP-101, KIP-279, KIP-320).

use strom_types::{LeaderEpoch, Offset};

use crate::log_view::{EpochEnd, EpochStart, LogUnreadable, LogView};

/// The end of epoch `e` in a log, from its leader-epoch cache:
///
/// * `e` = latest → `(e, log_end)`;
/// * `e` > latest, or an empty cache → `None`;
/// * `e` < first → `(e, start of the first entry)`;
/// * otherwise → (the largest epoch ≤ `e`, the start of the entry after it).
pub fn end_offset_for(cache: &[EpochStart], log_end: Offset, epoch: LeaderEpoch) -> Option<EpochEnd> {
    debug_assert!(
        cache.is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset <= b.start_offset),
        "an epoch cache rises in both columns: {cache:?}"
    );
    let latest = cache.last()?;
    if epoch > latest.epoch {
        return None;
    }
    if epoch == latest.epoch {
        return Some(EpochEnd {
            epoch,
            end_offset: log_end,
        });
    }
    let above = cache.partition_point(|entry| entry.epoch <= epoch);
    let next = cache.get(above)?;
    let floor = above.checked_sub(1).and_then(|i| cache.get(i));
    Some(EpochEnd {
        epoch: floor.map_or(epoch, |entry| entry.epoch),
        end_offset: next.start_offset,
    })
}

/// How a log compares with that of a follower or consumer that fetches from `fetch_offset` and whose last record has
/// the epoch `last_fetched_epoch`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PrefixCheck {
    /// This log contains all records of the fetching log.
    Shared,
    /// The logs diverge. The client must truncate its log by this epoch end and fetch again.
    Diverges(EpochEnd),
    /// This log has nothing to compare with. The answer is OFFSET_OUT_OF_RANGE.
    Unknown,
}

/// Check 6 of a fetch. The epoch is [`LeaderEpoch::NONE`] if the fetching log is empty or the client did not send one.
pub fn check_prefix(
    log: &dyn LogView,
    last_fetched_epoch: LeaderEpoch,
    fetch_offset: Offset,
) -> Result<PrefixCheck, LogUnreadable> {
    if last_fetched_epoch == LeaderEpoch::NONE {
        return Ok(if fetch_offset <= log.log_end() {
            PrefixCheck::Shared
        } else {
            PrefixCheck::Unknown
        });
    }
    Ok(match log.end_offset_for_epoch(last_fetched_epoch)? {
        None => PrefixCheck::Unknown,
        Some(end) if end.epoch < last_fetched_epoch || end.end_offset < fetch_offset => {
            PrefixCheck::Diverges(end)
        }
        Some(_) => PrefixCheck::Shared,
    })
}

/// Rule F2: the offset to which a follower truncates its log after a `diverging` reply, at most the log end. The
/// truncation also drops each epoch that starts at or above this offset. So every round lowers the last epoch or the
/// log end, and the rounds come to an end.
///
/// After an unclean election the offset may lie below the log start. Then the leader has none of the follower's
/// records. Truncating only to the log start would skip the records that the leader has before it.
pub fn truncation_point(log: &dyn LogView, diverging: EpochEnd) -> Result<Offset, LogUnreadable> {
    let local = log
        .end_offset_for_epoch(diverging.epoch)?
        .map_or(Offset::MAX, |end| end.end_offset);
    let to = local.min(diverging.end_offset).min(log.log_end());
    debug_assert!(to <= log.log_end(), "truncation never lengthens a log");
    Ok(to)
}
