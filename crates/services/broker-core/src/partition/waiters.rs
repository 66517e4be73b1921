//! Purgatory: requests that wait on a partition. Produce requests wait for their acknowledgement (Kafka's
//! DelayedProduce), fetches for data (DelayedFetch), and DeleteRecords requests for the followers
//! (DelayedDeleteRecords).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use strom_log::AppendInfo;
use strom_replication::{AckWait, Acks, AcksState};
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, Mono, OUTCOME_UNKNOWN, Offset};
use tokio::sync::oneshot;

/// The outcome of an append.
pub type AckResult = Result<AppendInfo, ErrorCode>;

/// The times at which an append made progress.
#[derive(Clone, Copy, Debug)]
pub struct AckTimes {
    pub appended: Mono,
    /// When this replica had stored the records as durably as the topic requires.
    pub synced: Mono,
    pub acknowledged: Mono,
    /// The follower that the acknowledgement waited for last.
    pub last_follower: Option<BrokerId>,
}

/// Receives the outcome of an append, exactly once. It is called under the partition's lock, so it must not block.
pub trait AckSink: Send + Sync {
    fn acknowledge(&self, index: usize, outcome: AckResult);

    /// The same with the times, for sinks that report them.
    fn acknowledge_timed(&self, index: usize, outcome: AckResult, _times: &AckTimes) {
        self.acknowledge(index, outcome);
    }

    /// When the client gets REQUEST_TIMED_OUT, if it waits for an answer.
    fn deadline(&self) -> Option<Mono> {
        None
    }

    /// W3C trace context of the request, if it is recorded.
    fn traceparent(&self) -> Option<String> {
        None
    }
}

/// The sink for the outcome of one append, and the index that identifies the append there.
#[derive(Clone)]
pub struct Ack {
    pub sink: Arc<dyn AckSink>,
    pub index: usize,
}

impl Ack {
    /// For an append whose outcome shows later in the log.
    pub fn ignored() -> Self {
        struct UnawaitedAck;
        impl AckSink for UnawaitedAck {
            fn acknowledge(&self, _: usize, _: AckResult) {}
        }
        Ack {
            sink: Arc::new(UnawaitedAck),
            index: 0,
        }
    }

    pub(crate) fn complete(self, outcome: AckResult) {
        self.sink.acknowledge(self.index, outcome);
    }
}

struct AckWaiter {
    wait: AckWait,
    info: AppendInfo,
    ack: Ack,
    traceparent: Option<String>,
    appended: Mono,
    synced: Option<Mono>,
}

/// Appends that are not acknowledged yet, in offset order.
#[derive(Default)]
pub(super) struct AckWaiters {
    all: VecDeque<AckWaiter>,
    leader: VecDeque<AckWaiter>,
    /// Number of entries of `all` that belong to a recorded trace.
    traced: usize,
    /// Number of entries at the front of `all` that are durable in this replica's log.
    synced: usize,
}

impl AckWaiters {
    pub(super) fn push(&mut self, wait: AckWait, info: AppendInfo, ack: Ack, now: Mono) {
        let mut waiter = AckWaiter {
            wait,
            info,
            ack,
            traceparent: None,
            appended: now,
            synced: None,
        };
        if wait.acks == Acks::All {
            waiter.traceparent = waiter.ack.sink.traceparent();
            self.traced += usize::from(waiter.traceparent.is_some());
            self.all.push_back(waiter);
        } else {
            self.leader.push_back(waiter);
        }
    }

    /// Trace context of the first request that waits for followers and whose records end in `offsets`.
    pub(super) fn traceparent_in(&self, offsets: Range<Offset>) -> Option<String> {
        if self.traced == 0 {
            return None;
        }
        let mut waiters = self.all.iter();
        waiters
            .find(|waiter| waiter.traceparent.is_some() && offsets.contains(&waiter.wait.last_offset))?
            .traceparent
            .clone()
    }

