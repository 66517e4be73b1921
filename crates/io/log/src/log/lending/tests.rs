//! Lent ranges have the bytes that a read returns, and keep them.

use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::fs::{OFlags, fcntl_setfl};
use strom_datadriven::Random;
use strom_records::{BatchBuilder, NewRecord};
use strom_types::{LeaderEpoch, TopicId, TopicIdPartition, WallMs};

use super::*;
use crate::test_log::NullListener;
use crate::walk::{ReadRange, select};
use crate::{DiskStorage, FaultStorage, LeaderAppend, LogConfig, LogDir, LogDirConfig, Mutation, Storage};

const ALL: usize = 1 << 30;

struct Lender {
    dir: LogDir,
    log: Arc<Log>,
}

impl Lender {
    fn on_disk(path: &Path) -> Self {
        Self::on(Arc::new(DiskStorage::open(path).unwrap()), path)
    }

    fn on(storage: Arc<dyn Storage>, path: &Path) -> Self {
        Self::open(storage, path, true)
    }

    fn open(storage: Arc<dyn Storage>, path: &Path, lends_ranges: bool) -> Self {
        let config = LogDirConfig {
            threads: false,
            lends_ranges,
            disk_reserve_bytes: 0,
            wal_bytes_max: 0,
            ..LogDirConfig::default()
        };
        let dir = LogDir::open_on(storage, path, config, Arc::new(NullListener)).unwrap();
        let config = LogConfig {
            segment_bytes: 1 << 20,
            ..LogConfig::default()
        };
        let id = TopicIdPartition::new(TopicId::from_bytes([1; 16]), 0);
        let log = dir.log(id, "t", config).unwrap();
        Lender { dir, log }
    }

    /// Appends a batch of two records for each size, and leaves them only in the files.
    fn append(&self, sizes: impl IntoIterator<Item = usize>, byte: u8) {
        for size in sizes {
            let (mut builder, value) = (BatchBuilder::new(), vec![byte; size / 2]);
            let record = NewRecord {
                timestamp: 1,
                key: None,
                value: Some(&value),
                headers: &[],
            };
            for _ in 0..2 {
                builder.push(&record).unwrap();
            }
            let by = LeaderAppend {
                leader_epoch: LeaderEpoch(0),
                now: WallMs(1),
                log_append_time: false,
            };
            self.log.append_as_leader(builder.build().unwrap(), by).unwrap();
        }
        while self.log.durable_offset() < self.log.log_end_offset() {
            self.dir.write_round();
            self.dir.flush_round();
        }
        self.log.evict_tail(Offset::MAX);
    }

    fn checkpoint(&self) {
        let offsets = [(self.log.id(), self.log.log_end_offset())];
        self.dir.checkpoint_high_watermarks(&offsets.into()).unwrap();
    }

    fn lend_all(&self) -> Option<LentChunk> {
        self.log.lending().lend(0, ALL, Offset::MAX, true).unwrap()
    }

    fn read_all(&self) -> Bytes {
        self.log.read(0, ALL, Offset::MAX, true).unwrap().records
    }
}

fn bytes_of(chunk: &LentChunk) -> Vec<u8> {
    let len = usize::try_from(chunk.rest.end - chunk.rest.start).unwrap();
    [
        chunk.header.to_vec(),
        chunk.file.read_at(chunk.rest.start, len).unwrap(),
    ]
    .concat()
}

#[test]
fn an_active_segment_is_lent_wherever_its_index_entries_are() {
    let temporary = tempfile::tempdir().unwrap();
    let lender = Lender::on_disk(temporary.path());
    lender.append([5_000; 80], 1);
    lender.dir.housekeep().unwrap();
    lender.append([5_000; 80], 2);
    lender.checkpoint();
    for from in (1..260).step_by(6) {
        let chunk = lender
            .log
            .lending()
            .lend(from, 100_000, Offset::MAX, true)
            .unwrap()
            .unwrap();
        let expected = select(
            &lender.read_all(),
            ReadRange {
                from,
                bound: Offset::MAX,
                bytes_max: 100_000,
                min_one: true,
            },
            0,
        );
        assert!(
            bytes_of(&chunk) == lender.read_all()[expected.range],
            "from {from}"
        );
    }
}

