//! Collects the reply to a produce request as its partitions are acknowledged.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use strom_locks::Mutex;
use strom_proto::splice::{Payload, SplicedMessage, SplicedSender};
use strom_proto::v1::{
    LeaderHint, ProduceHead, ProducePartitionReply, ProduceReplyHead, ProduceTimes, RecordError,
};
use strom_telemetry::{continued_span, trace_context};
use strom_types::{BrokerId, ErrorCode, Mono};
use tracing::Span;

use crate::partition::{AckResult, AckSink, AckTimes};

pub(super) struct PendingReply {
    correlation: u64,
    received: Mono,
    /// At this time, partitions without an outcome get REQUEST_TIMED_OUT.
    pub(super) deadline: Mono,
    /// With `acks=0`, the client gets no answer.
    is_awaited: bool,
    /// Number of partitions without an outcome. The reply is sent when it reaches zero.
    missing: AtomicUsize,
    open: Mutex<OpenReply>,
    /// Whether the span in `open` is recorded.
    traced: bool,
    sender: SplicedSender<ProduceReplyHead>,
}

/// State that is dropped when the reply is sent.
struct OpenReply {
    replies: Vec<Option<ProducePartitionReply>>,
    span: Span,
}

impl PendingReply {
    pub(super) fn new(head: &ProduceHead, received: Mono, sender: SplicedSender<ProduceReplyHead>) -> Self {
        let span = continued_span!(
            &head.traceparent,
            "produce",
            otel.kind = "server",
            partitions = head.partitions.len()
        );
        PendingReply {
            correlation: head.correlation,
            received,
            deadline: received + Duration::from_millis(u64::from(head.timeout_ms)),
            is_awaited: head.acks != 0,
            missing: AtomicUsize::new(head.partitions.len()),
            traced: !span.is_disabled(),
            open: Mutex::new(OpenReply {
                replies: vec![None; head.partitions.len()],
                span,
            }),
            sender,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing.load(Ordering::Acquire) == 0
    }

    /// Sets a partition's outcome, unless it has one.
    pub(super) fn set(&self, index: usize, reply: ProducePartitionReply) {
        self.set_timed(index, reply, None);
    }

    /// The same with the append's times. The reply reports the times of the last partition, since that one took
    /// longest.
    fn set_timed(&self, index: usize, reply: ProducePartitionReply, times: Option<&AckTimes>) {
        let mut open = self.open.lock();
        let Some(slot) = open.replies.get_mut(index) else {
            return;
        };
        if slot.is_some() {
            return;
        }
        *slot = Some(reply);
        if self.missing.fetch_sub(1, Ordering::AcqRel) == 1 {
            let times = times.map(|times| self.times(index, times));
            self.send(std::mem::take(&mut open.replies), times);
            open.span = Span::none();
        }
    }

    /// Sets REQUEST_TIMED_OUT for partitions without an outcome. `awaited` returns the follower that the partition at
    /// an index waits for.
    pub(super) fn time_out(&self, now: Mono, awaited: impl Fn(usize) -> Option<BrokerId>) {
        let is_missing = |(index, reply): (usize, &Option<_>)| reply.is_none().then_some(index);
        let missing: Vec<usize> = {
            let open = self.open.lock();
            open.replies.iter().enumerate().filter_map(is_missing).collect()
        };
        for index in missing {
            let times = awaited(index).map(|follower| AckTimes {
                appended: self.received,
                synced: self.received,
                acknowledged: now,
                last_follower: Some(follower),
            });
            self.set_timed(index, failed(ErrorCode::RequestTimedOut), times.as_ref());
        }
    }

    fn times(&self, index: usize, of: &AckTimes) -> ProduceTimes {
        ProduceTimes {
            received_ns: self.received.0,
            append_us: micros(self.received, of.appended),
            sync_us: micros(of.appended, of.synced),
            followers_us: micros(of.synced, of.acknowledged),
            last_follower: of.last_follower.map(BrokerId::get),
            partition: u32::try_from(index).unwrap_or(u32::MAX),
        }
    }

    fn send(&self, replies: Vec<Option<ProducePartitionReply>>, times: Option<ProduceTimes>) {
        let partitions = replies
            .into_iter()
            .map(|reply| reply.unwrap_or_else(|| failed(ErrorCode::RequestTimedOut)));
        let head = ProduceReplyHead {
            correlation: self.correlation,
            partitions: partitions.collect(),
            times,
        };
        // If the queue is full or closed, the gateway no longer reads from the stream.
        let _ = self.sender.try_send(SplicedMessage::new(head, Payload::new()));
    }
}

impl AckSink for PendingReply {
    fn acknowledge(&self, index: usize, outcome: AckResult) {
        self.set(index, partition_reply(outcome));
    }

    fn acknowledge_timed(&self, index: usize, outcome: AckResult, times: &AckTimes) {
        self.set_timed(index, partition_reply(outcome), Some(times));
    }

    fn deadline(&self) -> Option<Mono> {
        self.is_awaited.then_some(self.deadline)
    }

    fn traceparent(&self) -> Option<String> {
        self.traced
            .then(|| trace_context::traceparent_of(&self.open.lock().span))?
    }
}

fn partition_reply(outcome: AckResult) -> ProducePartitionReply {
    match outcome {
        Ok(info) => ProducePartitionReply {
            base_offset: info.base_offset,
            log_append_time_ms: info.log_append_time.map_or(-1, |time| time.0),
            log_start_offset: info.log_start,
            ..Default::default()
        },
        Err(code) => failed(code),
    }
}

pub(super) fn micros(from: Mono, to: Mono) -> u64 {
    u64::try_from(to.since(from).as_micros()).unwrap_or(u64::MAX)
}

pub(super) fn failed(code: ErrorCode) -> ProducePartitionReply {
    ProducePartitionReply {
        error: code as i32,
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        ..Default::default()
    }
}

/// An error with its message, the faulty records (KIP-467) and the current leader (KIP-951).
pub(super) fn refused(
    code: ErrorCode,
    message: String,
    record_errors: Vec<RecordError>,
    current_leader: Option<LeaderHint>,
) -> ProducePartitionReply {
    ProducePartitionReply {
        error_message: message,
        record_errors,
        current_leader,
        ..failed(code)
    }
}
