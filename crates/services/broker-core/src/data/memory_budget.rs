//! Memory budget for the produce requests and fetch replies of all gateways.
//!
//! Memory for a reply is reserved before its records are read from disk, until it has been sent. So gateways that
//! receive slowly can use up the budget, but not the machine's memory. Other queries then wait. A single gateway
//! cannot use up the whole budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::HeaderMap;
use strom_proto::splice::FETCH_STREAMS_HEADER;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A quarter of the budget is reserved for requests, however slowly replies are received.
const REQUESTS_SHARE: usize = 4;
/// Share of the replies' budget that may be queued on one stream, twice: for replies from memory and from disk, or, for
/// share groups, in the queue and before it. A gateway has five shares for fetches and four for share groups, so a
/// quarter remains for others even if it receives nothing, less the replies that wait for room in these queues.
const STREAM_SHARE: usize = 24;
const FETCH_SHARES: u32 = 5;
/// Replies up to this size need no reservation. The number of queries limits them.
pub(crate) const SMALL_REPLY_BYTES: usize = 64 << 10;
/// One reply may use at most this share of its stream's budget, so that several can be in flight.
const REPLY_SHARE: usize = 4;
/// The maximum size of a reply from disk is never smaller than this.
const REPLY_BYTES_MIN: usize = 1 << 20;

pub(crate) struct MemoryBudget {
    replies: Arc<Semaphore>,
    replies_bytes: usize,
    requests_bytes: usize,
    /// Bytes of requests that have not been appended yet.
    requests: AtomicUsize,
}

impl MemoryBudget {
    pub(super) fn new(bytes: usize) -> Self {
        // One permit is one byte, and permits are counted in 32 bits.
        let bytes = bytes.min(u32::MAX as usize);
        let requests_bytes = bytes / REQUESTS_SHARE;
        let replies_bytes = bytes - requests_bytes;
        MemoryBudget {
            replies: Arc::new(Semaphore::new(replies_bytes)),
            replies_bytes,
            requests_bytes,
            requests: AtomicUsize::new(0),
        }
    }

    /// Bytes of replies that may be queued on one stream.
    pub(crate) fn stream_bytes(&self) -> u32 {
        u32::try_from(self.replies_bytes / STREAM_SHARE).unwrap_or(u32::MAX)
    }

    /// The same for the fetch stream with these headers. The streams of a gateway divide its shares.
    pub(super) fn fetch_stream_bytes(&self, headers: &HeaderMap) -> u32 {
        let header = headers.get(FETCH_STREAMS_HEADER);
        let streams = header.and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
        self.stream_bytes().saturating_mul(FETCH_SHARES) / streams.unwrap_or(0).max(FETCH_SHARES)
    }

    /// The largest reply from disk on a fetch stream with this queue. More streams get smaller replies.
    pub(super) fn fetch_reply_bytes(&self, queue_bytes: u32) -> usize {
        let bytes =
            self.reply_bytes() as u64 * u64::from(queue_bytes) / u64::from(self.stream_bytes().max(1));
        usize::try_from(bytes)
            .unwrap_or(usize::MAX)
            .max(SMALL_REPLY_BYTES)
    }

    fn reply_bytes(&self) -> usize {
        (self.replies_bytes / STREAM_SHARE / REPLY_SHARE).max(REPLY_BYTES_MIN)
    }

    /// Reserves memory for a reply whose records are already in memory. `None` = the budget is used up.
    pub(crate) fn try_reserve_reply(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permits = self.permits(bytes);
        self.replies.clone().try_acquire_many_owned(permits).ok()
    }

    /// Waits until memory can be reserved for a reply that is to be read from disk. `bytes` is the maximum.
    /// [`ReplyReservation::bytes`] can be less.
    pub(crate) async fn reserve_reply(&self, bytes: usize) -> ReplyReservation {
        let bytes = bytes.min(self.reply_bytes());
        let permits = self.permits(bytes);
        ReplyReservation {
            bytes,
            // The semaphore is never closed.
            permit: self.replies.clone().acquire_many_owned(permits).await.ok(),
        }
    }

    fn permits(&self, bytes: usize) -> u32 {
        // A reply that is larger than the whole budget waits until no other reply is in flight.
        u32::try_from(bytes.min(self.replies_bytes)).unwrap_or(u32::MAX)
    }

    /// Whether a stream with waiting requests may read another one.
    pub(super) fn has_room_for_requests(&self) -> bool {
        self.requests.load(Ordering::Relaxed) < self.requests_bytes
    }

    pub(super) fn add_request_bytes(&self, bytes: usize) {
        self.requests.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn release_request_bytes(&self, bytes: usize) {
        self.requests.fetch_sub(bytes, Ordering::Relaxed);
    }

    #[cfg(any(test, feature = "test-hooks"))]
    pub(super) fn used_by_replies(&self) -> usize {
        self.replies_bytes - self.replies.available_permits()
    }
}

/// See [`MemoryBudget::reserve_reply`].
pub(crate) struct ReplyReservation {
    pub(crate) bytes: usize,
    permit: Option<OwnedSemaphorePermit>,
}

impl ReplyReservation {
    /// Releases the memory that a reply of `bytes` does not need.
    pub(crate) fn shrink(mut self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        if let Some(permit) = &mut self.permit {
            drop(permit.split(permit.num_permits().saturating_sub(bytes)));
        }
        self.permit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn replies_hold_their_memory_until_they_are_sent() {
        let memory = MemoryBudget::new(64 * MIB);
        let first = memory.try_reserve_reply(47 * MIB).unwrap();
        assert!(memory.try_reserve_reply(2 * MIB).is_none());
        let read = memory.reserve_reply(50 * MIB).await;
        assert_eq!(read.bytes, MIB, "only a share of the budget");
        let kept = read.shrink(1000);
        assert_eq!(memory.used_by_replies(), 47 * MIB + 1000);
        drop(kept);
        let more = memory.reserve_reply(MIB).await;
        let mut waiting = std::pin::pin!(memory.reserve_reply(MIB));
        assert!(futures::poll!(&mut waiting).is_pending());
        drop((first, more));
        waiting.await;
        assert_eq!(memory.used_by_replies(), 0);
        assert!(
            memory.try_reserve_reply(100 * MIB).is_some(),
            "a batch larger than the whole budget"
        );
    }

    #[test]
    fn more_fetch_streams_get_no_more_memory() {
        let memory = MemoryBudget::new(128 * MIB);
        let mib_each = |streams: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(FETCH_STREAMS_HEADER, streams.parse().unwrap());
            memory.fetch_stream_bytes(&headers) >> 20
        };
        assert_eq!(["5", "20", "0", "many"].map(mib_each), [4, 1, 4, 4]);
        let reply_kib = |streams| memory.fetch_reply_bytes(mib_each(streams) << 20) >> 10;
        assert_eq!(["5", "20", "1000"].map(reply_kib), [1_024, 256, 64]);
        assert_eq!(
            memory.fetch_stream_bytes(&HeaderMap::new()),
            memory.stream_bytes()
        );
    }

    #[test]
    fn requests_have_their_own_share() {
        let memory = MemoryBudget::new(64 * MIB);
        let _replies = memory.try_reserve_reply(100 * MIB).unwrap();
        memory.add_request_bytes(15 * MIB);
        assert!(memory.has_room_for_requests());
        memory.add_request_bytes(MIB);
        assert!(!memory.has_room_for_requests());
        memory.release_request_bytes(MIB);
        assert!(memory.has_room_for_requests());
    }
}
