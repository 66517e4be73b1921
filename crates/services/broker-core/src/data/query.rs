//! A fetch query: its partitions and limits, and the reads that answer it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use smallvec::SmallVec;
use strom_proto::convert::topic_id_partition;
use strom_proto::local_channel::{FileRanges, LocalChannel};
use strom_proto::splice::{Payload, SplicedMessage};
use strom_proto::v1::{
    AbortedTransaction, EpochEnd, FetchHead, FetchPartition, FetchPartitionReply, FetchQuery, FetchTimes,
    LeaderHint,
};
use strom_replication::FetchBounds;
use strom_telemetry::continued_span;
use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset, TopicIdPartition};
use tracing::Span;

use super::disk_reads::ReadClass;
use super::pending_reply::micros;
use super::remote_reads::{RemoteOutcomes, RemoteRead};
use crate::partition::{FetchedPartition, Partition, PartitionRead, Reader, Source, Wake, WakeAt};
use crate::partitions::Partitions;

/// A query whose partitions have been looked up.
pub(super) struct Query {
    pub correlation: u64,
    received: Mono,
    /// When the query last stopped waiting for records, as nanoseconds of [`Mono`].
    waited_until: AtomicU64,
    pub deadline: Mono,
    min_bytes: usize,
    pub max_bytes: usize,
    read_committed: bool,
    any_replica: bool,
    /// The query reads at the high watermarks, so it returns no records.
    ends_only: bool,
    partitions: Vec<PartitionFetch>,
    /// Where the gateway takes ranges of files, if it does.
    range_slot: Option<(LocalChannel, u64)>,
    /// The span ends with the query.
    _span: Span,
}

struct PartitionFetch {
    partition: Result<Arc<Partition>, ErrorCode>,
    offset: Offset,
    max_bytes: usize,
    current_leader_epoch: Option<LeaderEpoch>,
    last_fetched_epoch: Option<LeaderEpoch>,
}

/// Whether a query can be answered now.
pub(super) enum Readiness {
    /// There may be enough data, or there is an error to return at once.
    Ready(Vec<Result<FetchBounds, ErrorCode>>),
    /// There is no data yet. The wake-ups are registered.
    Wait,
}

/// Where to read records from.
#[derive(Clone, Copy)]
pub(super) enum ReadFrom<'a> {
    Memory,
    /// From the log's files, and from what the object store has returned. All together have at most `bytes_max` bytes, or
    /// one batch.
    Disk {
        bytes_max: usize,
        remote: &'a RemoteOutcomes,
    },
}

/// The result of reading.
pub(super) enum Answer {
    Reply(SplicedMessage<FetchHead>),
    /// There is less than `min_bytes` of data, and no error.
    TooLittle,
    /// The records are not in memory.
    NeedsDisk,
}

/// Number of record bytes of each partition in a reply. `None` = the partition has an error.
pub(super) type ServedBytes = SmallVec<Option<u32>, 4>;

pub(super) fn served_bytes(reply: &FetchHead) -> ServedBytes {
    let parts = reply.partitions.iter();
    parts
        .map(|part| (part.error == 0).then_some(part.length))
        .collect()
}

impl Query {
    /// Updates the traffic counters for a reply that was sent.
    pub(super) fn count(&self, served: &ServedBytes) {
        if self.ends_only {
            return;
        }
        for (fetch, bytes) in self.partitions.iter().zip(served) {
            let Ok(partition) = &fetch.partition else {
                continue;
            };
            partition.count(|traffic| {
                traffic.fetch_requests.add(1);
                match bytes {
                    Some(bytes) => traffic.bytes_out.add(u64::from(*bytes)),
                    None => traffic.failed_fetch_requests.add(1),
                }
            });
        }
    }

    pub(super) fn new(
        query: &FetchQuery,
        partitions: &Partitions,
        channel: Option<&LocalChannel>,
        now: Mono,
    ) -> Self {
        let size = |bytes: u32| usize::try_from(bytes).unwrap_or(usize::MAX);
        let partitions = query
            .partitions
            .iter()
            .map(|fetch| PartitionFetch::new(fetch, partitions));
        let span = continued_span!(
            &query.traceparent,
            "fetch",
            otel.kind = "server",
            partitions = query.partitions.len()
        );
        Query {
            correlation: query.correlation,
            received: now,
            waited_until: AtomicU64::new(now.0),
            deadline: now + std::time::Duration::from_millis(u64::from(query.max_wait_ms)),
            min_bytes: size(query.min_bytes),
            max_bytes: size(query.max_bytes),
            read_committed: query.read_committed,
            any_replica: query.any_replica,
            ends_only: query.ends_only,
            partitions: partitions.collect(),
            range_slot: (channel.filter(|_| query.range_slot != 0))
                .map(|channel| (channel.clone(), query.range_slot)),
            _span: span,
        }
    }

