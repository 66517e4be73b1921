//! Brokers with two disks: where logs are opened, the effects of a failed disk, and crashes during a move between
//! directories.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::poll;
use strom_log::{FaultStorage, LogDir, LogDirConfig, LogDirs, Mutation, Storage};
use strom_metadata::Image;
use strom_proto::v1::{self, metadata_record::Record};
use strom_replication::{MoveState, RoleKind};
use strom_settings::Sources;
use strom_tasks::{Clock, Shutdown};
use strom_types::{
    BrokerEpoch, BrokerId, DirectoryIndex, ErrorCode, LeaderEpoch, MetadataOffset, TopicId, TopicIdPartition,
};
use tokio::sync::Notify;

use super::super::Partitions;
use super::super::testing::{append, append_in, apply_image};
use crate::append_backpressure::AppendBackpressure;
use crate::broker_context::BrokerContext;
use crate::config::BrokerConfig;
use crate::log_events::LogEvents;
use crate::metrics::Metrics;
use crate::partition::{FutureLog, Partition};

const CLUSTER: &str = "the-cluster";

fn key(partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([7; 16]), partition)
}

/// A topic that broker 1 leads. `directories` contains the directory of each partition's replica there.
fn image(index: u64, directories: &[u32]) -> Image {
    let id = Bytes::copy_from_slice(&[7; 16]);
    let directory = |index: u32| v1::LogDirectory {
        directory_id: Bytes::copy_from_slice(&[u8::try_from(index).unwrap() + 1; 16]),
        online: true,
        index,
        ..Default::default()
    };
    let mut records = vec![
        Record::Broker(v1::BrokerRecord {
            broker_id: 1,
            broker_epoch: Some(i64::try_from(index).unwrap()),
            incarnation: id.clone(),
            endpoint: "local:1".into(),
            directories: vec![directory(0), directory(1)],
            ..Default::default()
        }),
        Record::Cluster(v1::ClusterRecord {
            cluster_id: CLUSTER.into(),
            ..Default::default()
        }),
        Record::Topic(v1::TopicRecord {
            topic_id: id.clone(),
            name: "t".into(),
            ..Default::default()
        }),
    ];
    records.extend((0..).zip(directories).map(|(partition, directory)| {
        Record::Partition(v1::PartitionRecord {
            topic_id: id.clone(),
            partition,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 1,
            partition_epoch: i32::try_from(index).unwrap(),
            min_isr: 1,
            directory_indexes: vec![*directory],
            ..Default::default()
        })
    }));
    let wrap = |record| v1::MetadataRecord { record: Some(record) };
    Image::from_records(MetadataOffset(index), records.into_iter().map(wrap)).unwrap()
}

fn path(disk: u16) -> PathBuf {
    format!("/disk-{disk}").into()
}

struct RunningBroker {
    events: Arc<LogEvents>,
    dirs: Arc<LogDirs>,
    partitions: Arc<Partitions>,
    shutdown: Shutdown,
    current: Image,
}

impl Drop for RunningBroker {
    fn drop(&mut self) {
        self.events.detach();
    }
}

impl RunningBroker {
    /// Starts the broker with the available disks.
    fn begin(disks: [Option<&FaultStorage>; 2], epoch: i64) -> RunningBroker {
        let settings = strom_settings::load(&Sources {
            flags: vec![("log.segment.delete.delay.ms".into(), "0".into())],
            ..Sources::default()
        });
        let paths = vec![path(0), path(1)];
        let config = BrokerConfig::from_settings(&settings.unwrap(), BrokerId(1), "local:1".into(), paths);
        let (metrics, shutdown) = (Metrics::default(), Shutdown::new());
        let events = LogEvents::new(Arc::new(Notify::new()), metrics.clone(), shutdown.clone());
        let open = |(index, disk): (u16, Option<&FaultStorage>)| {
            let config = LogDirConfig {
                node_id: 1,
                directory_index: DirectoryIndex(index),
                disk_reserve_bytes: 0,
                threads: false,
                ..LogDirConfig::default()
            };
            let (storage, path) = (Arc::new(disk?.clone()), path(index));
            Some(Arc::new(
                LogDir::open_on(storage, &path, config, events.listener(&path)).unwrap(),
            ))
        };
        let dirs = Arc::new(LogDirs::of((0..).zip(disks).filter_map(open).collect()));
        dirs.registered(CLUSTER, BrokerEpoch(epoch), false).unwrap();
        let (context, _) = BrokerContext::new(Clock::system(), metrics, Default::default(), None);
        context.renew_lease(context.clock().mono(), Duration::from_secs(3600));
        let partitions = Partitions::new(Arc::new(config), BrokerEpoch(epoch), dirs.clone(), context);
        let partitions = Arc::new(partitions);
        events.attach(partitions.clone());
        RunningBroker {
            events,
            dirs,
            partitions,
            shutdown,
            current: Image::empty(),
        }
    }