    /// Completes all waiters with a known outcome, in order. A retried batch may wait for an earlier offset than the
    /// batches ahead of it, and is completed together with them. `by` is the follower whose progress triggered this
    /// call.
    pub(super) fn complete_decided(
        &mut self,
        now: Mono,
        by: Option<BrokerId>,
        state: impl Fn(&AckWait) -> AcksState,
    ) {
        for queue in [&mut self.all, &mut self.leader] {
            while let Some(first) = queue.front() {
                match state(&first.wait) {
                    AcksState::Pending => break,
                    decided => {
                        let Some(waiter) = queue.pop_front() else { break };
                        self.traced -= usize::from(waiter.traceparent.is_some());
                        self.synced -= usize::from(waiter.synced.is_some());
                        let outcome = match decided {
                            AcksState::Failed(code) => Err(code),
                            _ => Ok(waiter.info),
                        };
                        let times = AckTimes {
                            appended: waiter.appended,
                            synced: waiter.synced.unwrap_or(now),
                            acknowledged: now,
                            last_follower: by.filter(|_| waiter.synced.is_some()),
                        };
                        let Ack { sink, index } = waiter.ack;
                        sink.acknowledge_timed(index, outcome, &times);
                    }
                }
            }
        }
    }

    /// Call this when records before `end` are durable in this replica's log. They then wait only for followers.
    pub(super) fn mark_synced(&mut self, end: Offset, now: Mono) {
        let waiting = self.all.iter_mut().skip(self.synced);
        for waiter in waiting.take_while(|waiter| waiter.wait.last_offset < end) {
            waiter.synced = Some(now);
            self.synced += 1;
        }
    }

    /// Fails all waiters. Their records are in the log and may have reached followers, so the outcome is unknown.
    pub(super) fn fail(&mut self) {
        (self.traced, self.synced) = (0, 0);
        for waiter in self.all.drain(..).chain(self.leader.drain(..)) {
            waiter.ack.complete(Err(OUTCOME_UNKNOWN));
        }
    }

    /// Fails the waiters whose records end at `offset` or later.
    pub(super) fn fail_from(&mut self, offset: Offset) {
        for queue in [&mut self.all, &mut self.leader] {
            let (failed, kept) = queue
                .drain(..)
                .partition(|waiter| waiter.wait.last_offset >= offset);
            *queue = kept;
            let failed: VecDeque<AckWaiter> = failed;
            failed
                .into_iter()
                .for_each(|waiter| waiter.ack.complete(Err(OUTCOME_UNKNOWN)));
        }
        let synced = self.all.iter().take_while(|waiter| waiter.synced.is_some());
        self.synced = synced.count();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.leader.is_empty()
    }
}

/// Receives the low watermark once all live replicas have deleted the records.
pub type Deletion = oneshot::Receiver<Result<Offset, ErrorCode>>;

struct DeletionWaiter {
    before: Offset,
    epoch: LeaderEpoch,
    done: oneshot::Sender<Result<Offset, ErrorCode>>,
}

/// How far a leader, its followers and the object store have deleted records.
pub(super) struct DeletionProgress {
    pub(super) epoch: LeaderEpoch,
    /// All records below it are deleted everywhere.
    pub(super) deleted_end: Offset,
    /// The log start that clients see.
    pub(super) low_watermark: Offset,
}

/// DeleteRecords requests whose records are deleted on the leader.
#[derive(Default)]
pub(super) struct DeletionWaiters(Vec<DeletionWaiter>);

impl DeletionWaiters {
    pub(super) fn push(&mut self, before: Offset, epoch: LeaderEpoch) -> Deletion {
        self.0.retain(|waiter| !waiter.done.is_closed());
        let (done, deletion) = oneshot::channel();
        self.0.push(DeletionWaiter { before, epoch, done });
        deletion
    }

