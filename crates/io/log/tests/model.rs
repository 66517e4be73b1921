//! Runs random operations on a log and compares what it returns with a plain list of batches.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use strom_log::*;
use strom_records::{BatchBuilder, BatchHeader};
use strom_types::{BrokerEpoch, LeaderEpoch, Offset, WallMs};

use crate::support::*;

#[derive(Clone, Debug)]
enum Op {
    Append {
        count: i64,
        size: usize,
        shared: bool,
    },
    Follow {
        batches: usize,
        count: i64,
        size: usize,
    },
    /// Offsets that a compacted leader has no records for.
    Gap(i64),
    NewEpoch,
    NewEpochInRound,
    Write,
    Flush,
    Housekeep,
    Read {
        from: u16,
        max: usize,
        bound: u16,
    },
    Truncate(u16),
    StartOver(u16),
    CutBelowStart(u16),
    Retain {
        ms: Option<i64>,
        bytes: Option<u64>,
        committed: u16,
    },
    RollIfDue,
    SetStart(u16),
    Restart,
    Kill,
    PowerLoss(u64),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        8 => (1..5i64, 0..200usize, any::<bool>()).prop_map(|(count, size, shared)| Op::Append { count, size, shared }),
        4 => (1..6usize, 1..4i64, 0..120usize)
            .prop_map(|(batches, count, size)| Op::Follow { batches, count, size }),
        1 => (1..9i64).prop_map(Op::Gap),
        1 => Just(Op::NewEpoch),
        2 => Just(Op::NewEpochInRound),
        5 => Just(Op::Write),
        4 => Just(Op::Flush),
        2 => Just(Op::Housekeep),
        6 => (any::<u16>(), 0..2_000usize, any::<u16>()).prop_map(|(from, max, bound)| Op::Read { from, max, bound }),
        2 => any::<u16>().prop_map(Op::Truncate),
        1 => (0..20u16).prop_map(Op::StartOver),
        1 => (1..20u16).prop_map(Op::CutBelowStart),
        3 => (prop::option::of(0..60i64), prop::option::of(0..6_000u64), any::<u16>())
            .prop_map(|(ms, bytes, committed)| Op::Retain { ms, bytes, committed }),
        1 => Just(Op::RollIfDue),
        1 => any::<u16>().prop_map(Op::SetStart),
        1 => Just(Op::Restart),
        1 => Just(Op::Kill),
        1 => any::<u64>().prop_map(Op::PowerLoss),
    ]
}

struct World {
    disk: FaultStorage,
    dir: Option<LogDir>,
    log: Arc<Log>,
    config: LogConfig,
    dir_config: LogDirConfig,
    /// The base offset, the last offset, and the batch as the log must return it.
    batches: Vec<(Offset, Offset, Bytes)>,
    epochs: Vec<(i32, Offset)>,
    epoch: i32,
    start: Offset,
    end: Offset,
    serial: u8,
}

impl World {
    fn new(config: LogConfig, dir_config: LogDirConfig) -> Self {
        let disk = FaultStorage::default();
        let (dir, _) = on(&disk, dir_config.clone());
        let log = dir.log(id(0), "t", config).unwrap();
        World {
            disk,
            dir: Some(dir),
            log,
            config,
            dir_config,
            batches: Vec::new(),
            epochs: Vec::new(),
            epoch: 0,
            start: 0,
            end: 0,
            serial: 0,
        }
    }

    fn dir(&self) -> &LogDir {
        self.dir.as_ref().unwrap()
    }

    fn placed(&mut self, count: i64, size: usize) -> Bytes {
        self.serial = self.serial.wrapping_add(1);
        let builder = BatchBuilder::new()
            .base_offset(self.end)
            .leader_epoch(LeaderEpoch(self.epoch));
        let batch = fill_batch(builder, count, size, 1_000 + self.end, self.serial);
        self.note_epoch();
        self.batches.push((self.end, self.end + count - 1, batch.clone()));
        self.end += count;
        batch
    }

    fn note_epoch(&mut self) {
        if self.epochs.last().is_none_or(|(epoch, _)| *epoch < self.epoch) {
            self.epochs.retain(|(_, start)| *start < self.end);
            self.epochs.push((self.epoch, self.end));
        }
    }

    fn pick(&self, of: u16) -> Offset {
        self.start + i64::from(of) % (self.end - self.start + 1)
    }