    fn apply_image(&mut self, image: Image) {
        apply_image(&self.partitions, &mut self.current, image);
    }

    fn append(&self, partition: i32) {
        append(&self.partitions, key(partition));
    }

    fn flush(&self) {
        for dir in self.dirs.online() {
            dir.mutation_round();
            dir.write_round();
            dir.flush_round();
        }
    }

    /// The directory of a partition's log, and the log's end.
    fn location(&self, partition: i32) -> Option<(PathBuf, i64)> {
        let log = self.partitions.get(key(partition))?.log();
        Some((log.data_dir().to_owned(), log.log_end_offset()))
    }
}

/// The disks of a killed broker. Partition 0 on the first disk and partition 1 on the second have one record each.
fn used_disks() -> [FaultStorage; 2] {
    let disks = [FaultStorage::default(), FaultStorage::default()];
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 10);
    life.apply_image(image(10, &[0, 1]));
    life.append(0);
    life.append(1);
    life.flush();
    assert_eq!(life.location(0), Some((path(0), 1)));
    assert_eq!(life.location(1), Some((path(1), 1)));
    disks.map(|disk| disk.after_kill())
}

#[tokio::test]
async fn a_full_write_queue_holds_back_only_the_appends_to_its_directory() {
    let disks = [FaultStorage::default(), FaultStorage::default()];
    let mut broker = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 10);
    broker.apply_image(image(10, &[0, 1]));
    broker.append(0);
    let backpressure = AppendBackpressure::new(broker.dirs.clone(), Arc::default(), 1);
    let partitions = &broker.partitions;
    let wait = |index| Box::pin(backpressure.wait(move |dir| partitions.is_hosted_in(key(index), dir)));
    assert!(poll!(wait(0)).is_pending());
    assert!(poll!(wait(1)).is_ready());
}

#[test]
fn a_replica_waits_for_its_disk() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), None], 20);
    life.apply_image(image(20, &[0, 1]));
    assert_eq!((life.location(0), life.location(1)), (Some((path(0), 1)), None));
    assert!(
        !life.dirs.all()[0].holds(key(1)),
        "no empty log was created in its place"
    );
    drop(life);
    let mut life = RunningBroker::begin([Some(&disks[0].after_kill()), Some(&disks[1])], 30);
    life.apply_image(image(30, &[0, 1]));
    assert_eq!(life.location(1), Some((path(1), 1)));
}

#[test]
fn a_log_in_another_directory_than_the_assigned_one_is_used_and_moved() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[1, 1]));
    assert_eq!(life.location(0), Some((path(0), 1)));
    life.apply_image(image(21, &[1, 1]));
    assert_eq!(life.partitions.pending_dir_moves(), [(key(0), DirectoryIndex(1))]);
}

fn copied_to_second_disk(disks: &[FaultStorage; 2]) -> RunningBroker {
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[0, 1]));
    life.flush();
    life.partitions
        .alter_log_dir(&life.current, key(0), &path(1))
        .unwrap();
    let partition = life.partitions.get(key(0)).unwrap();
    let copy = life.partitions.future_log(&partition, &life.dirs.all()[1]);
    copy_all(&mut FutureLog::new(copy.unwrap()), &partition);
    life.flush();
    life
}

#[test]
fn a_copy_whose_source_was_deleted_is_the_log() {
    let disks = used_disks();
    let life = copied_to_second_disk(&disks);
    life.dirs.all()[0].delete_logs(&[key(0)]).unwrap();
    let disks = disks.map(|disk| disk.after_kill());
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 30);
    life.apply_image(image(30, &[1, 1]));
    assert_eq!(life.location(0), Some((path(1), 1)));
    assert_eq!(life.partitions.pending_dir_moves(), []);
}

#[test]
fn the_old_log_of_a_move_does_not_replace_its_continuation() {
    // The list of copies is outdated, or the directories have swapped their identities.
    for (is_listed, assigned) in [(true, 1), (false, 0)] {
        let disks = used_disks();
        let life = copied_to_second_disk(&disks);
        let (partition, to) = (life.partitions.get(key(0)).unwrap(), &life.dirs.all()[1]);
        let mut copy = FutureLog::new(life.partitions.future_log(&partition, to).unwrap());
        copy_all(&mut copy, &partition);
        assert_eq!(
            partition.as_moving().switch_log(&mut copy).unwrap(),
            MoveState::Complete
        );
        life.append(0);
        life.flush();
        if !is_listed {
            to.end_future(key(0)).unwrap();
        }
        let disks = disks.map(|disk| disk.after_kill());
        let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 30);
        life.apply_image(image(30, &[assigned, 1]));
        assert_eq!(life.location(0), Some((path(1), 2)));
    }
}

