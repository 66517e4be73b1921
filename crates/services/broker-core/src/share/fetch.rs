//! A consumer's fetch: locks records of its partitions for it, and reads them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use strom_proto::convert::topic_id_partition;
use strom_proto::splice::Payload;
use strom_proto::v1::{self, FetchTimes, ShareFetchPartitionReply, ShareFetchQuery};
use strom_share_partitions::{AcquireMode, AcquireRequest, AcquiredRecords};
use strom_types::{ErrorCode, Mono, Offset, TopicIdPartition};

use super::batch_pieces::decompressed_bytes_max;
use super::batch_reader::WantedBatches;
use super::batches::ReadBatches;
use super::context::ShareContext;
use super::fetch_lock::FetchLock;
use super::led::LedSharePartition;
use super::pending_reply::{FetchedRecords, PendingReply, leader_hint};
use super::session::ShareSession;
use super::stream_replies::{ReplyMemory, StreamReplies};
use crate::data::{RemoteOutcomes, RemoteRead, SMALL_REPLY_BYTES};
use crate::partition::{PartitionRead, ReadBounds, Reader, Source, Wake, WakeAt};

pub(super) struct ShareFetch {
    pub(super) correlation: u64,
    pub(super) session: Arc<ShareSession>,
    pub(super) deadline: Mono,
    pub(super) max_bytes: usize,
    min_bytes: usize,
    /// Its `records_max` is that of the whole fetch.
    request: AcquireRequest,
    partitions: Vec<Option<TopicIdPartition>>,
    reply: Arc<PendingReply>,
    replies: StreamReplies,
    received: Mono,
    /// When the fetch last stopped waiting for records, as nanoseconds of [`Mono`].
    waited_until: AtomicU64,
}

/// The result of an attempt to answer a fetch.
pub(super) enum Attempt {
    Answered,
    /// There are not enough records. The wake-up is registered.
    Waits,
    /// The records are not in memory, or there is no memory for the reply. Some may be only in the object store.
    NeedsDisk(Vec<RemoteRead>),
}

/// One partition of an attempt.
pub(super) enum PartitionFetch {
    Failed(ShareFetchPartitionReply),
    /// There are no records now.
    Idle,
    Begun(FetchLock, ReadBounds),
}

/// What was read from one partition.
type PartitionBatches = Result<ReadBatches, ErrorCode>;

impl ShareFetch {
    pub(super) fn new(
        correlation: u64,
        query: &ShareFetchQuery,
        session: Arc<ShareSession>,
        reply: Arc<PendingReply>,
        replies: StreamReplies,
    ) -> Self {
        let now = session.group().context().now();
        let size = |bytes: u32| usize::try_from(bytes).unwrap_or(usize::MAX);
        let key = |key: &v1::PartitionKey| topic_id_partition(&key.topic_id, key.partition).ok();
        ShareFetch {
            correlation,
            deadline: now + Duration::from_millis(u64::from(query.max_wait_ms)),
            max_bytes: size(query.max_bytes),
            min_bytes: size(query.min_bytes),
            request: AcquireRequest {
                session: session.id(),
                mode: match query.is_record_limit_strict {
                    true => AcquireMode::RecordLimit,
                    false => AcquireMode::BatchOptimized,
                },
                records_max: query.max_records,
                batch_size: query.batch_size,
            },
            partitions: query.partitions.iter().map(key).collect(),
            session,
            reply,
            replies,
            received: now,
            waited_until: AtomicU64::new(now.0),
        }
    }

    fn context(&self) -> &ShareContext {
        self.session.group().context()
    }

    /// Records that the fetch has waited for records until now. Time after its deadline counts as read time.
    pub(super) fn woken(&self) {
        let now = self.context().now();
        self.waited_until.store(now.min(self.deadline).0, Relaxed);
    }

    pub(super) fn is_expired(&self) -> bool {
        self.deadline <= self.context().now() || !self.session.is_open()
    }

    /// Answers from memory, if possible.
    pub(super) fn attempt(&self, wake: &Arc<dyn Wake>) -> Attempt {
        let fetches = self.begin(wake);
        match self.read(&fetches, self.max_bytes, None) {
            Some(read) => self.finish(fetches, read, None, wake),
            None => Attempt::NeedsDisk(self.remote_reads(&fetches)),
        }
    }