#[test]
fn a_lent_range_has_the_requested_batches() {
    let (temporary, mut random) = (tempfile::tempdir().unwrap(), Random(7));
    let lender = Lender::on_disk(temporary.path());
    let size =
        |_| [10, 300, 5_000, 200_000][[0, 0, 0, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3][random.index(16)]];
    lender.append(Vec::from_iter((0..1_000).map(size)), 1);
    lender.checkpoint();
    assert!(lender.log.extent().segments > 3);
    // A second reader leaves the pages of complete segments in the page cache.
    lender.read_all();
    let mut from = 0;
    while from < lender.log.log_end_offset() {
        from = lender.log.read(from, ALL, Offset::MAX, true).unwrap().next_offset;
    }
    let mut lent = 0;
    for _ in 0..1_000 {
        let [from, bound] = [2_000, 4_000].map(|end| i64::try_from(random.below(end)).unwrap());
        let (bytes_max, min_one) = (random.index(600_000), random.chance(50));
        let Some(chunk) = lender
            .log
            .lending()
            .lend(from, bytes_max, bound, min_one)
            .unwrap()
        else {
            continue;
        };
        let rest = lender.log.read(from, ALL, Offset::MAX, true).unwrap().records;
        let wanted = ReadRange {
            from,
            bound,
            bytes_max,
            min_one,
        };
        let expected = select(&rest, wanted, 0);
        assert!(bytes_of(&chunk) == rest[expected.range], "{wanted:?}");
        assert_eq!(chunk.next_offset, expected.next_offset);
        lent += 1;
    }
    assert!(lent > 400, "only {lent} reads were lent");
}

#[test]
fn only_checkpointed_and_checked_records_are_lent() {
    let temporary = tempfile::tempdir().unwrap();
    let lender = Lender::on_disk(temporary.path());
    lender.append([40_000; 3], 1);
    assert!(lender.lend_all().is_none());
    lender.checkpoint();
    lender.append([40_000], 1);
    assert_eq!(lender.lend_all().unwrap().next_offset, 6);
    drop(lender);
    let lender = Lender::on_disk(temporary.path());
    assert!(
        lender.lend_all().is_none(),
        "this process has not seen the headers"
    );
    lender.read_all();
    assert_eq!(lender.lend_all().unwrap().next_offset, 6);
}

#[test]
fn a_batch_in_which_a_read_has_found_damage_is_not_lent() {
    let temporary = tempfile::tempdir().unwrap();
    let lender = Lender::on_disk(temporary.path());
    lender.append([100_000; 3], 1);
    lender.checkpoint();
    let file = lender.lend_all().unwrap().file;
    file.write_at(&[std::io::IoSlice::new(&[0; 8_192])], 150_000)
        .unwrap();
    assert_eq!(lender.log.read(0, ALL, Offset::MAX, true).unwrap().next_offset, 2);
    assert!(
        lender
            .log
            .lending()
            .lend(2, ALL, Offset::MAX, true)
            .unwrap()
            .is_none()
    );
}

#[test]
fn without_sendfile_lent_ranges_are_copied_and_no_more_are_lent() {
    for has_sendfile in [true, false] {
        let temporary = tempfile::tempdir().unwrap();
        let lender = Lender::on_disk(temporary.path());
        lender.append([10_000; 10], 1);
        lender.checkpoint();
        let chunk = lender.lend_all().unwrap();
        let (socket, mut consumer) = UnixStream::pair().unwrap();
        if !has_sendfile {
            // With this flag, `sendfile` returns EINVAL, as it does on a file system that does not support it.
            fcntl_setfl(&socket, OFlags::APPEND).unwrap();
        }
        let (mut rest, mut received) = (chunk.rest.clone(), chunk.header.to_vec());
        while !rest.is_empty() {
            let mut sent = vec![0; chunk.file.send(socket.as_fd(), rest.clone()).unwrap()];
            consumer.read_exact(&mut sent).unwrap();
            rest.start += sent.len() as u64;
            received.extend(sent);
        }
        assert!(received == bytes_of(&chunk), "other bytes were sent");
        assert_eq!(lender.lend_all().is_some(), has_sendfile);
        // The last batch begins a new file.
        lender.append([400_000; 3], 2);
        lender.checkpoint();
        assert_eq!(lender.log.extent().segments, 2);
        let last = lender.log.lending().lend(24, ALL, Offset::MAX, true).unwrap();
        assert_eq!(last.is_some(), has_sendfile);
    }
}

