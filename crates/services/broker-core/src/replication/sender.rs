//! Sends records on a follower stream: round-robin over the partitions that have some, within the follower's window.
//!
//! [`SendProgress`](strom_replication::SendProgress) decides what to send next for each partition. The simulator uses
//! it, too, but none of this file: messages for many partitions, the window, and reads on other threads.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use strom_proto::splice::{Payload, SplicedMessage, SplicedSender};
use strom_proto::v1::{LeaderHead, LeaderPartition};
use strom_replication::{FollowerRead, SendAction, SendPosition};
use strom_tasks::LazySleep;
use strom_types::BrokerId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::follower_partition::{FollowerPartition, StreamQueue};
use super::throttle::LeaderThrottle;
use super::{
    MESSAGE_BYTES, PARTITIONS_PER_MESSAGE, ReplicationParts, TURN_BYTES, WATERMARKS_EVERY, WINDOW_BYTES, wire,
};
use crate::partition::{FollowerRecords, FollowerStream};

/// Maximum number of disk reads for each stream that are in flight or wait for the window. Lagging partitions must
/// not displace those that keep up.
const DISK_READS_MAX: usize = 2;
/// Smaller pieces are copied into one buffer, which is cheaper than a frame for each. The follower would
/// otherwise have to copy the pieces of a partition together.
const GATHER_BELOW_BYTES: usize = 32 * 1024;

pub(super) struct ReplicationSender {
    queue: Arc<StreamQueue>,
    sender: SplicedSender<LeaderHead>,
    throttle: LeaderThrottle,
    parts: Arc<ReplicationParts>,
    follower: BrokerId,
    is_cross_rack: Option<bool>,
    sent_bytes: u64,
    reads: JoinSet<FollowerChunk>,
    /// Chunks that were read from disk and wait for the window.
    loaded: VecDeque<FollowerChunk>,
    /// Partitions that wait for a disk read.
    disk_queue: VecDeque<Arc<FollowerPartition>>,
    last_message: Instant,
    sleep: LazySleep,
}

/// The result of a read for a follower, from memory or disk.
struct FollowerChunk {
    follower: Arc<FollowerPartition>,
    at: SendPosition,
    found: FollowerRead<FollowerRecords>,
}

impl ReplicationSender {
    pub(super) fn new(
        queue: Arc<StreamQueue>,
        sender: SplicedSender<LeaderHead>,
        parts: Arc<ReplicationParts>,
        follower: BrokerId,
    ) -> Self {
        ReplicationSender {
            queue,
            sender,
            throttle: LeaderThrottle::new(parts.clone(), follower),
            parts,
            follower,
            is_cross_rack: None,
            sent_bytes: 0,
            reads: JoinSet::new(),
            loaded: VecDeque::new(),
            disk_queue: VecDeque::new(),
            last_message: Instant::now(),
            sleep: LazySleep::default(),
        }
    }

    /// Returns when the follower has closed the stream.
    pub(super) async fn run(mut self) {
        loop {
            let builder = self.next_message();
            if builder.is_empty() {
                self.wait().await;
                if self.sender.is_closed() {
                    return;
                }
                continue;
            }
            let mut message = builder.finish();
            self.sent_bytes = self.sent_bytes.saturating_add(wire::window_bytes(&message));
            message.head.sent_bytes = self.sent_bytes;
            self.count_sent(message.payload.len());
            self.last_message = Instant::now();
            tokio::task::consume_budget().await;
            if self.sender.send(message).await.is_err() {
                return;
            }
        }
    }

    fn count_sent(&mut self, bytes: usize) {
        let metrics = self.parts.context.metrics();
        metrics.replicated_out(bytes);
        // The follower can connect before this broker has seen its registration.
        self.is_cross_rack = self.is_cross_rack.or_else(|| {
            let image = (self.parts.images)();
            let [own, other] =
                [self.parts.id, self.follower].map(|id| image.broker(id).map(|broker| &broker.rack));
            Some(matches!((own?, other?), (Some(own), Some(other)) if own != other))
        });
        if self.is_cross_rack == Some(true) {
            metrics.replicated_to_other_rack(bytes);
        }
    }

    fn window_is_open(&self, builder: &MessageBuilder) -> bool {
        let unacknowledged = self.sent_bytes.saturating_sub(self.queue.consumed_bytes());
        unacknowledged.saturating_add(builder.bytes as u64) < WINDOW_BYTES
    }

    async fn wait(&mut self) {
        let watermarks_due = self.last_message + WATERMARKS_EVERY;
        let open = self.window_is_open(&MessageBuilder::default());
        if !open {
            self.queue.await_window();
        }
        // Shortly after a message, the timer checks for moved watermarks, so they need not wake this task.
        let by_timer = open && (Instant::now() < watermarks_due || !self.queue.go_idle());
        let due = by_timer.then_some(watermarks_due);
        let due = due.into_iter().chain(self.throttle.due()).min();
        tokio::select! {
            () = self.queue.wake.notified() => {}
            () = self.sender.closed() => {}
            () = self.sleep.wait_until(due.unwrap_or(watermarks_due)), if due.is_some() => {}
            Some(read) = self.reads.join_next(), if !self.reads.is_empty() => match read {
                Ok(loaded) => self.loaded.push_back(loaded),
                Err(error) => if error.is_panic() {
                    std::panic::resume_unwind(error.into_panic());
                }
            },
        }
    }