#[test]
fn a_longer_log_that_has_diverged_does_not_replace_the_assigned_one() {
    let disks = used_disks();
    let life = copied_to_second_disk(&disks);
    let (partition, to) = (life.partitions.get(key(0)).unwrap(), &life.dirs.all()[1]);
    let copy = life.partitions.future_log(&partition, to).unwrap();
    to.end_future(key(0)).unwrap();
    (0..3).for_each(|_| append_in(&copy, copy.latest_epoch()));
    life.flush();
    let open = |dir: &LogDir| Ok(dir.get(key(0)).unwrap());
    let home = &life.dirs.all()[0];
    assert!(super::is_continued(key(0), home, home, life.dirs.online(), open));
    append_in(&partition.log(), LeaderEpoch(2));
    life.flush();
    assert!(!super::is_continued(key(0), home, home, life.dirs.online(), open));
}

#[test]
fn the_old_log_of_a_move_does_not_stand_in_for_a_missing_one() {
    let disks = used_disks();
    let life = copied_to_second_disk(&disks);
    life.dirs.all()[1].end_future(key(0)).unwrap();
    life.dirs.all()[1].close(BrokerEpoch(20)).unwrap();
    let disks = disks.map(|disk| disk.after_kill());
    disks[1]
        .remove_dir_all(&path(1).join(key(0).to_string()))
        .unwrap();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 30);
    life.apply_image(image(30, &[1, 1]));
    assert_eq!(life.location(0), None);
    assert!(life.dirs.all()[0].holds(key(0)), "it is no stray log either");
}

#[test]
fn the_broker_runs_until_its_last_disk_has_failed() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[0, 1]));
    let role = |partition| life.partitions.get(key(partition)).unwrap().role();
    let fail = |disk: usize| {
        disks[disk].fail_syncs();
        life.append(i32::try_from(disk).unwrap());
        life.flush();
        let deadline = Instant::now() + Duration::from_secs(10);
        while role(i32::try_from(disk).unwrap()) != RoleKind::Quarantined {
            assert!(Instant::now() < deadline, "{:?}", role(1));
            std::thread::yield_now();
        }
    };
    fail(1);
    assert_ne!(role(0), RoleKind::Quarantined);
    assert!(!life.shutdown.is_triggered());
    fail(0);
    assert!(life.shutdown.is_triggered());
}

#[test]
fn an_incomplete_copy_is_never_used_as_the_log() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[0, 1]));
    let alter =
        |life: &RunningBroker, to: u16| life.partitions.alter_log_dir(&life.current, key(0), &path(to));
    assert_eq!(alter(&life, 7), Err(ErrorCode::LogDirNotFound));
    assert_eq!(alter(&life, 1), Ok(()));
    assert_eq!(life.partitions.pending_dir_moves(), [(key(0), DirectoryIndex(1))]);
    drop(life);

    // The controllers had recorded the new directory, but nothing was copied yet.
    let disks = disks.map(|disk| disk.after_kill());
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 30);
    life.apply_image(image(30, &[1, 1]));
    assert_eq!(life.location(0), Some((path(0), 1)));
    assert_eq!(
        life.partitions.pending_dir_moves(),
        [(key(0), DirectoryIndex(1))],
        "the move continues"
    );
    assert_eq!(
        alter(&life, 0),
        Err(ErrorCode::ReplicaNotAvailable),
        "the move can no longer be cancelled"
    );
    drop(life);

    // Then the disk with the log fails.
    let copy = disks[1].after_kill();
    let mut life = RunningBroker::begin([None, Some(&copy)], 40);
    life.apply_image(image(40, &[1, 1]));
    assert_eq!(life.location(0), None);
}

fn copy_all(future: &mut FutureLog, partition: &Partition) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while future
        .copy_some(partition.as_moving(), i64::MAX)
        .unwrap()
        .is_some()
    {
        assert!(Instant::now() < deadline, "{:?}", future.log().extent());
    }
}

