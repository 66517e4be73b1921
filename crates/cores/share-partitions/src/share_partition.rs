//! The life of a share partition: loading, deadlines, and changes of the log and the settings.

use strom_types::{ErrorCode, Mono, Offset};

use crate::config::Config;
use crate::effect::Effect;
use crate::fetch_slot::FetchSlot;
use crate::key_order::KeyOrder;
use crate::record::{Phase, Record, RecordState};
use crate::request::{LogOffsets, SessionEnd, SessionId};
use crate::state::{DeliveryState, InvalidState, PartitionState};
use crate::window::{RecordRange, Window};
use crate::writes::Writes;

/// The records of a topic partition that a share group has in flight.
pub struct SharePartition {
    pub(crate) config: Config,
    pub(crate) window: Window,
    pub(crate) writes: Writes,
    pub(crate) fetches: FetchSlot,
    pub(crate) state_epoch: i32,
    pub(crate) version: i64,
    /// Nothing is delivered until a write with this version or a later one has succeeded.
    pub(crate) awaited_version: Option<i64>,
    /// Leadership is lost, or the coordinator refuses writes of this copy.
    pub(crate) is_closed: bool,
    pub(crate) lock_timeouts: u64,
    pub(crate) delivery_limit_reached: u64,
    /// Members hold records that they got before the order of keys was switched on.
    pub(crate) has_old_locks: bool,
}

/// For DescribeShareGroupOffsets and metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// The first offset that is not finished (SPSO).
    pub start_offset: Offset,
    /// The first offset that was never fetched (SPEO + 1).
    pub end_offset: Offset,
    /// Finished offsets from `start_offset` on. Lag = high watermark - `start_offset` - `finished`.
    pub finished: u64,
    /// Records that members hold now.
    pub acquired: u64,
    /// Records whose lock has expired since the partition was loaded.
    pub lock_timeouts: u64,
    /// Records that were given up at the delivery limit since the partition was loaded.
    pub delivery_limit_reached: u64,
    /// Deliveries after a later record with the same key, since the order of keys was switched on or loaded.
    pub reordered: u64,
}

impl SharePartition {
    /// Takes over the state that the coordinator returned to this leader. `log` is used to determine a missing start
    /// offset, and to drop what the log does not contain.
    pub fn load(
        now: Mono,
        config: Config,
        state: &PartitionState,
        log: LogOffsets,
        effects: &mut Vec<Effect>,
    ) -> Result<SharePartition, InvalidState> {
        state.check()?;
        // After an unclean leader election, the log may end below the stored offsets.
        let start = state.start_offset.unwrap_or(log.start).min(log.end);
        let mut window = Window::new(start);
        for batch in &state.batches {
            // Records that no batch contains were never acknowledged.
            window.extend(batch.first_offset.min(log.end) - 1, Record::NEW);
            let record = Record::loaded(
                batch.delivery_state,
                batch.delivery_count,
                config.delivery_count_limit,
            );
            window.extend(batch.last_offset.min(log.end - 1), record);
        }
        window.keys = config.key_order.then(|| KeyOrder::new(start));
        let mut partition = SharePartition {
            config,
            window,
            writes: Writes::default(),
            fetches: FetchSlot::default(),
            state_epoch: state.state_epoch,
            version: state.version,
            // If only this leader has determined the start offset, the next one might determine another.
            awaited_version: state.start_offset.is_none().then_some(state.version + 1),
            is_closed: false,
            lock_timeouts: 0,
            delivery_limit_reached: 0,
            has_old_locks: false,
        };
        if state.start_offset != Some(start) || state.dead_letters_from(log.end) > 0 {
            partition.writes.changed();
        }
        partition.copy_dead_letters(&[(start, log.end)], effects);
        partition.log_start_moved(now, log.start, effects);
        Ok(partition)
    }

    /// Call it before the first fetch of a session. The group may have been empty, and its offsets may have been reset
    /// or deleted. Deliveries pause for one write, which the coordinator refuses in that case.
    pub fn begin_session(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        // A pause is never extended, so that a stream of new sessions cannot stop the deliveries.
        if self.awaited_version.is_none() {
            self.awaited_version = Some(self.version + 1);
            self.writes.changed();
            self.writes.end_retry_delay();
        }
        self.finish(now, effects);
    }