    /// Records that the query has waited for records until now. Time after its deadline counts as read time.
    pub(super) fn woken(&self, now: Mono) {
        self.waited_until.store(now.min(self.deadline).0, Relaxed);
    }

    /// The wait and read times for a reply that is sent now.
    pub(super) fn times(&self, now: Mono) -> FetchTimes {
        let waited_until = Mono(self.waited_until.load(Relaxed));
        FetchTimes {
            received_ns: self.received.0,
            wait_us: micros(self.received, waited_until),
            read_us: micros(waited_until, now),
        }
    }

    /// Checks whether there may be data to return. `wake` is registered with the partitions that have none.
    pub(super) fn readiness(&self, wake: Option<&Arc<dyn Wake>>) -> Readiness {
        let mut ready = self.min_bytes == 0 || self.partitions.is_empty();
        let mut bounds = Vec::with_capacity(self.partitions.len());
        for fetch in &self.partitions {
            let admitted = match &fetch.partition {
                Ok(partition) => {
                    let always = self.min_bytes > 1;
                    let wake = wake.map(|wake| WakeAt {
                        offset: fetch.offset,
                        always,
                        wake,
                    });
                    partition.admit_fetch(self.reader(fetch), wake)
                }
                Err(code) => Err(*code),
            };
            ready |= match &admitted {
                Ok(bounds) => fetch.offset != bounds.end,
                Err(_) => true,
            };
            bounds.push(admitted.map(|bounds| bounds.fetch));
        }
        if ready {
            Readiness::Ready(bounds)
        } else {
            Readiness::Wait
        }
    }

    /// The current bounds of all partitions.
    pub(super) fn bounds(&self) -> Vec<Result<FetchBounds, ErrorCode>> {
        let admit = |fetch: &PartitionFetch| match &fetch.partition {
            Ok(partition) => {
                let admitted = partition.admit_fetch(self.reader(fetch), None);
                admitted.map(|bounds| bounds.fetch)
            }
            Err(code) => Err(*code),
        };
        self.partitions.iter().map(admit).collect()
    }

    /// One partition that needs the disk makes the whole read cold.
    pub(super) fn read_class(&self) -> ReadClass {
        let is_cold = |fetch: &PartitionFetch| {
            let partition = fetch.partition.as_ref();
            partition.is_ok_and(|partition| {
                partition.needs_object_store(fetch.offset)
                    || !partition.log().lending().is_recent(fetch.offset)
            })
        };
        match self.partitions.iter().any(is_cold) {
            true => ReadClass::Cold,
            false => ReadClass::Recent,
        }
    }

    /// The partitions whose records only the object store has.
    pub(super) fn remote_reads(&self) -> Vec<RemoteRead> {
        let needed = |fetch: &PartitionFetch| {
            let partition = fetch.partition.as_ref().ok().filter(|_| !self.ends_only)?;
            partition.needs_object_store(fetch.offset).then(|| RemoteRead {
                partition: partition.clone(),
                offset: fetch.offset,
                max_bytes: fetch.max_bytes,
                read_committed: self.read_committed,
            })
        };
        self.partitions.iter().filter_map(needed).collect()
    }

    fn reader(&self, fetch: &PartitionFetch) -> Reader {
        Reader {
            leader_epoch: fetch.current_leader_epoch,
            any_replica: self.any_replica,
            read_committed: self.read_committed,
        }
    }

    /// The read of a partition if it is the only one.
    fn partition_read(&self, fetch: &PartitionFetch, bounds: FetchBounds) -> PartitionRead {
        let (offset, last_fetched_epoch) = match self.ends_only {
            true => (bounds.high_watermark, None),
            false => (fetch.offset, fetch.last_fetched_epoch),
        };
        PartitionRead {
            offset,
            last_fetched_epoch,
            read_committed: self.read_committed,
            max_bytes: fetch.max_bytes,
            min_one: true,
        }
    }