    /// `progress` is `None` if this replica does not lead.
    pub(super) fn complete_decided(&mut self, progress: Option<&DeletionProgress>) {
        for waiter in std::mem::take(&mut self.0) {
            let outcome = match progress {
                Some(progress) if progress.epoch == waiter.epoch => {
                    if progress.deleted_end < waiter.before {
                        self.0.push(waiter);
                        continue;
                    }
                    Ok(progress.low_watermark)
                }
                _ => Err(ErrorCode::NotLeaderOrFollower),
            };
            // The request may have timed out.
            let _ = waiter.done.send(outcome);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Wakes a long poll. It is called under the partition's lock, so it must not block.
pub trait Wake: Send + Sync {
    fn wake(&self);
    /// The poll has ended, so its registration can be dropped.
    fn is_done(&self) -> bool;
}

struct FetchWaiter {
    /// The poll is woken when the end of the readable records is beyond this offset.
    offset: Offset,
    wake: Arc<dyn Wake>,
}

/// Long polls that wait for data of a partition in one isolation level.
#[derive(Default)]
pub(crate) struct FetchWaiters {
    waiters: Vec<FetchWaiter>,
    /// Waiters that have ended are removed once this many are registered.
    sweep_at: usize,
}

const SWEEP_MIN: usize = 16;

impl FetchWaiters {
    pub(crate) fn push(&mut self, offset: Offset, wake: Arc<dyn Wake>) {
        if self.waiters.len() >= self.sweep_at.max(SWEEP_MIN) {
            self.waiters.retain(|waiter| !waiter.wake.is_done());
            self.sweep_at = self.waiters.len() * 2;
        }
        self.waiters.push(FetchWaiter { offset, wake });
    }

    pub(super) fn advance(&mut self, readable_end: Offset) {
        self.waiters.retain(|waiter| {
            let due = waiter.offset < readable_end;
            if due {
                waiter.wake.wake();
            }
            !due
        });
    }

    pub(crate) fn wake_all(&mut self) {
        for waiter in self.waiters.drain(..) {
            waiter.wake.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_locks::Mutex;

    use super::*;

    /// Index of the append, the times when it was appended, synced and acknowledged, and the last follower.
    type TimedAck = (usize, [u64; 3], Option<i32>);

    #[derive(Default)]
    struct RecordingSink(Mutex<Vec<TimedAck>>);

    impl AckSink for RecordingSink {
        fn acknowledge(&self, _: usize, _: AckResult) {
            panic!("an acknowledgement without times");
        }

        fn acknowledge_timed(&self, index: usize, _: AckResult, times: &AckTimes) {
            let at = [times.appended.0, times.synced.0, times.acknowledged.0];
            let follower = times.last_follower.map(BrokerId::get);
            self.0.lock().push((index, at, follower));
        }
    }

    #[test]
    fn an_acknowledgement_reports_what_it_waited_for() {
        let (recorded, mut waiters) = (Arc::new(RecordingSink::default()), AckWaiters::default());
        for offset in 0..4_i64 {
            let wait = AckWait {
                acks: Acks::All,
                leader_epoch: LeaderEpoch(1),
                last_offset: offset,
            };
            let info = AppendInfo {
                base_offset: offset,
                last_offset: offset,
                duplicate: false,
                log_append_time: None,
                log_start: 0,
            };
            let index = usize::try_from(offset).unwrap();
            let sink = recorded.clone();
            waiters.push(wait, info, Ack { sink, index }, Mono(10));
        }
        let committed = |end: Offset| {
            move |wait: &AckWait| match wait.last_offset < end {
                true => AcksState::Done,
                false => AcksState::Pending,
            }
        };
        waiters.mark_synced(2, Mono(20));
        waiters.complete_decided(Mono(30), Some(BrokerId(2)), committed(1));
        waiters.mark_synced(3, Mono(40));
        waiters.complete_decided(Mono(50), Some(BrokerId(3)), committed(3));
        // The leader's own disk was last.
        waiters.complete_decided(Mono(60), None, committed(4));
        let expected = [
            (0, [10, 20, 30], Some(2)),
            (1, [10, 20, 50], Some(3)),
            (2, [10, 40, 50], Some(3)),
            (3, [10, 60, 60], None),
        ];
        assert_eq!(*recorded.0.lock(), expected);
        assert!(waiters.is_empty());
    }
}