#[test]
fn a_diverged_copy_does_not_replace_the_log() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[0, 1]));
    (0..9).for_each(|_| life.append(0));
    life.flush();
    let partition = life.partitions.get(key(0)).unwrap();
    life.partitions
        .alter_log_dir(&life.current, key(0), &path(1))
        .unwrap();
    let copy = life.partitions.future_log(&partition, &life.dirs.all()[1]);
    let mut future = FutureLog::new(copy.unwrap());
    copy_all(&mut future, &partition);
    // Records of another leader replace the last ones, and more follow.
    let log = partition.log();
    log.mutate(Mutation::TruncateTo(8)).unwrap();
    (0..4).for_each(|_| append_in(&log, LeaderEpoch(2)));
    assert_eq!(future.log().log_end_offset(), 10);
    assert_eq!(
        partition.as_moving().switch_log(&mut future).unwrap(),
        MoveState::Incomplete
    );
    copy_all(&mut future, &partition);
    assert_eq!(
        partition.as_moving().switch_log(&mut future).unwrap(),
        MoveState::Complete
    );
    let records = |log: &strom_log::Log| log.read(0, 1 << 20, 12, true).unwrap().records;
    assert_eq!(records(&log), records(&partition.log()));
}

#[test]
fn tombstones_are_kept_from_the_beginning_of_a_copy() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[0, 1]));
    life.partitions
        .alter_log_dir(&life.current, key(0), &path(1))
        .unwrap();
    drop(life);
    let disks = disks.map(|disk| disk.after_kill());
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 40);
    // Metadata from before this start, so that the move does not resume yet.
    life.apply_image(image(30, &[0, 1]));
    assert_eq!(life.partitions.pending_dir_moves(), []);
    let may_drop = |partition| life.partitions.get(key(partition)).unwrap().may_drop_tombstones();
    assert_eq!((may_drop(0), may_drop(1)), (false, true));
}

#[test]
fn a_damaged_copy_starts_over() {
    for is_damaged in [false, true] {
        let disks = used_disks();
        let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
        life.apply_image(image(20, &[0, 1]));
        life.flush();
        life.partitions
            .alter_log_dir(&life.current, key(0), &path(1))
            .unwrap();
        let partition = life.partitions.get(key(0)).unwrap();
        let copy = life.partitions.future_log(&partition, &life.dirs.all()[1]);
        let mut future = FutureLog::new(copy.unwrap());
        copy_all(&mut future, &partition);
        life.flush();
        drop((future, partition, life));

        let disks = disks.map(|disk| disk.after_kill());
        if is_damaged {
            let file = path(1).join(key(0).to_string()).join("00000000000000000000.log");
            disks[1].rot(&file, 40, 1);
        }
        let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 30);
        life.apply_image(image(30, &[0, 1]));
        life.flush();
        let partition = life.partitions.get(key(0)).unwrap();
        let copy = life
            .partitions
            .future_log(&partition, &life.dirs.all()[1])
            .unwrap();
        assert_eq!(copy.log_end_offset(), i64::from(!is_damaged));
        assert!(copy.quarantined().is_none());
        copy_all(&mut FutureLog::new(copy.clone()), &partition);
        assert_eq!(copy.log_end_offset(), 1);
    }
}

#[test]
fn a_copy_replaces_the_log_between_two_appends() {
    let disks = used_disks();
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 20);
    life.apply_image(image(20, &[0, 1]));
    life.append(0);
    life.flush();
    let partition = life.partitions.get(key(0)).unwrap();
    let (log, to) = (partition.log(), &life.dirs.all()[1]);
    life.partitions
        .alter_log_dir(&life.current, key(0), &path(1))
        .unwrap();
    let mut future = FutureLog::new(life.partitions.future_log(&partition, to).unwrap());
    let copy = future.log().clone();
    assert_eq!(
        partition.as_moving().switch_log(&mut future).unwrap(),
        MoveState::Incomplete,
        "the first record is no longer in memory"
    );
    copy_all(&mut future, &partition);
    life.append(0);
    assert_eq!(
        partition.as_moving().switch_log(&mut future).unwrap(),
        MoveState::Complete
    );
    assert_eq!(life.location(0), Some((path(1), 3)));
    life.append(0);
    assert_eq!((log.log_end_offset(), copy.log_end_offset()), (3, 4));
    let high_watermark = partition.high_watermark();
    life.flush();
    assert_eq!(
        partition.high_watermark(),
        high_watermark,
        "nothing is acknowledged before the switch is recorded"
    );
    to.end_future(key(0)).unwrap();
    partition.as_moving().finish_switch();
    assert_eq!(
        (partition.role(), partition.high_watermark()),
        (RoleKind::Leader, 4)
    );
    assert_eq!(
        life.partitions.remove_leftover(key(0), &life.dirs.all()[0]).ok(),
        Some(())
    );
    drop(life);
    let disks = disks.map(|disk| disk.after_kill());
    let mut life = RunningBroker::begin([Some(&disks[0]), Some(&disks[1])], 30);
    life.apply_image(image(30, &[1, 1]));
    assert_eq!(life.location(0), Some((path(1), 4)));
    assert!(!life.dirs.all()[0].holds(key(0)));
}
