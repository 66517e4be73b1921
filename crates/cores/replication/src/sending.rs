//! Tracks which records a leader has sent to a follower, and decides what to send next.

use strom_types::{ErrorCode, LeaderEpoch, Offset};

use crate::effect::FetchAnswer;
use crate::replica::Replica;
use crate::role::RoleKind;

/// The offsets that a leader sends besides records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermarks {
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The first offset that a mirror's reverse copy needs unchanged. `None` if the partition has no reverse copy.
    pub kept_from: Option<Offset>,
}

/// Where a read for a follower starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SendPosition {
    /// The leader epoch in which the follower's position was checked.
    pub epoch: LeaderEpoch,
    pub next: Offset,
    /// The number of restarts. The result of a read from before a restart is discarded.
    generation: u64,
}

/// The result of a read for a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FollowerRead<R> {
    /// Complete batches. The first one contains the requested offset.
    Records {
        records: R,
        next: Offset,
        watermarks: Watermarks,
    },
    /// There are no new records.
    Nothing(Watermarks),
    /// This replica no longer leads in that epoch.
    NotLeader,
    Refused {
        error: ErrorCode,
        log_start: Offset,
    },
}

/// What to send to a follower after a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendAction<R> {
    /// Send these records. There may be more.
    Records(R, Watermarks),
    Watermarks(Watermarks),
    /// Send this error. The follower will fetch again.
    Refusal(FetchAnswer),
    /// Stop serving the follower, because the leadership has ended.
    Ended,
    /// Send nothing, because the follower is up to date or sending has restarted since.
    Nothing,
}

/// How far the records of a partition have been sent to one follower.
#[derive(Clone, Copy, Debug, Default)]
pub struct SendProgress {
    /// `None` if nothing is sent until the follower fetches again.
    epoch: Option<LeaderEpoch>,
    next: Offset,
    /// The last watermarks that were sent.
    watermarks: Option<Watermarks>,
    generation: u64,
}

impl SendProgress {
    /// Starts sending at an accepted position, unless this follower is already being served in this epoch and does not
    /// ask for a `restart`. Returns whether it has started.
    pub fn serve(&mut self, epoch: LeaderEpoch, from: Offset, restart: bool) -> bool {
        let starts = restart || self.epoch != Some(epoch);
        if starts {
            *self = SendProgress {
                epoch: Some(epoch),
                next: from,
                watermarks: None,
                generation: self.generation + 1,
            };
        }
        starts
    }

    /// Sends nothing more until the follower fetches again.
    pub fn park(&mut self) {
        self.epoch = None;
        self.generation += 1;
    }

    /// Where to read next. `None` if the follower is not being served.
    pub fn position(&self) -> Option<SendPosition> {
        Some(SendPosition {
            epoch: self.epoch?,
            next: self.next,
            generation: self.generation,
        })
    }

    /// Handles the result of the read at a position. Everything returned counts as sent.
    pub fn advance<R>(&mut self, at: SendPosition, found: FollowerRead<R>) -> SendAction<R> {
        if self.position() != Some(at) {
            return SendAction::Nothing;
        }
        match found {
            FollowerRead::Records {
                records,
                next,
                watermarks,
            } => {
                (self.next, self.watermarks) = (next, Some(watermarks));
                SendAction::Records(records, watermarks)
            }
            FollowerRead::Nothing(watermarks) if self.watermarks == Some(watermarks) => SendAction::Nothing,
            FollowerRead::Nothing(watermarks) => {
                self.watermarks = Some(watermarks);
                SendAction::Watermarks(watermarks)
            }
            FollowerRead::NotLeader => {
                self.park();
                SendAction::Ended
            }
            FollowerRead::Refused { error, log_start } => {
                self.park();
                SendAction::Refusal(FetchAnswer::Refuse {
                    fetch_offset: at.next,
                    error,
                    log_start,
                })
            }
        }
    }
}

impl Replica {
    /// The log end, which is the limit for records sent to followers, and the watermarks. `None` if this replica no
    /// longer leads in `epoch`.
    pub fn bounds_for_followers(&self, epoch: LeaderEpoch) -> Option<(Offset, Watermarks)> {
        let leads = self.role() == RoleKind::Leader && self.leader().1 == epoch;
        leads.then(|| (self.log_position().end, self.watermarks()))
    }

    pub fn watermarks(&self) -> Watermarks {
        Watermarks {
            high_watermark: self.high_watermark(),
            log_start: self.log_position().start,
            kept_from: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(1);

    fn records(next: Offset) -> FollowerRead<()> {
        FollowerRead::Records {
            records: (),
            next,
            watermarks: Watermarks::default(),
        }
    }

    fn serving(from: Offset) -> (SendProgress, SendPosition) {
        let mut progress = SendProgress::default();
        assert!(progress.serve(EPOCH, from, true));
        let at = progress.position().unwrap();
        (progress, at)
    }

    #[test]
    fn reads_from_before_a_restart_are_discarded() {
        let (mut progress, before) = serving(5);
        assert!(progress.serve(EPOCH, 5, true));
        assert_eq!(progress.advance(before, records(8)), SendAction::Nothing);
        assert_eq!(
            progress.advance(before, FollowerRead::<()>::NotLeader),
            SendAction::Nothing
        );
        let now = progress.position().unwrap();
        assert!(matches!(
            progress.advance(now, records(8)),
            SendAction::Records(..)
        ));
        assert_eq!(
            progress.advance(now, records(8)),
            SendAction::Nothing,
            "already sent"
        );
        assert!(
            !progress.serve(EPOCH, 6, false),
            "an acknowledgement restarts nothing"
        );
        assert_eq!(progress.position().unwrap().next, 8);
        assert!(progress.serve(LeaderEpoch(2), 6, false));
        assert_eq!(progress.position().unwrap().next, 6);
    }

    #[test]
    fn watermarks_are_sent_only_when_they_change() {
        let (mut progress, at) = serving(5);
        let moved = Watermarks {
            high_watermark: 3,
            ..Watermarks::default()
        };
        for (watermarks, is_sent) in [
            (Watermarks::default(), true),
            (Watermarks::default(), false),
            (moved, true),
        ] {
            let sent = progress.advance(at, FollowerRead::<()>::Nothing(watermarks));
            assert_eq!(sent == SendAction::Watermarks(watermarks), is_sent);
        }
    }

    #[test]
    fn a_refused_follower_gets_nothing_until_it_fetches_again() {
        let (mut progress, at) = serving(5);
        let refused = FollowerRead::<()>::Refused {
            error: ErrorCode::OffsetOutOfRange,
            log_start: 7,
        };
        let answer = FetchAnswer::Refuse {
            fetch_offset: 5,
            error: ErrorCode::OffsetOutOfRange,
            log_start: 7,
        };
        assert_eq!(progress.advance(at, refused), SendAction::Refusal(answer));
        assert_eq!(progress.position(), None);
        assert!(progress.serve(EPOCH, 7, false));
    }
}
