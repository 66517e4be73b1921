//! Compares a compacted log with a list of records, some of them in transactions, under random operations and crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use strom_log::*;
use strom_records::{
    BatchBuilder, BatchIter, Codec, Compression, ControlMarker, MAX_DECOMPRESSED_BYTES, MarkerKind, NewRecord,
};
use strom_types::{BrokerEpoch, Offset, ProducerEpoch, ProducerId, WallMs};

use crate::support::*;

#[derive(Clone, Debug)]
enum Op {
    /// Keys with the lengths of their values. Length 0 is a tombstone. The batch may be in a producer's transaction.
    Append(Vec<(u8, usize)>, Codec, Option<u8>),
    EndTransaction {
        producer: u8,
        kind: MarkerKind,
        /// Whether the next transaction has a new epoch.
        bumps_epoch: bool,
    },
    Write,
    Flush,
    Housekeep,
    /// The high watermark advances to the durable offset.
    Commit,
    Compact {
        later_ms: i64,
        min_lag_ms: i64,
        slots: usize,
        may_drop_tombstones: bool,
    },
    Truncate(u16),
    StartOver,
    SetStart(u16),
    Restart,
    Kill,
    PowerLoss(u64),
}

fn op() -> impl Strategy<Value = Op> {
    let value = prop_oneof![1 => Just(0usize), 4 => 1..300usize];
    let codec = prop::sample::select(vec![Codec::None, Codec::None, Codec::Lz4]);
    let lag = prop_oneof![Just(0i64), 1..800i64];
    prop_oneof![
        14 => (prop::collection::vec((0..6u8, value), 1..4), codec, prop::option::of(0..3u8))
            .prop_map(|(records, codec, producer)| Op::Append(records, codec, producer)),
        7 => (0..3u8, prop::sample::select(vec![MarkerKind::Abort, MarkerKind::Commit]), any::<bool>())
            .prop_map(|(producer, kind, bumps_epoch)| Op::EndTransaction { producer, kind, bumps_epoch }),
        4 => Just(Op::Write),
        5 => Just(Op::Flush),
        4 => Just(Op::Housekeep),
        5 => Just(Op::Commit),
        8 => (0..400i64, lag, 2..12usize, any::<bool>()).prop_map(
            |(later_ms, min_lag_ms, slots, may_drop_tombstones)| Op::Compact {
                later_ms,
                min_lag_ms,
                slots,
                may_drop_tombstones
            }
        ),
        2 => any::<u16>().prop_map(Op::Truncate),
        1 => Just(Op::StartOver),
        1 => any::<u16>().prop_map(Op::SetStart),
        1 => Just(Op::Restart),
        1 => Just(Op::Kill),
        2 => any::<u64>().prop_map(Op::PowerLoss),
    ]
}

/// Makes consumers read from files. Memory would still have the old batches.
fn from_files() -> LogDirConfig {
    LogDirConfig {
        tail_cache_bytes_max: 0,
        ..with_wal()
    }
}

struct Control(bool);

impl CompactionControl for Control {
    fn proceed(&self, _bytes: u64) -> bool {
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        self.0
    }
}

type Record = (u8, Option<Vec<u8>>);

struct Transaction {
    producer: u8,
    records: BTreeSet<Offset>,
    marker: Option<(Offset, MarkerKind)>,
}

struct World {
    disk: FaultStorage,
    dir: Option<LogDir>,
    log: Arc<Log>,
    /// All records that were appended and not truncated.
    records: BTreeMap<Offset, Record>,
    /// Transactions by their first offsets.
    transactions: BTreeMap<Offset, Transaction>,
    /// Timestamps of batches by their first offsets.
    appended_ms: BTreeMap<Offset, i64>,
    high_watermark: Offset,
    /// Records from this offset on have not been compacted yet.
    untouched: Offset,
    epoch: i32,
    now: i64,
    serial: u8,
}