    /// The same from disk and from what the object store has returned, with the reserved memory for the reply. Run it on
    /// a blocking thread.
    pub(super) fn attempt_from_disk(
        &self,
        bytes_max: usize,
        remote: &RemoteOutcomes,
        wake: &Arc<dyn Wake>,
    ) -> DiskAttempt {
        let fetches = self.begin(wake);
        let read = self.read(&fetches, self.max_bytes.min(bytes_max), Some(remote));
        DiskAttempt {
            fetches,
            read: read.unwrap_or_default(),
        }
    }

    /// Completes the attempt with what was read from disk. `memory` is for a reply of [`DiskAttempt::bytes`].
    pub(super) fn finish_from_disk(
        &self,
        attempt: DiskAttempt,
        memory: ReplyMemory,
        wake: &Arc<dyn Wake>,
    ) -> Attempt {
        let DiskAttempt { fetches, read } = attempt;
        let is_late = read.is_late;
        let attempt = self.finish(fetches, read, Some(memory), wake);
        if is_late && matches!(attempt, Attempt::Waits) {
            // No other event announces these records.
            wake.wake();
        }
        attempt
    }

    /// Answers without records.
    pub(super) fn answer_empty(&self) {
        self.answer(FetchedRecords {
            partitions: vec![ShareFetchPartitionReply::default(); self.partitions.len()],
            ..FetchedRecords::default()
        });
    }

    fn begin(&self, wake: &Arc<dyn Wake>) -> Vec<PartitionFetch> {
        let begin = |key: &Option<TopicIdPartition>| match key {
            Some(key) => self.begin_partition(*key, wake),
            None => PartitionFetch::Failed(failed(ErrorCode::InvalidRequest)),
        };
        self.partitions.iter().map(begin).collect()
    }

    fn begin_partition(&self, key: TopicIdPartition, wake: &Arc<dyn Wake>) -> PartitionFetch {
        let partition = match self.session.group().open_partition(key) {
            Ok(partition) => partition,
            Err(code) => return self.refused(key, code),
        };
        self.session.enter(&partition);
        let begun = self.admit(&partition, None).and_then(|bounds| {
            let plan = partition.begin_fetch(bounds.end, self.request.records_max, wake)?;
            if plan.is_none() {
                self.await_records(&partition, bounds.end, wake)?;
            }
            Ok((bounds, plan))
        });
        match begun {
            Ok((bounds, Some(plan))) => PartitionFetch::Begun(FetchLock::new(partition, plan), bounds),
            // The new leader does not know yet which records are committed.
            Ok((_, None)) | Err(ErrorCode::OffsetNotAvailable) => PartitionFetch::Idle,
            Err(code) => {
                partition.close_if_outdated();
                self.refused(key, code)
            }
        }
    }

    fn admit(
        &self,
        partition: &LedSharePartition,
        wake: Option<WakeAt<'_>>,
    ) -> Result<ReadBounds, ErrorCode> {
        let reader = Reader {
            leader_epoch: Some(partition.leadership().epoch),
            any_replica: false,
            read_committed: self.session.group().settings().read_committed,
        };
        partition.replica().admit_fetch(reader, wake)
    }

    /// Calls `wake` when there are readable records from `end` on.
    fn await_records(
        &self,
        partition: &LedSharePartition,
        end: Offset,
        wake: &Arc<dyn Wake>,
    ) -> Result<(), ErrorCode> {
        let at = WakeAt {
            offset: end,
            always: false,
            wake,
        };
        // Without a registration, there are some already.
        if self.admit(partition, Some(at))?.end > end {
            wake.wake();
        }
        Ok(())
    }

    fn refused(&self, key: TopicIdPartition, code: ErrorCode) -> PartitionFetch {
        let replica = self.context().partitions.get(key);
        if let Some(replica) = &replica {
            replica.count(|traffic| {
                traffic.share_fetch_requests.add(1);
                traffic.failed_share_fetch_requests.add(1);
            });
        }
        PartitionFetch::Failed(match code {
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => {
                ShareFetchPartitionReply {
                    current_leader: replica.map(|replica| leader_hint(&replica)),
                    ..failed(ErrorCode::NotLeaderOrFollower)
                }
            }
            code => failed(code),
        })
    }

    fn records_max(&self) -> usize {
        usize::try_from(self.request.records_max).unwrap_or(usize::MAX)
    }