#[test]
fn a_truncation_changes_neither_sent_nor_unsent_bytes() {
    for lends_after_restart in [None, Some(true), Some(false)] {
        let temporary = tempfile::tempdir().unwrap();
        let mut lender = Lender::on_disk(temporary.path());
        lender.append([10_000; 10], 1);
        lender.checkpoint();
        let chunk = lender.lend_all().unwrap();
        let before = bytes_of(&chunk);
        let (socket, mut consumer) = UnixStream::pair().unwrap();
        let mut received = vec![0; chunk.file.send(socket.as_fd(), chunk.rest.clone()).unwrap()];
        if let Some(lends) = lends_after_restart {
            drop(lender);
            let storage = DiskStorage::open(temporary.path()).unwrap();
            lender = Lender::open(Arc::new(storage), temporary.path(), lends);
        }
        assert_eq!(lender.log.mutate(Mutation::TruncateTo(5)).unwrap(), 4);
        lender.append([10_000; 10], 2);
        consumer.read_exact(&mut received).unwrap();
        assert!(received == before[HEADER_LEN..], "sent bytes have changed");
        assert!(bytes_of(&chunk) == before, "unsent bytes have changed");
        let after = lender.read_all();
        assert_eq!(
            (after.len(), after[15_000], after[25_000]),
            (before.len() / 10 * 12, 1, 2)
        );
        drop(lender);
        assert!(Lender::on_disk(temporary.path()).read_all() == after);
    }
}

#[test]
fn the_checkpoint_covers_lent_records_until_they_are_truncated() {
    let temporary = tempfile::tempdir().unwrap();
    let lender = Lender::on_disk(temporary.path());
    lender.append([10_000; 10], 1);
    lender.checkpoint();
    assert_eq!(lender.lend_all().unwrap().next_offset, 20);
    let stored_for = |high_watermark| {
        let offsets = [(lender.log.id(), high_watermark)];
        lender.dir.checkpoint_high_watermarks(&offsets.into()).unwrap();
        lender.dir.high_watermarks().unwrap()[&lender.log.id()]
    };
    assert_eq!(stored_for(4), 20);
    lender.log.mutate(Mutation::TruncateTo(4)).unwrap();
    assert_eq!(stored_for(4), 4);
}

#[test]
fn a_truncation_behind_the_lent_bytes_copies_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let lender = Lender::on_disk(temporary.path());
    lender.append([40_000; 2], 1);
    lender.checkpoint();
    lender.append([40_000], 1);
    let chunk = lender.lend_all().unwrap();
    lender.log.mutate(Mutation::TruncateTo(4)).unwrap();
    assert_eq!(chunk.file.size().unwrap(), chunk.rest.end);
}

/// A log of five batches, all of which count as lent.
fn lent_on(disk: &FaultStorage) -> Lender {
    let lender = Lender::on(Arc::new(disk.clone()), Path::new("/data"));
    lender.append([10_000; 5], 1);
    lender.log.state.lock().loans.end = 10;
    lender
}

fn has_copy(disk: &FaultStorage, log: &Log) -> bool {
    let files = disk.list(&log.files.path).unwrap();
    files.iter().any(|file| file.name.ends_with(".truncated"))
}

#[test]
fn a_crash_while_a_lent_segment_is_replaced_loses_nothing_before_the_cut() {
    for step in 0.. {
        let disk = FaultStorage::default();
        let lender = lent_on(&disk);
        let all = lender.read_all();
        let kept = all.slice(..all.len() / 5 * 2);
        disk.lose_power_at(disk.operations() + step);
        let is_done = lender.log.mutate(Mutation::TruncateTo(4)).is_ok();
        for seed in 0..5 {
            let disk = disk.after_power_loss(seed);
            let restarted = Lender::on(Arc::new(disk.clone()), Path::new("/data"));
            let found = restarted.read_all();
            assert!(
                found == kept || (found == all && !is_done),
                "step {step}, seed {seed}"
            );
            assert!(!has_copy(&disk, &restarted.log));
        }
        if is_done {
            return assert!(step > 5, "the truncation took only {step} operations");
        }
    }
}

#[test]
fn the_truncation_of_a_lent_segment_waits_for_disk_space() {
    let disk = FaultStorage::default();
    let lender = lent_on(&disk);
    disk.set_capacity(disk.used_bytes() + 15_000);
    let truncate = || lender.log.mutate(Mutation::TruncateTo(4));
    assert!(truncate().unwrap_err().is_resource_shortage());
    assert_eq!(
        (lender.log.log_end_offset(), has_copy(&disk, &lender.log)),
        (10, false)
    );
    disk.set_capacity(1 << 30);
    assert_eq!(truncate().unwrap(), 4);
}