    fn cut_end(&mut self, end: Offset) {
        self.batches.retain(|(_, last, _)| *last < end);
        self.end = end;
        self.epochs.retain(|(_, start)| *start < end);
    }

    fn start_over(&mut self, at: Offset) {
        self.batches.clear();
        self.epochs.clear();
        (self.start, self.end) = (at, at);
    }

    fn cut_start(&mut self, start: Offset) {
        self.start = start;
        self.batches.retain(|(_, last, _)| *last >= start);
        let gone = self
            .epochs
            .iter()
            .filter(|(_, at)| *at <= start)
            .count()
            .saturating_sub(1);
        self.epochs.drain(..gone);
        if let Some((_, at)) = self.epochs.first_mut() {
            *at = (*at).max(start);
        }
    }

    /// A truncation into a gap leaves an empty batch.
    fn note_filled_gap(&mut self, end: Offset) {
        let last = self.batches.last().map_or(self.start, |(_, last, _)| last + 1);
        if last < end && self.batches.len() < read_all(&self.log, end, 500).len() {
            let filled = read_all(&self.log, end, 500).pop().unwrap();
            assert_eq!(
                (filled.1, BatchHeader::parse(&filled.2).unwrap().record_count),
                (end - 1, 0)
            );
            if self.epochs.is_empty() {
                // It has the epoch of the batch before it, which may lie below the log start.
                let epoch = BatchHeader::parse(&filled.2).unwrap().partition_leader_epoch;
                self.epochs.push((epoch.get(), filled.0.max(self.start)));
            }
            self.batches.push(filled);
        }
    }

    fn reopen(&mut self) {
        let (dir, _) = on(&self.disk, self.dir_config.clone());
        self.log = dir.log(id(0), "t", self.config).unwrap();
        self.dir = Some(dir);
        assert!(self.log.quarantined().is_none(), "{:?}", self.log.quarantined());
    }

    /// After a crash, everything durable is there, and a prefix of the rest.
    fn recovered(&mut self, durable: Offset) {
        self.reopen();
        let end = self.log.log_end_offset();
        assert!(
            durable <= end && end <= self.end,
            "durable {durable}, recovered {end}, had {}",
            self.end
        );
        // An epoch assigned at the very end may or may not have reached the disk.
        self.batches.retain(|(_, last, _)| *last < end);
        self.end = end;
        self.epochs = self
            .log
            .epoch_entries()
            .unwrap()
            .iter()
            .map(|(e, at)| (e.get(), *at))
            .collect();
        for (base, _, bytes) in &self.batches {
            let epoch = BatchHeader::parse(bytes).unwrap().partition_leader_epoch.get();
            let known = self
                .epochs
                .iter()
                .rev()
                .find(|(_, at)| at <= base.max(&self.start))
                .map(|(e, _)| *e);
            assert_eq!(
                known,
                Some(epoch),
                "epoch of the batch at {base}: {:?}",
                self.epochs
            );
        }
    }

