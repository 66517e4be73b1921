//! Arguments and results of the calls.

use strom_types::Offset;

/// Identifies who holds records: the share session of a member. The caller allocates the ids. A new session of a member
/// may keep the id of the last one, if the member should keep its records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SessionId(pub u64);

/// Why a session ends. This decides whether the deliveries of the records that it holds count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionEnd {
    /// The consumer has closed it or its connection. They count.
    Consumer,
    /// The gateway stops in an orderly way. They do not count.
    Restart,
    /// A gateway, a broker or the stream between them has failed. They count only for records that this has happened to
    /// several times, and that may be its cause.
    Failure,
}

/// The part of the log that consumers may read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOffsets {
    /// The log's start offset. If the stored state has no start offset: the offset that `share.auto.offset.reset`
    /// selects.
    pub start: Offset,
    /// The log's end offset.
    pub end: Offset,
}

/// What to read for a waiting ShareFetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchPlan {
    pub offset: Offset,
    /// The last offset that the request can probably use. It may be beyond the end of the log.
    pub last_offset: Offset,
    /// Batches that contain this offset or later ones must be passed as [`BatchContent::Keys`]. Earlier keys are known.
    /// `None`: keys have no order.
    pub keys_from: Option<Offset>,
}

/// `ShareFetchRequest.ShareAcquireMode` (KIP-1206). Version 1 has only the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcquireMode {
    /// 0: complete record batches are delivered, even if that exceeds `records_max`.
    BatchOptimized,
    /// 1: at most `records_max` records are delivered.
    RecordLimit,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcquireRequest {
    pub session: SessionId,
    pub mode: AcquireMode,
    /// `MaxRecords` of the request, minus what it got from other partitions.
    pub records_max: u32,
    /// `BatchSize` of the request: where [`AcquiredRecords`] are split in batch-optimized mode.
    pub batch_size: u32,
}

/// A record batch that was read. Batches are passed in the order of offsets, with all batches in between.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedBatch {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub content: BatchContent,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchContent {
    Records,
    /// The records and their keys, from [`FetchPlan::keys_from`] on. Offsets that compaction has removed are left
    /// out.
    Keys(Vec<RecordKey>),
    /// Replaces `Keys` if the batch cannot be decoded. Its records are delivered like records without a key.
    Unreadable,
    /// Never delivered: a control batch or, with `share.isolation.level=read_committed`, a batch of an aborted
    /// transaction.
    Hidden,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordKey {
    pub offset: Offset,
    /// Any hash that stays the same while the process runs. `None`: the record has no key and no order.
    pub key_hash: Option<u64>,
}

/// `ShareFetchResponse.AcquiredRecords`. Clients ignore the records of a response that no entry contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcquiredRecords {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub delivery_count: u16,
}

/// The acknowledgements of one request for this partition. All are applied, or none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcknowledgeRequest {
    pub session: SessionId,
    /// `IsRenewAck` of the request. Without it, acknowledge type 4 is invalid.
    pub is_renew: bool,
    pub batches: Vec<AcknowledgementBatch>,
}

/// `AcknowledgementBatch` as the client sent it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcknowledgementBatch {
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// One for all records, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub acknowledge_types: Vec<i8>,
}