    /// Releases all records that a session holds. Call it when the session ends. There is no reply.
    pub fn end_session(&mut self, now: Mono, session: SessionId, end: SessionEnd, effects: &mut Vec<Effect>) {
        let pieces: Vec<_> = self.window.all().collect();
        for piece in pieces {
            match piece.record.state {
                RecordState::Acquired(lock) if lock.session == session => self.abandon(piece, end),
                // If the write fails, nobody holds the record any more.
                RecordState::Acknowledging(mut lock, outcome) if lock.session == session => {
                    lock.until = Mono::default();
                    let state = RecordState::Acknowledging(lock, outcome);
                    self.window.set(
                        piece,
                        Record {
                            state,
                            ..piece.record
                        },
                    );
                }
                _ => {}
            }
        }
        self.finish(now, effects);
    }

    /// The copies of these records are in the dead-letter topic, or the group has none any more.
    pub fn dead_letters_done(&mut self, now: Mono, first: Offset, last: Offset, effects: &mut Vec<Effect>) {
        let archived = self.window.update(first, last, |record| {
            matches!(record.state, RecordState::Archiving(_)).then_some(Record::FINISHED)
        });
        if archived > 0 {
            self.writes.changed();
        }
        self.finish(now, effects);
    }

    /// Records below `log_start` were deleted. Those that the group has given up still get their dead letters.
    /// So do those that members hold and give up later. Call it before each fetch, because members may release them.
    pub fn log_start_moved(&mut self, now: Mono, log_start: Offset, effects: &mut Vec<Effect>) {
        let may_need_letter = |piece: &RecordRange| {
            let is_held = piece.record.phase() == Phase::Held;
            piece.record.stored().0 == DeliveryState::Archiving || is_held && self.config.dead_letters_enabled
        };
        let waiting = self.window.pieces(0, log_start - 1).find(may_need_letter);
        let start = waiting.map_or(log_start, |piece| piece.first);
        if start > self.window.start() {
            self.window.drop_below(start);
            self.writes.changed();
            self.fetches.add_news();
        }
        self.skip(start, log_start - 1);
        self.finish(now, effects);
    }

    /// Applies changed settings. Records keep the locks and delays that they have.
    pub fn reconfigure(&mut self, now: Mono, config: Config, effects: &mut Vec<Effect>) {
        if config.key_order != self.config.key_order {
            let start = self.window.start();
            self.window.keys = config.key_order.then(|| KeyOrder::new(start));
            self.has_old_locks = config.key_order;
        }
        self.config = config;
        self.fetches.add_news();
        self.finish(now, effects);
    }

    /// Releases records whose locks have expired, ends delays, and repeats failed writes. Call it at
    /// [`next_deadline`](Self::next_deadline).
    pub fn tick(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        self.expire(now);
        self.finish(now, effects);
    }

    /// When [`tick`](Self::tick) has something to do.
    pub fn next_deadline(&self) -> Option<Mono> {
        if self.is_closed {
            return None;
        }
        let deadlines = [self.window.next_deadline(), self.writes.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Ends the use of this copy. Waiting requests get NOT_LEADER_OR_FOLLOWER.
    pub fn close(&mut self, effects: &mut Vec<Effect>) {
        self.is_closed = true;
        for request in self.writes.take_requests() {
            effects.push(Effect::Reply(request, ErrorCode::NotLeaderOrFollower));
        }
    }

    /// Whether this copy can be dropped and loaded again without a difference: no member holds or fetches records, and
    /// everything is stored.
    pub fn is_idle(&self) -> bool {
        let holds_nothing = self.window.counts().acquired == 0 && self.fetches.under_way().is_none();
        self.is_closed || holds_nothing && self.writes.is_idle() && self.window.next_deadline().is_none()
    }

    pub fn progress(&self) -> Progress {
        let counts = self.window.counts();
        Progress {
            start_offset: self.window.start(),
            end_offset: self.window.end(),
            finished: counts.finished,
            acquired: counts.acquired,
            lock_timeouts: self.lock_timeouts,
            delivery_limit_reached: self.delivery_limit_reached,
            reordered: self.window.keys.as_ref().map_or(0, |keys| keys.reordered),
        }
    }

    /// Every call ends with this.
    pub(crate) fn finish(&mut self, now: Mono, effects: &mut Vec<Effect>) {
        if self.is_closed {
            return;
        }
        self.window.advance();
        if self.writes.announce(now) {
            effects.push(Effect::WriteNeeded);
        }
        let has_room = self.next_offset().is_some();
        if self.fetches.take_wake(has_room) {
            effects.push(Effect::Wake);
        }
    }

    /// How many further records members may hold.
    pub(crate) fn free_locks(&self) -> u32 {
        let held = u32::try_from(self.window.counts().acquired).unwrap_or(u32::MAX);
        self.config.record_locks_max.saturating_sub(held)
    }
}
