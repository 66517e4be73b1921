//! Divides the logs of a writer's round: which ones fit into an entry of the write-ahead log, and which ones do not.

use std::sync::Arc;

use super::sync_policy::FEW_FILES;
use crate::log::{IoGuard, Log, WalCandidate};
use crate::wal::WalPart;

/// Larger rounds of a few logs are synced in the segments directly, which is cheaper than writing them twice.
const WAL_ROUND_BYTES_MAX: usize = 512 * 1024;
/// A round of many logs may have this much for each. A sync of its segment would write two blocks, too.
const WAL_BYTES_PER_LOG: usize = 8 * 1024;
/// A quarter of a file of the write-ahead log.
const WAL_ENTRY_BYTES_MAX: usize = 4 << 20;

pub(super) struct WalRound<'a> {
    /// The log of each part, and its `io` lock.
    pub(super) turns: Vec<(&'a Arc<Log>, IoGuard<'a>)>,
    pub(super) parts: Vec<WalPart<Log>>,
    pub(super) for_segments: Vec<Arc<Log>>,
    /// Whether one of `for_segments` has new bytes.
    pub(super) sync_follows: bool,
}

impl<'a> WalRound<'a> {
    /// With `stalled`, logs without new bytes may still have some to write.
    pub(super) fn of(logs: &'a [Arc<Log>], stalled: bool) -> Self {
        let mut room = (logs.len() * WAL_BYTES_PER_LOG).clamp(WAL_ROUND_BYTES_MAX, WAL_ENTRY_BYTES_MAX);
        let mut round = WalRound {
            turns: Vec::new(),
            parts: Vec::new(),
            for_segments: Vec::new(),
            sync_follows: false,
        };
        for log in logs {
            let turn = log.lock_io();
            match log.wal_candidate(&turn, room.min(WAL_ROUND_BYTES_MAX)) {
                WalCandidate::Nothing if stalled => round.for_segments.push(log.clone()),
                WalCandidate::Nothing => {}
                WalCandidate::ForSegments => {
                    round.sync_follows = true;
                    round.for_segments.push(log.clone());
                }
                WalCandidate::Part(part) => {
                    room = room.saturating_sub(usize::try_from(part.location.len).unwrap_or(room));
                    round.turns.push((log, turn));
                    round.parts.push(part);
                }
            }
        }
        round
    }

    /// Whether an entry is worth its write although segments are synced, too.
    pub(super) fn has_many_small_beside_large(&self) -> bool {
        self.sync_follows && self.parts.len() > FEW_FILES.max(self.for_segments.len())
    }

    /// Releases the locks. Returns the logs that fit into an entry, and the others.
    pub(super) fn into_logs(self) -> (Vec<Arc<Log>>, Vec<Arc<Log>>) {
        let small = self.turns.into_iter().map(|(log, _)| log.clone());
        (small.collect(), self.for_segments)
    }
}