    /// The partitions that the fetch needs, and whose next records only the object store has.
    fn remote_reads(&self, fetches: &[PartitionFetch]) -> Vec<RemoteRead> {
        let mut records_max = self.records_max();
        let needed = begun(fetches).filter_map(|(lock, bounds)| {
            let wanted = WantedBatches {
                plan: lock.plan,
                records_max,
                end: bounds.end,
                bytes_max: self.max_bytes,
                min_one: true,
                decompressed_max: 0,
            };
            records_max -= wanted.readable_offsets();
            let (partition, offset) = (lock.partition().replica(), lock.plan.offset);
            (wanted.records_max > 0 && partition.needs_object_store(offset)).then(|| RemoteRead {
                partition: partition.clone(),
                offset,
                max_bytes: lock.partition().reader().estimate_bytes(&wanted),
                read_committed: self.session.group().settings().read_committed,
            })
        });
        needed.collect()
    }

    /// Reads the partitions whose fetch has begun, until there are enough records or `bytes_max` bytes. Without
    /// `remote`, it reads only from memory, and `None` means that the records are not there.
    fn read(
        &self,
        fetches: &[PartitionFetch],
        bytes_max: usize,
        remote: Option<&RemoteOutcomes>,
    ) -> Option<ReadPartitions> {
        let read_committed = self.session.group().settings().read_committed;
        let (mut records_max, mut bytes) = (self.records_max(), 0);
        let mut all = ReadPartitions::default();
        for (lock, bounds) in begun(fetches) {
            if remote.is_none() && lock.plan.keys_from.is_some() {
                return None;
            }
            let wanted = WantedBatches {
                plan: lock.plan,
                records_max,
                end: bounds.end,
                bytes_max: bytes_max.saturating_sub(bytes),
                min_one: bytes == 0,
                decompressed_max: decompressed_bytes_max(lock.partition().replica()),
            };
            let replica = lock.partition().replica();
            let source = remote.map_or(Source::Memory, |remote| Source::Files(remote.get(replica)));
            let read = lock.partition().reader().read(&wanted, |offset, max_bytes| {
                let step = PartitionRead {
                    offset,
                    last_fetched_epoch: None,
                    read_committed,
                    max_bytes,
                    min_one: true,
                };
                let part = replica.read(bounds.fetch, &step, source)?;
                all.is_late |= part.as_ref().is_some_and(|part| part.is_late);
                Ok(part)
            });
            let read = match read.transpose()? {
                // The log start offset has moved up since the fetch began.
                Err(ErrorCode::OffsetOutOfRange) => Ok(ReadBatches::default()),
                read => read,
            };
            if let Ok(read) = &read {
                records_max = records_max.saturating_sub(wanted.offsets_in(&read.pieces));
                bytes += read.len();
                all.has_more |= read
                    .fetched
                    .last()
                    .is_none_or(|batch| batch.last_offset + 1 < bounds.end);
            }
            all.batches.push(read);
        }
        Some(all)
    }

    /// Locks records for the consumer and answers, unless the fetch must wait.
    fn finish(
        &self,
        fetches: Vec<PartitionFetch>,
        read: ReadPartitions,
        memory: Option<ReplyMemory>,
        wake: &Arc<dyn Wake>,
    ) -> Attempt {
        let ReadPartitions {
            batches, has_more, ..
        } = read;
        let bytes = bytes_in(&batches);
        // The reply would not grow if the fetch waited.
        let min_bytes = if has_more { 1 } else { self.min_bytes.max(1) };
        let has_failed = batches.iter().any(Result::is_err)
            || fetches
                .iter()
                .any(|fetch| matches!(fetch, PartitionFetch::Failed(_)));
        let must_answer = has_failed || self.is_expired();
        if bytes < min_bytes && !must_answer {
            for fetch in fetches {
                if let PartitionFetch::Begun(lock, bounds) = fetch {
                    let partition = lock.partition().clone();
                    lock.wait(wake);
                    // If the partition has another leader now, the next attempt returns the error.
                    let _ = self.await_records(&partition, bounds.end, wake);
                }
            }
            return Attempt::Waits;
        }
        let memory = match memory {
            Some(reserved) => Some(reserved),
            None if bytes <= SMALL_REPLY_BYTES => None,
            None => match self.replies.try_reserve(bytes) {
                None => return Attempt::NeedsDisk(self.remote_reads(&fetches)),
                reserved => reserved,
            },
        };
        let mut fetched = self.acquire(fetches, batches);
        if fetched.payload.is_empty() && !must_answer {
            // These records were not for consumers, but later ones may be.
            wake.wake();
            return Attempt::Waits;
        }
        fetched.memory = memory;
        self.answer(fetched);
        Attempt::Answered
    }

