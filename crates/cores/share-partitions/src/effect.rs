//! What the caller has to do after a call.

use strom_types::{ErrorCode, Offset, RequestId};

/// Carry them out in their order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The result of [`SharePartition::acknowledge`](crate::SharePartition::acknowledge). Each request gets exactly
    /// one, possibly after a write.
    Reply(RequestId, ErrorCode),
    /// The state must be written. Call [`SharePartition::begin_write`](crate::SharePartition::begin_write) as soon as a
    /// write can be sent. Everything that happens until then is part of it.
    WriteNeeded,
    /// Records may have become available. Repeat the fetches that wait for this partition.
    Wake,
    /// Copy these records to the dead-letter topic, and report each range to
    /// [`SharePartition::dead_letters_done`](crate::SharePartition::dead_letters_done) when a
    /// [`DeadLetterQueue`](crate::DeadLetterQueue) releases it.
    CopyDeadLetters(Vec<DeadLetters>),
    /// The coordinator has a newer state or knows a newer leader. Drop this copy. If the broker still leads the
    /// partition, load the state again.
    Fenced,
}

/// Consecutive records for the dead-letter topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetters {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub delivery_count: u16,
    pub reason: DeadLetterReason,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeadLetterReason {
    /// A consumer rejected the record.
    Rejected,
    /// The record was delivered `share.delivery.count.limit` times without success.
    DeliveryCountLimit,
}
