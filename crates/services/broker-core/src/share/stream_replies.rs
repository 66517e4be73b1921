//! Memory for the large replies of one stream. Their records are locked for consumers, so a reply is never dropped. If a
//! gateway does not receive its replies, no further ones are prepared for it, and the other gateways keep their memory.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::data::{ReplyLimits, ReplyReservation};

/// A read from disk gets at most this share, so that several can run at the same time.
const READ_SHARE: usize = 4;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct StreamReplies {
    limits: ReplyLimits,
    /// One permit for each byte of replies that are not in the stream's queue yet. The queue has a limit of its own.
    unsent: Arc<Semaphore>,
    unsent_max: usize,
}

/// What a reply holds.
pub(super) struct ReplyMemory {
    /// Until it is sent.
    pub(super) sending: Option<OwnedSemaphorePermit>,
    /// Until it is in the stream's queue.
    pub(super) unsent: Option<OwnedSemaphorePermit>,
}

impl ReplyMemory {
    /// What a reply of `bytes` needs of the memory that was reserved before its records were read.
    pub(super) fn of_read(
        reserved: ReplyReservation,
        mut unsent: Option<OwnedSemaphorePermit>,
        bytes: usize,
    ) -> Self {
        if let Some(unsent) = &mut unsent {
            drop(unsent.split(unsent.num_permits().saturating_sub(bytes)));
        }
        ReplyMemory {
            sending: reserved.shrink(bytes),
            unsent,
        }
    }
}

impl StreamReplies {
    pub(super) fn new(limits: &ReplyLimits) -> Self {
        let unsent_max = usize::try_from(limits.memory.stream_bytes()).unwrap_or(usize::MAX);
        StreamReplies {
            limits: limits.clone(),
            unsent: Arc::new(Semaphore::new(unsent_max)),
            unsent_max,
        }
    }

    /// Reserves memory for a reply whose records are already in memory. `None` = there is too little.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<ReplyMemory> {
        let unsent = self.unsent.clone().try_acquire_many_owned(self.permits(bytes));
        Some(ReplyMemory {
            unsent: Some(unsent.ok()?),
            sending: Some(self.limits.memory.try_reserve_reply(bytes)?),
        })
    }

    /// Waits until a reply of up to `bytes` may be read from disk.
    pub(super) async fn begin_read(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permits = self.permits(bytes.min(self.unsent_max / READ_SHARE));
        // The semaphore is never closed.
        self.unsent.clone().acquire_many_owned(permits).await.ok()
    }

    /// Waits until memory can be reserved for a reply that is to be read from disk.
    pub(super) async fn reserve(&self, bytes: usize) -> ReplyReservation {
        self.limits.memory.reserve_reply(bytes).await
    }

    /// A reply that is larger than the whole limit waits until there is no other.
    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.unsent_max)).unwrap_or(u32::MAX)
    }
}
