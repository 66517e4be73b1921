//! One log for unit tests of what its directory and threads do internally.

use std::path::Path;
use std::sync::Arc;

use strom_records::{BatchBuilder, NewRecord};
use strom_types::{LeaderEpoch, Offset, TopicId, TopicIdPartition, WallMs};

use crate::{
    CompletedMutation, FaultStorage, LeaderAppend, Log, LogConfig, LogDir, LogDirConfig, LogError,
    LogListener,
};

pub(crate) struct NullListener;

impl LogListener for NullListener {
    fn written(&self, _: &[(TopicIdPartition, Offset)]) {}
    fn flushed(&self, _: &[(TopicIdPartition, Offset)]) {}
    fn stalled(&self, _: &[TopicIdPartition]) {}
    fn mutated(&self, _: &[CompletedMutation]) {}
    fn failed(&self, _: &LogError) {}
}

/// An empty log on a disk in memory, in a directory without threads.
pub(crate) fn opened() -> (LogDir, Arc<Log>) {
    open(&FaultStorage::default(), true)
}

/// Like [`opened`], in page-cache mode.
pub(crate) fn opened_for_page_cache() -> (LogDir, Arc<Log>) {
    open(&FaultStorage::default(), false)
}

pub(crate) fn open(disk: &FaultStorage, durable: bool) -> (LogDir, Arc<Log>) {
    let config = LogDirConfig {
        threads: false,
        disk_reserve_bytes: 0,
        ..LogDirConfig::default()
    };
    let storage = Arc::new(disk.clone());
    let dir = LogDir::open_on(storage, Path::new("/data"), config, Arc::new(NullListener)).unwrap();
    let id = TopicIdPartition::new(TopicId::from_bytes([1; 16]), 0);
    let log_config = LogConfig {
        durable,
        ..LogConfig::default()
    };
    let log = dir.log(id, "t", log_config).unwrap();
    (dir, log)
}

/// Appends one record.
pub(crate) fn append(log: &Log) {
    append_in(log, LeaderEpoch(0));
}

pub(crate) fn append_in(log: &Log, leader_epoch: LeaderEpoch) {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp: 1,
        key: None,
        value: None,
        headers: &[],
    };
    builder.push(&record).unwrap();
    let by = LeaderAppend {
        leader_epoch,
        now: WallMs(1),
        log_append_time: false,
    };
    log.append_as_leader(builder.build().unwrap(), by).unwrap();
}