    /// Reads all partitions. With `final_answer`, less than `min_bytes` of data is returned, too.
    pub(super) fn read(
        &self,
        bounds: &[Result<FetchBounds, ErrorCode>],
        final_answer: bool,
        from: ReadFrom<'_>,
    ) -> Answer {
        let mut left = match from {
            ReadFrom::Memory => self.max_bytes,
            ReadFrom::Disk { bytes_max, remote } => {
                self.max_bytes.min(bytes_max).saturating_sub(remote.len())
            }
        };
        let mut must_reply = final_answer;
        let mut total = 0;
        let mut head = FetchHead {
            correlation: self.correlation,
            partitions: Vec::with_capacity(bounds.len()),
            times: None,
        };
        let (mut payload, mut ranges) = (Payload::new(), FileRanges::new());
        for (fetch, bounds) in self.partitions.iter().zip(bounds) {
            let part = match (&fetch.partition, bounds) {
                (Ok(partition), Ok(bounds)) => {
                    let wanted = PartitionRead {
                        max_bytes: fetch.max_bytes.min(left),
                        min_one: total == 0,
                        ..self.partition_read(fetch, *bounds)
                    };
                    partition.read(*bounds, &wanted, self.source(partition, from))
                }
                (Err(code), _) | (_, Err(code)) => Err(*code),
            };
            match part {
                Ok(None) => return Answer::NeedsDisk,
                Ok(Some(part)) => {
                    must_reply |= part.diverging.is_some();
                    total += part.len;
                    // The bytes from the object store are already counted.
                    if bounds.is_ok_and(|bounds| fetch.offset >= bounds.log_start) {
                        left = left.saturating_sub(part.len);
                    }
                    let index = head.partitions.len();
                    head.partitions.push(reply(&part));
                    ranges.extend(part.range.map(|range| (index, range)));
                    part.pieces.into_iter().for_each(|piece| payload.push(piece));
                }
                Err(code) => {
                    must_reply = true;
                    head.partitions.push(fetch.failed(code));
                }
            }
        }
        if !must_reply && total < self.min_bytes {
            return Answer::TooLittle;
        }
        if let Some((channel, slot)) = &self.range_slot {
            channel.fill(*slot, ranges);
        }
        Answer::Reply(SplicedMessage::new(head, payload))
    }

    fn source<'a>(&self, partition: &Arc<Partition>, from: ReadFrom<'a>) -> Source<'a> {
        match from {
            ReadFrom::Memory => Source::Memory,
            ReadFrom::Disk { remote, .. } if self.range_slot.is_some() => {
                Source::FileRanges(remote.get(partition))
            }
            ReadFrom::Disk { remote, .. } => Source::Files(remote.get(partition)),
        }
    }
}

impl PartitionFetch {
    fn new(fetch: &FetchPartition, partitions: &Partitions) -> Self {
        let epoch = |epoch: i32| (epoch >= 0).then_some(LeaderEpoch(epoch));
        let partition = topic_id_partition(&fetch.topic_id, fetch.partition)
            .map_err(|_| ErrorCode::InvalidRequest)
            .and_then(|key: TopicIdPartition| partitions.get(key).ok_or(ErrorCode::NotLeaderOrFollower));
        PartitionFetch {
            partition,
            offset: fetch.fetch_offset,
            max_bytes: usize::try_from(fetch.max_bytes).unwrap_or(usize::MAX),
            current_leader_epoch: epoch(fetch.current_leader_epoch),
            last_fetched_epoch: epoch(fetch.last_fetched_epoch),
        }
    }

    fn failed(&self, code: ErrorCode) -> FetchPartitionReply {
        let leader = match code {
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch => self.partition.as_ref().ok(),
            _ => None,
        };
        FetchPartitionReply {
            error: code as i32,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            preferred_read_replica: -1,
            current_leader: leader.map(|partition| {
                let (leader, epoch) = partition.leader();
                LeaderHint {
                    leader_id: leader.map_or(-1, |id| id.get()),
                    leader_epoch: epoch.get(),
                }
            }),
            ..Default::default()
        }
    }
}

fn reply(part: &FetchedPartition) -> FetchPartitionReply {
    FetchPartitionReply {
        error: 0,
        high_watermark: part.high_watermark,
        last_stable_offset: part.last_stable_offset,
        log_start_offset: part.log_start,
        diverging_epoch: part.diverging.map(|end| EpochEnd {
            epoch: end.epoch.get(),
            end_offset: end.end_offset,
        }),
        aborted: part
            .aborted
            .iter()
            .map(|&(producer_id, first_offset)| AbortedTransaction {
                producer_id,
                first_offset,
            })
            .collect(),
        preferred_read_replica: -1,
        length: u32::try_from(part.len).unwrap_or(u32::MAX),
        ..Default::default()
    }
}