impl World {
    fn new() -> Self {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, from_files());
        World {
            log: dir.log(id(0), "t", small()).unwrap(),
            dir: Some(dir),
            disk,
            records: BTreeMap::new(),
            transactions: BTreeMap::new(),
            appended_ms: BTreeMap::new(),
            high_watermark: 0,
            untouched: 0,
            epoch: 0,
            now: 10_000,
            serial: 0,
        }
    }

    fn dir(&self) -> &LogDir {
        self.dir.as_ref().unwrap()
    }

    /// The producer's epoch and next sequence, as the producer and its coordinator know them.
    fn next_of(&self, producer: u8) -> (ProducerId, ProducerEpoch, i32) {
        let id = ProducerId(producer.into());
        let known = self.log.producer_state(id).unwrap();
        known.map_or((id, ProducerEpoch(0), 0), |known| {
            (id, known.producer_epoch, known.last_sequence + 1)
        })
    }

    fn open_transaction(&mut self, of: u8) -> Option<&mut Transaction> {
        let mut all = self.transactions.values_mut();
        all.find(|transaction| transaction.producer == of && transaction.marker.is_none())
    }

    fn end_transaction(&mut self, producer: u8, kind: MarkerKind, bumps_epoch: bool) {
        let (id, epoch, _) = self.next_of(producer);
        let epoch = ProducerEpoch(epoch.get() + i16::from(bumps_epoch));
        let marker = ControlMarker {
            kind,
            coordinator_epoch: 0,
        };
        let marker = marker.build(id, epoch, self.now).unwrap();
        let at = self
            .log
            .append_as_leader(marker, lead(self.epoch))
            .unwrap()
            .base_offset;
        self.appended_ms.insert(at, self.now);
        if let Some(transaction) = self.open_transaction(producer) {
            transaction.marker = Some((at, kind));
        }
    }

    fn append(&mut self, records: &[(u8, usize)], codec: Codec, producer: Option<u8>) {
        let mut builder = BatchBuilder::new().compression(Compression::of(codec));
        let base = self.log.log_end_offset();
        if let Some(producer) = producer {
            let (id, epoch, sequence) = self.next_of(producer);
            builder = builder.producer(id, epoch, sequence).transactional(true);
            let offsets = (base..).take(records.len());
            match self.open_transaction(producer) {
                Some(transaction) => transaction.records.extend(offsets),
                None => {
                    let begun = Transaction {
                        producer,
                        records: offsets.collect(),
                        marker: None,
                    };
                    self.transactions.insert(base, begun);
                }
            }
        }
        for (at, (key, len)) in (base..).zip(records) {
            self.serial = self.serial.wrapping_add(1);
            let value = (*len > 0).then(|| vec![self.serial; *len]);
            let record = NewRecord {
                timestamp: self.now,
                key: Some(&[*key]),
                value: value.as_deref(),
                headers: &[],
            };
            builder.push(&record).unwrap();
            self.records.insert(at, (*key, value));
        }
        let batch = builder.build().unwrap();
        let info = self.log.append_as_leader(batch, lead(self.epoch)).unwrap();
        assert_eq!(info.base_offset, base);
        self.appended_ms.insert(base, self.now);
    }

    fn compact(&mut self, min_compaction_lag_ms: i64, slots: usize, may_drop_tombstones: bool) {
        let terms = CompactionTerms {
            config: CompactionConfig {
                min_cleanable_dirty_ratio: 0.0,
                min_compaction_lag_ms,
                max_compaction_lag_ms: i64::MAX,
                delete_retention_ms: 300,
            },
            below: self.high_watermark,
            now: WallMs(self.now),
            hold: strom_types::ExpiryHold::None,
            cluster_time: None,
            may_drop_tombstones,
        };
        let memory = CompactionMemory {
            keys_bytes_max: slots * 24,
            load_factor: 0.9,
            io_bytes: 0,
        };
        self.log.dirtiness(&terms).unwrap();
        self.log
            .compact(&terms, memory, &Control(may_drop_tombstones))
            .unwrap();
        let mut batches = self.appended_ms.iter();
        let too_young = batches.find(|(_, at)| **at > self.now - min_compaction_lag_ms);
        let reached = too_young.map_or(self.high_watermark, |(base, _)| self.high_watermark.min(*base));
        self.untouched = self.untouched.max(reached);
    }

    fn cut_end(&mut self, end: Offset) {
        self.records.split_off(&end);
        self.appended_ms.split_off(&end);
        self.transactions.split_off(&end);
        for transaction in self.transactions.values_mut() {
            transaction.records.split_off(&end);
            transaction.marker = transaction.marker.filter(|(at, _)| *at < end);
        }
        self.untouched = self.untouched.min(end);
    }

    fn reopen(&mut self, disk: FaultStorage, known: Offset) {
        // A log without records on the disk does not exist after the restart.
        let is_empty = known <= self.log.log_start_offset();
        self.dir = None;
        self.disk = disk;
        let (dir, _) = on(&self.disk, from_files());
        self.log = dir.log(id(0), "t", small()).unwrap();
        self.dir = Some(dir);
        assert!(self.log.quarantined().is_none(), "{:?}", self.log.quarantined());
        let end = self.log.log_end_offset();
        assert!(
            is_empty || end >= known,
            "{known} was safe, the log ends at {end}"
        );
        self.cut_end(end);
        self.high_watermark = self.high_watermark.min(end);
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Append(records, codec, producer) => self.append(records, *codec, *producer),
            Op::EndTransaction {
                producer,
                kind,
                bumps_epoch,
            } => self.end_transaction(*producer, *kind, *bumps_epoch),
            Op::Write => self.dir().write_round(),
            Op::Flush => self.dir().flush_round(),
            Op::Housekeep => self.dir().housekeep().unwrap(),
            // After a crash, fewer records count as durable at first.
            Op::Commit => self.high_watermark = self.high_watermark.max(self.log.durable_offset()),
            Op::Compact {
                later_ms,
                min_lag_ms,
                slots,
                may_drop_tombstones,
            } => {
                self.now += later_ms;
                self.compact(*min_lag_ms, *slots, *may_drop_tombstones);
            }
            Op::Truncate(to) => {
                let room = self.log.log_end_offset() - self.high_watermark;
                let end = self
                    .log
                    .truncate_to(self.high_watermark + i64::from(*to) % (room + 1))
                    .unwrap();
                assert!(end >= self.high_watermark);
                self.cut_end(end);
                self.epoch += 1;
            }
            Op::StartOver => {
                let end = self.log.log_end_offset();
                self.log.truncate_fully_and_start_at(end).unwrap();
                self.records.clear();
                self.transactions.clear();
                self.appended_ms.clear();
                self.high_watermark = end;
            }
            Op::SetStart(at) => {
                let start = self.log.log_start_offset();
                let room = (self.high_watermark - start).max(0);
                self.log
                    .set_log_start_offset(start + i64::from(*at) % (room + 1))
                    .unwrap();
            }
            Op::Restart => {
                self.dir().close(BrokerEpoch(1)).unwrap();
                let disk = self.disk.after_kill();
                self.reopen(disk, self.log.log_end_offset());
            }
            Op::Kill => {
                let disk = self.disk.after_kill();
                self.reopen(disk, self.log.written_offset());
            }
            Op::PowerLoss(seed) => {
                let disk = self.disk.after_power_loss(*seed);
                self.reopen(disk, self.log.durable_offset());
            }
        }
    }

    /// The last stable offset must lie between two bounds. After records were deleted and a restart, the log may not
    /// know where a transaction began.
    fn check_last_stable_offset(&self, log: &Log) -> Offset {
        let (start, high_watermark) = (log.log_start_offset(), self.high_watermark);
        let stable = log.last_stable_offset(high_watermark).unwrap();
        let mut least = high_watermark;
        let mut most = high_watermark;
        for (first, transaction) in &self.transactions {
            if transaction.marker.is_none_or(|(at, _)| at >= high_watermark) {
                least = least.min(*first.max(&start));
                most = most.min(*transaction.records.range(start..).next().unwrap_or(&most));
            }
        }
        assert!(
            (least..=most).contains(&stable),
            "{stable} is not in {least}..={most}"
        );
        stable
    }

    fn is_aborted(&self, offset: Offset) -> bool {
        let mut all = self.transactions.values();
        let of = all.find(|transaction| transaction.records.contains(&offset));
        of.and_then(|transaction| transaction.marker)
            .is_some_and(|(_, kind)| kind == MarkerKind::Abort)
    }

    fn check(&self) {
        let start = self.log.log_start_offset();
        let stable = self.check_last_stable_offset(&self.log);
        let mut found: BTreeMap<Offset, Record> = BTreeMap::new();
        for (.., bytes) in read_all(&self.log, self.log.log_end_offset(), 700) {
            found.extend(records_of(bytes, |_| true));
        }
        let found = found.split_off(&start);
        for (offset, record) in &found {
            assert_eq!(self.records.get(offset), Some(record), "the record at {offset}");
        }
        for (offset, record) in self.records.range(start.max(self.untouched.min(stable))..) {
            assert_eq!(
                found.get(offset),
                Some(record),
                "{offset} must not be compacted yet"
            );
        }
        let counts = |(offset, _): &(&Offset, &Record)| **offset < stable && !self.is_aborted(**offset);
        let counting = |records: &BTreeMap<Offset, Record>| -> BTreeMap<Offset, Record> {
            let counting = records.range(start..).filter(counts);
            counting
                .map(|(offset, record)| (*offset, record.clone()))
                .collect()
        };
        let seen = read_committed(&self.log, stable);
        assert_eq!(seen, counting(&found), "records for read_committed consumers");
        let wanted = counting(&self.records);
        let last = |records: &BTreeMap<Offset, Record>, key: u8| {
            let mut of_key = records.iter().rev().filter(|(_, record)| record.0 == key);
            of_key.next().map(|(offset, record)| (*offset, record.1.clone()))
        };
        for key in 0..6 {
            match (last(&wanted, key), last(&seen, key)) {
                // A tombstone may be dropped, together with all older records.
                (Some((_, None)), None) => {}
                (want, seen) => assert_eq!(seen, want, "the last value of {key}"),
            }
        }
    }

    /// Builds a new replica from what is left of the log.
    fn check_new_replica(&self) {
        let all = read_all(&self.log, self.log.log_end_offset(), 700);
        let Some((base, ..)) = all.first() else {
            return;
        };
        let replica = self.dir().log(id(1), "t", small()).unwrap();
        replica.truncate_fully_and_start_at(*base).unwrap();
        for (.., bytes) in &all {
            replica.append_as_follower(bytes, follow(self.epoch)).unwrap();
        }
        let start = self.log.log_start_offset();
        replica.set_log_start_offset(start.max(*base)).unwrap();
        let stable = self.check_last_stable_offset(&replica);
        let stable = stable.min(self.check_last_stable_offset(&self.log));
        assert_eq!(
            read_committed(&replica, stable),
            read_committed(&self.log, stable)
        );
    }
}