    fn run(&mut self, op: &Op) {
        match *op {
            Op::Append { count, size, shared } => {
                let placed = self.placed(count, size);
                let (_, _, unplaced) = (
                    0,
                    0,
                    fill_batch(
                        BatchBuilder::new(),
                        count,
                        size,
                        1_000 + self.end - count,
                        self.serial,
                    ),
                );
                let keep = shared.then(|| unplaced.clone());
                let info = self.log.append_as_leader(unplaced, lead(self.epoch)).unwrap();
                assert_eq!(
                    (info.base_offset, info.last_offset + 1),
                    (self.end - count, self.end)
                );
                assert_eq!(
                    self.log
                        .read(info.base_offset, 1, self.end, true)
                        .unwrap()
                        .records,
                    placed
                );
                drop(keep);
            }
            Op::Follow { batches, count, size } => {
                let all: Vec<u8> = (0..batches).flat_map(|_| self.placed(count, size)).collect();
                self.log
                    .append_as_follower(&all.into(), follow(self.epoch))
                    .unwrap();
            }
            Op::Gap(len) => {
                self.end += len;
                let batch = self.placed(2, 30);
                self.log.append_as_follower(&batch, follow(self.epoch)).unwrap();
            }
            Op::NewEpoch => {
                self.epoch += 1;
                self.note_epoch();
                self.log.assign_epoch_start(LeaderEpoch(self.epoch)).unwrap();
            }
            Op::NewEpochInRound => {
                self.epoch += 1;
                let end = self.end;
                self.note_epoch();
                let epoch = LeaderEpoch(self.epoch);
                self.log.begin(Mutation::AssignEpoch(epoch));
                self.dir().mutation_round();
                assert_eq!(self.log.latest_epoch(), epoch);
                assert_eq!(self.log.end_offset_for_epoch(epoch).unwrap(), Some((epoch, end)));
            }
            Op::Write => self.dir().write_round(),
            Op::Flush => self.dir().flush_round(),
            Op::Housekeep => self.dir().housekeep().unwrap(),
            Op::Read { from, max, bound } => self.read(self.pick(from), max, self.pick(bound)),
            Op::Truncate(to) => {
                let to = self.pick(to);
                let cut = self
                    .batches
                    .iter()
                    .find(|(_, last, _)| *last >= to)
                    .map_or(to, |(base, _, _)| *base);
                let wanted = if cut > to { to } else { cut.min(self.end) };
                let cut = self.log.truncate_to(to).unwrap();
                // A gap at the start stays only if its epoch is known, perhaps from a batch below the log start.
                let has_epoch = self.epochs.iter().any(|(_, start)| *start < wanted);
                assert!(
                    cut == wanted || (!has_epoch && cut == self.start.min(wanted)),
                    "{cut} instead of {wanted}"
                );
                if cut < self.start {
                    return self.start_over(cut);
                }
                self.cut_end(cut);
                self.note_filled_gap(cut);
                self.epoch += 1;
            }
            Op::StartOver(beyond) => {
                let at = self.end + i64::from(beyond);
                self.log.truncate_fully_and_start_at(at).unwrap();
                self.start_over(at);
            }
            Op::CutBelowStart(by) => {
                let at = (self.start - i64::from(by)).max(0);
                if at < self.start {
                    assert_eq!(self.log.truncate_to(at).unwrap(), at);
                    self.start_over(at);
                }
            }
            Op::Retain { ms, bytes, committed } => {
                self.retain(Retention { ms, bytes }, self.pick(committed));
            }
            Op::RollIfDue => {
                self.log.roll_if_due(true, WallMs(i64::MAX)).unwrap();
            }
            Op::SetStart(at) => {
                let at = self.pick(at);
                assert_eq!(self.log.set_log_start_offset(at).unwrap(), at);
                self.cut_start(at);
            }
            Op::Restart => {
                self.dir.take().unwrap().close(BrokerEpoch(1)).unwrap();
                let on_disk = self.disk.after_kill();
                self.disk = on_disk;
                self.reopen();
                // A log without a single record has nothing on the disk.
                if self.batches.is_empty() {
                    self.forget();
                }
            }
            Op::Kill => {
                let written = self.log.written_offset();
                self.dir = None;
                self.disk = self.disk.after_kill();
                if self.nothing_on_disk() {
                    self.reopen();
                    return self.forget();
                }
                self.recovered(written);
            }
            Op::PowerLoss(seed) => {
                let durable = self.log.durable_offset();
                self.dir = None;
                self.disk = self.disk.after_power_loss(seed);
                if self.nothing_on_disk() {
                    self.reopen();
                    return self.forget();
                }
                self.recovered(durable);
            }
        }
        assert_eq!(
            (self.log.log_start_offset(), self.log.log_end_offset()),
            (self.start, self.end)
        );
        let entries = self.log.epoch_entries().unwrap();
        let mut entries: Vec<_> = entries.iter().map(|(e, at)| (e.get(), *at)).collect();
        if self.epochs.is_empty() {
            // Everything that is left may lie below the log start, which this model does not see.
            entries.retain(|(epoch, at)| *at != self.start || *epoch >= self.epoch);
        }
        assert_eq!(self.by_batch(&entries), self.by_batch(&self.epochs));
    }