    /// Builds the next message. It is empty if there is nothing to send now.
    fn next_message(&mut self) -> MessageBuilder {
        self.throttle.release();
        let mut builder = MessageBuilder::default();
        builder
            .head
            .partitions
            .extend(self.queue.take_answers(PARTITIONS_PER_MESSAGE, MESSAGE_BYTES));
        while !builder.is_full() && self.window_is_open(&builder) {
            let Some(loaded) = self.loaded.pop_front() else {
                break;
            };
            loaded.follower.end_disk_read();
            self.add(loaded, &mut builder);
        }
        while !builder.is_full() && self.window_is_open(&builder) {
            let Some(follower) = self.queue.next_with_records() else {
                break;
            };
            if follower.is_read_from_disk() || self.throttle.holds_back(&follower) {
                continue;
            }
            let Some(at) = follower.position() else { continue };
            let found = follower
                .partition()
                .as_leader()
                .read_for_follower(at.epoch, at.next, TURN_BYTES);
            match found {
                Some(found) => self.add(FollowerChunk { follower, at, found }, &mut builder),
                None => {
                    follower.begin_disk_read();
                    self.disk_queue.push_back(follower);
                }
            }
        }
        self.begin_disk_reads();
        self.add_watermarks(&mut builder);
        builder
    }

    /// Adds moved high watermarks to a message with other content. They are sent alone only if no message was sent
    /// for a while.
    fn add_watermarks(&mut self, builder: &mut MessageBuilder) {
        if builder.is_empty() && self.last_message.elapsed() < WATERMARKS_EVERY {
            return;
        }
        while !builder.is_full() && self.window_is_open(builder) {
            let Some(follower) = self.queue.next_with_watermarks() else {
                return;
            };
            let Some(at) = follower.position() else { continue };
            let found = match follower.partition().as_leader().watermarks_in(at.epoch) {
                Some(watermarks) => FollowerRead::Nothing(watermarks),
                None => FollowerRead::NotLeader,
            };
            self.add(FollowerChunk { follower, at, found }, builder);
        }
    }

    fn add(&mut self, chunk: FollowerChunk, builder: &mut MessageBuilder) {
        let FollowerChunk { follower, at, found } = chunk;
        match follower.advance(at, found) {
            SendAction::Records(records, watermarks) => {
                let part = LeaderPartition {
                    traceparent: records.traceparent.unwrap_or_default(),
                    ..follower.part(at, watermarks, records.len)
                };
                builder.add(part, records.pieces, records.len);
                self.throttle.sent(&follower, records.len);
                // The remaining records go to the back of the queue.
                follower.mark_records();
            }
            SendAction::Watermarks(watermarks) => {
                builder.add(follower.part(at, watermarks, 0), Vec::new(), 0);
            }
            SendAction::Refusal(refusal) => {
                let answer = wire::answer(follower.key(), at.epoch, refusal);
                builder.head.partitions.extend(answer);
            }
            SendAction::Ended => follower.unregister(),
            SendAction::Nothing => {}
        }
    }

    fn begin_disk_reads(&mut self) {
        while self.reads.len() + self.loaded.len() < DISK_READS_MAX {
            let Some(follower) = self.disk_queue.pop_front() else {
                return;
            };
            let Some(at) = follower.position() else {
                follower.end_disk_read();
                continue;
            };
            let read = move || {
                let partition = follower.partition();
                let found =
                    partition
                        .as_leader()
                        .read_for_follower_from_disk(at.epoch, at.next, MESSAGE_BYTES);
                FollowerChunk { follower, at, found }
            };
            self.reads.spawn_blocking_on(read, &self.parts.threads);
        }
    }
}

/// A message that is being built.
#[derive(Default)]
struct MessageBuilder {
    head: LeaderHead,
    payload: Payload,
    /// The small pieces that follow the payload.
    small: Vec<Bytes>,
    bytes: usize,
}

impl MessageBuilder {
    fn is_empty(&self) -> bool {
        self.head.partitions.is_empty()
    }

    fn is_full(&self) -> bool {
        self.bytes >= MESSAGE_BYTES || self.head.partitions.len() >= PARTITIONS_PER_MESSAGE
    }

    fn add(&mut self, part: LeaderPartition, pieces: Vec<Bytes>, len: usize) {
        self.head.partitions.push(part);
        self.bytes += len;
        for piece in pieces {
            if piece.len() < GATHER_BELOW_BYTES {
                self.small.push(piece);
            } else {
                self.gather();
                self.payload.push(piece);
            }
        }
    }

    /// Copies each small piece once, into a buffer of the exact size. A single piece needs no copy.
    fn gather(&mut self) {
        let gathered = match self.small.as_slice() {
            [single] => single.clone(),
            several => Bytes::from(several.concat()),
        };
        self.small.clear();
        self.payload.push(gathered);
    }

    fn finish(mut self) -> SplicedMessage<LeaderHead> {
        self.gather();
        SplicedMessage::new(self.head, self.payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_pieces_share_a_frame_and_large_ones_are_not_copied() {
        let piece = |byte: u8, kib: usize| Bytes::from(vec![byte; kib << 10]);
        let pieces = vec![piece(1, 16), piece(2, 16), piece(3, 64), piece(4, 16)];
        let mut builder = MessageBuilder::default();
        builder.add(LeaderPartition::default(), pieces.clone(), 112 << 10);
        let mut payload = builder.finish().payload;
        // A slice of one frame shares its buffer, so the second half begins where the first one ends.
        let halves = [(); 2].map(|()| payload.take_bytes(16 << 10).unwrap());
        assert_eq!(halves[..], pieces[..2]);
        assert!(halves[0].as_ptr() != pieces[0].as_ptr());
        assert_eq!(halves[0].as_ptr_range().end, halves[1].as_ptr());
        for piece in &pieces[2..] {
            assert_eq!(payload.take_bytes(piece.len()).unwrap().as_ptr(), piece.as_ptr());
        }
        assert!(payload.is_empty());
    }
}