/// The records of the batches for which `pass` is true.
fn records_of(
    bytes: bytes::Bytes,
    mut pass: impl FnMut(&strom_records::Batch) -> bool,
) -> BTreeMap<Offset, Record> {
    let mut found: BTreeMap<Offset, Record> = BTreeMap::new();
    for batch in BatchIter::new(bytes) {
        let batch = batch.unwrap();
        if !pass(&batch) || batch.header.is_control() {
            continue;
        }
        for record in batch.records(MAX_DECOMPRESSED_BYTES).unwrap() {
            let record = record.unwrap();
            assert!(
                found
                    .last_key_value()
                    .is_none_or(|(last, _)| *last < record.offset)
            );
            let key = record.key.unwrap()[0];
            found.insert(record.offset, (key, record.value.map(Vec::from)));
        }
    }
    found
}

/// What a consumer with `read_committed` reads.
fn read_committed(log: &Log, stable: Offset) -> BTreeMap<Offset, Record> {
    let start = log.log_start_offset();
    let (mut found, mut from) = (BTreeMap::new(), start);
    loop {
        let chunk = log.read(from, 300, stable, true).unwrap();
        if chunk.records.is_empty() {
            return found.split_off(&start);
        }
        let aborted = log.aborted_transactions(from, chunk.next_offset).unwrap();
        assert!(aborted.is_sorted_by_key(|txn| txn.first_offset));
        let mut aborted = aborted.into_iter().peekable();
        let mut under_way = BTreeSet::new();
        found.extend(records_of(chunk.records, |batch| {
            let header = &batch.header;
            while let Some(txn) = aborted.next_if(|txn| txn.first_offset <= header.last_offset()) {
                under_way.insert(txn.producer_id);
            }
            let is_abort = ControlMarker::of(batch).is_ok_and(|marker| marker.kind == MarkerKind::Abort);
            if is_abort {
                under_way.remove(&header.producer_id);
            }
            !header.is_transactional() || !under_way.contains(&header.producer_id)
        }));
        from = chunk.next_offset;
    }
}

/// Number of cases. Set `PROPTEST_CASES` for more.
fn cases() -> u32 {
    std::env::var("PROPTEST_CASES")
        .ok()
        .and_then(|cases| cases.parse().ok())
        .unwrap_or(300)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_compacted_log_has_the_last_value_of_each_key(ops in prop::collection::vec(op(), 1..80)) {
        let mut world = World::new();
        for op in &ops {
            world.run(op);
            world.check();
        }
        world.check_new_replica();
    }
}