    fn retain(&mut self, keep: Retention, high_watermark: Offset) {
        // Each record is 1 ms newer than the one before it.
        let now = 1_000 + self.end;
        let may_be_due = self.log.may_be_due(keep, WallMs(now)).unwrap();
        let start = self.log.retain(keep, high_watermark, WallMs(now));
        assert!(may_be_due || start.is_none());
        if let Some(start) = start {
            let moved = self.dir().wait_for_log_starts(std::slice::from_ref(&self.log));
            assert_eq!(*moved[0].as_ref().unwrap(), start);
            assert!(start == self.start || start <= high_watermark);
            let gone = self
                .batches
                .iter()
                .filter(|(_, last, _)| *last < start && *last >= self.start);
            let too_old = |(_, last, batch): &(Offset, Offset, Bytes)| {
                // The batch that a truncation into a gap leaves has no records and no timestamp.
                let is_empty = BatchHeader::parse(batch).unwrap().record_count == 0;
                is_empty || keep.ms.is_some_and(|ms| now - (1_000 + last) > ms)
            };
            assert!(
                keep.bytes.is_some() || gone.clone().all(too_old),
                "{keep:?} at {now}, to {start}"
            );
            self.cut_start(start);
        }
        let left: usize = self.batches.iter().map(|(_, _, bytes)| bytes.len()).sum();
        if let Some(limit) = keep.bytes.filter(|_| high_watermark == self.end) {
            let most = limit + u64::from(self.config.segment_bytes);
            assert!(
                u64::try_from(left).unwrap() < most,
                "{left} bytes are left, {limit} wanted"
            );
        }
    }

    /// The batches at which epochs begin. It does not matter where in a gap an epoch begins, and an epoch without a
    /// batch counts only if it is the last one.
    fn by_batch(&self, epochs: &[(i32, Offset)]) -> Vec<(i32, Offset)> {
        let mut begun: Vec<(i32, Offset)> = Vec::new();
        for &(epoch, at) in epochs {
            let batch = self.batches.iter().find(|(_, last, _)| *last >= at);
            let first = batch.map_or(self.end, |(base, _, _)| *base);
            begun.retain(|(_, start)| *start < first);
            begun.push((epoch, first));
        }
        begun
    }

    fn nothing_on_disk(&self) -> bool {
        let path = root().join(id(0).to_string());
        let names = Storage::list(&self.disk, &path).unwrap_or_default();
        !names.iter().any(|entry| entry.name.ends_with(".log"))
            && (self.batches.is_empty() || self.log.durable_offset() <= self.start)
    }

    /// An empty log has left no trace, or only its start offset.
    fn forget(&mut self) {
        (self.start, self.end) = (self.log.log_start_offset(), self.log.log_end_offset());
        assert_eq!(self.start, self.end);
        self.batches.clear();
        self.epochs = self
            .log
            .epoch_entries()
            .unwrap()
            .iter()
            .map(|(e, at)| (e.get(), *at))
            .collect();
    }

    fn read(&self, from: Offset, max: usize, bound: Offset) {
        let chunk = self.log.read(from, max, bound, true).unwrap();
        let mut want: Vec<u8> = Vec::new();
        let mut next = from;
        for (_, last, bytes) in self.batches.iter().filter(|(_, last, _)| *last >= from) {
            if *last >= bound || (!want.is_empty() && want.len() + bytes.len() > max) {
                break;
            }
            want.extend_from_slice(bytes);
            next = last + 1;
        }
        let got = chunk.records;
        // A read may end early at a segment's end, or where memory begins.
        assert!(want.starts_with(&got), "from {from} to {bound}");
        assert!(
            !got.is_empty() || want.is_empty(),
            "from {from} to {bound}: nothing"
        );
        assert!(chunk.next_offset <= next.max(from));
    }

    fn check_all(&self) {
        assert_eq!(read_all(&self.log, self.end, 500), self.batches);
    }
}

/// Number of cases. Set `PROPTEST_CASES` for more.
fn cases() -> u32 {
    std::env::var("PROPTEST_CASES")
        .ok()
        .and_then(|cases| cases.parse().ok())
        .unwrap_or(400)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_log_is_a_list_of_batches(
        ops in prop::collection::vec(op(), 1..60),
        cache in prop::sample::select(vec![0usize, 600, 1 << 20]),
        files in prop::sample::select(vec![1usize, 100]),
        sync_mode in prop::sample::select(vec![SyncMode::EachFile, SyncMode::FileSystem]),
        base in prop::sample::select(vec![manual(), with_wal()]),
    ) {
        let config = LogConfig { segment_bytes: 1_200, index_interval_bytes: 150, ..LogConfig::default() };
        let dir_config =
            LogDirConfig { tail_cache_bytes_max: cache, open_files_idle_max: files, sync_mode, ..base };
        let mut world = World::new(config, dir_config);
        for op in &ops {
            world.run(op);
        }
        world.check_all();
        world.dir().write_round();
        world.check_all();
        world.dir().housekeep().unwrap();
        world.check_all();
        assert_eq!(world.dir().queued_bytes(), 0);
    }
}