    /// The first partitions are served first.
    fn acquire(&self, fetches: Vec<PartitionFetch>, batches: Vec<PartitionBatches>) -> FetchedRecords {
        let mut request = self.request;
        let mut fetched = FetchedRecords::default();
        let mut batches = batches.into_iter();
        for fetch in fetches {
            let reply = match fetch {
                PartitionFetch::Failed(reply) => reply,
                PartitionFetch::Idle => ShareFetchPartitionReply::default(),
                PartitionFetch::Begun(lock, bounds) => match batches.next() {
                    Some(Ok(read)) if request.records_max > 0 => {
                        let partition = lock.partition().clone();
                        let acquired = lock.acquire(&self.session, &request, &read.fetched);
                        request.records_max = request.records_max.saturating_sub(records(&acquired));
                        let last = acquired.last().map(|records| records.last_offset);
                        if let Some(last) = last {
                            partition.reader().delivered(&read, last);
                        }
                        // Without a batch, the reply had no room for the partition.
                        fetched.has_more |=
                            read.fetched.is_empty() || last.is_some_and(|last| last + 1 < bounds.end);
                        served(
                            &partition,
                            &acquired,
                            read.payload(&acquired),
                            &mut fetched.payload,
                        )
                    }
                    Some(Err(code)) => failed(code),
                    _ => {
                        fetched.has_more = true;
                        ShareFetchPartitionReply::default()
                    }
                },
            };
            fetched.partitions.push(reply);
        }
        fetched
    }

    fn answer(&self, records: FetchedRecords) {
        let (now, waited_until) = (self.context().now(), Mono(self.waited_until.load(Relaxed)));
        let micros = |from: Mono, to: Mono| u64::try_from(to.since(from).as_micros()).unwrap_or(u64::MAX);
        let times = FetchTimes {
            received_ns: self.received.0,
            wait_us: micros(self.received, waited_until),
            read_us: micros(waited_until, now),
        };
        self.reply.fetched(records, times);
    }
}

/// What an attempt has read from disk.
pub(super) struct DiskAttempt {
    fetches: Vec<PartitionFetch>,
    read: ReadPartitions,
}

impl DiskAttempt {
    /// Number of bytes that were read.
    pub(super) fn bytes(&self) -> usize {
        bytes_in(&self.read.batches)
    }
}

/// What was read from the partitions whose fetch has begun.
#[derive(Default)]
struct ReadPartitions {
    batches: Vec<PartitionBatches>,
    /// The object store has not returned some of the records in time.
    is_late: bool,
    /// The partitions have records after those that were read.
    has_more: bool,
}

fn bytes_in(batches: &[PartitionBatches]) -> usize {
    batches.iter().flatten().map(ReadBatches::len).sum()
}

fn begun(fetches: &[PartitionFetch]) -> impl Iterator<Item = (&FetchLock, &ReadBounds)> {
    fetches.iter().filter_map(|fetch| match fetch {
        PartitionFetch::Begun(lock, bounds) => Some((lock, bounds)),
        _ => None,
    })
}

fn failed(code: ErrorCode) -> ShareFetchPartitionReply {
    ShareFetchPartitionReply {
        error: code as i32,
        ..Default::default()
    }
}

fn records(acquired: &[AcquiredRecords]) -> u32 {
    let count = acquired
        .iter()
        .map(|records| records.last_offset - records.first_offset + 1);
    u32::try_from(count.sum::<i64>()).unwrap_or(u32::MAX)
}

/// Adds the records of a partition to the reply.
fn served(
    partition: &LedSharePartition,
    acquired: &[AcquiredRecords],
    records: Payload,
    payload: &mut Payload,
) -> ShareFetchPartitionReply {
    let length = records.len();
    partition.replica().count(|traffic| {
        traffic.share_fetch_requests.add(1);
        traffic.bytes_out.add(u64::try_from(length).unwrap_or(u64::MAX));
    });
    records.for_each(|piece| payload.push(piece));
    ShareFetchPartitionReply {
        length: u32::try_from(length).unwrap_or(u32::MAX),
        acquired: acquired
            .iter()
            .map(|records| v1::AcquiredRecords {
                first_offset: records.first_offset,
                last_offset: records.last_offset,
                delivery_count: records.delivery_count.into(),
            })
            .collect(),
        ..Default::default()
    }
}
