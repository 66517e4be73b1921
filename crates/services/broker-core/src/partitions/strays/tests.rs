//! Tests which logs are set aside as stray logs, and which must not be.

mod recoveries;
mod trash;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use strom_log::{FaultStorage, LogDir, LogDirConfig, Storage};
use strom_metadata::{Image, STROM_VERSION, SUPPORTED_FEATURES};
use strom_proto::v1::{self, metadata_record::Record};
use strom_replication::RoleKind;
use strom_settings::Sources;
use strom_tasks::{Clock, Shutdown};
use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, TopicId, TopicIdPartition};
use tokio::sync::Notify;

use super::super::Partitions;
use super::super::testing::{append, apply_image};
use crate::broker_context::BrokerContext;
use crate::config::BrokerConfig;
use crate::log_events::LogEvents;
use crate::metrics::Metrics;

const CLUSTER: &str = "the-cluster";
const KEPT: u8 = 1;
const DELETED: u8 = 2;
const MOVED: u8 = 3;

/// Broker 1 between a start and its end.
struct RunningBroker {
    dir: Arc<LogDir>,
    partitions: Partitions,
    current: Image,
}

fn key(topic: u8) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([topic; 16]), 0)
}

/// Topics of one partition each, with their replicas.
fn image(cluster: &str, index: u64, topics: &[(u8, &[i32])]) -> Image {
    elected(cluster, index, topics, false)
}

fn elected(cluster: &str, index: u64, topics: &[(u8, &[i32])], is_unclean: bool) -> Image {
    let mut records = vec![Record::Cluster(v1::ClusterRecord {
        cluster_id: cluster.into(),
        ..Default::default()
    })];
    for (topic, replicas) in topics {
        let id = Bytes::copy_from_slice(&[*topic; 16]);
        records.push(Record::Topic(v1::TopicRecord {
            topic_id: id.clone(),
            name: format!("t{topic}"),
            ..Default::default()
        }));
        records.push(Record::Partition(v1::PartitionRecord {
            topic_id: id,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            leader: if replicas.contains(&2) { 2 } else { 1 },
            leader_epoch: 1,
            partition_epoch: 1,
            min_isr: 1,
            recovery_state: (is_unclean && replicas.len() == 1).into(),
            ..Default::default()
        }));
    }
    let wrap = |record| v1::MetadataRecord { record: Some(record) };
    Image::from_records(MetadataOffset(index), records.into_iter().map(wrap)).unwrap()
}

impl RunningBroker {
    fn begin(disk: &FaultStorage, epoch: i64, delay_ms: i64) -> RunningBroker {
        let settings = strom_settings::load(&Sources {
            flags: vec![("log.segment.delete.delay.ms".into(), delay_ms.to_string())],
            ..Sources::default()
        })
        .unwrap();
        let config =
            BrokerConfig::from_settings(&settings, BrokerId(1), "local:1".into(), vec!["/data".into()]);
        let metrics = Metrics::default();
        let events = LogEvents::new(Arc::new(Notify::new()), metrics.clone(), Shutdown::new());
        let dir = LogDirConfig {
            node_id: 1,
            disk_reserve_bytes: 0,
            threads: false,
            ..LogDirConfig::default()
        };
        let path = Path::new("/data");
        let dir =
            Arc::new(LogDir::open_on(Arc::new(disk.clone()), path, dir, events.listener(path)).unwrap());
        dir.registered(CLUSTER, BrokerEpoch(epoch), false).unwrap();
        let (context, _) = BrokerContext::new(Clock::system(), metrics, Default::default(), None);
        RunningBroker {
            partitions: Partitions::new(
                Arc::new(config),
                BrokerEpoch(epoch),
                Arc::new(dir.clone().into()),
                context,
            ),
            dir,
            current: Image::empty(),
        }
    }

    fn apply_image(&mut self, image: Image) {
        apply_image(&self.partitions, &mut self.current, image);
        self.dir.mutation_round();
        self.dir.housekeep().unwrap();
    }

    fn append(&self, topic: u8) {
        append(&self.partitions, key(topic));
        self.dir.write_round();
        self.dir.flush_round();
    }

    fn log_end(&self, topic: u8) -> i64 {
        self.partitions.get(key(topic)).unwrap().log().log_end_offset()
    }
}

/// The disk of a killed broker, with three logs of one record each.
fn used_disk() -> FaultStorage {
    let disk = FaultStorage::default();
    let mut life = RunningBroker::begin(&disk, 10, 0);
    life.apply_image(image(
        CLUSTER,
        10,
        &[(KEPT, &[1, 2]), (DELETED, &[1, 2]), (MOVED, &[1, 2])],
    ));
    [KEPT, DELETED, MOVED]
        .iter()
        .for_each(|topic| life.append(*topic));
    disk.after_kill()
}

/// The topics of the logs and of the stray logs.
fn on_disk(disk: &FaultStorage) -> (Vec<u8>, Vec<u8>) {
    let names = Storage::list(disk, Path::new("/data")).unwrap();
    let of = |stray: bool| {
        let named = |topic: &u8| {
            names.iter().any(|entry| {
                entry.is_dir
                    && entry.name.starts_with(&key(*topic).to_string())
                    && entry.name.ends_with("-stray") == stray
            })
        };
        [KEPT, DELETED, MOVED].into_iter().filter(named).collect()
    };
    (of(false), of(true))
}

const NOW: &[(u8, &[i32])] = &[(KEPT, &[1, 2]), (MOVED, &[2, 3])];

#[test]
fn logs_of_deleted_topics_and_moved_partitions_are_set_aside() {
    let disk = used_disk();
    let mut life = RunningBroker::begin(&disk, 20, 0);
    life.apply_image(image(CLUSTER, 20, NOW));
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
    assert_eq!(life.log_end(KEPT), 1);
}

#[test]
fn stray_logs_are_deleted_only_after_safe_mode() {
    let disk = used_disk();
    let mut life = RunningBroker::begin(&disk, 20, 0);
    let safe_mode = Some(v1::SafeMode::default());
    let record = Some(Record::SafeMode(v1::SafeModeRecord { safe_mode }));
    let usual = image(CLUSTER, 20, NOW);
    let records = usual.to_records().chain([v1::MetadataRecord { record }]);
    life.apply_image(Image::from_records(MetadataOffset(20), records).unwrap());
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![DELETED, MOVED]));
    life.apply_image(image(CLUSTER, 21, NOW));
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
}

#[test]
fn metadata_from_before_the_registration_removes_no_logs() {
    let disk = used_disk();
    let mut life = RunningBroker::begin(&disk, 20, 0);
    life.apply_image(image(CLUSTER, 0, &[]));
    life.apply_image(image(CLUSTER, 5, &[]));
    life.apply_image(image(CLUSTER, 19, &[(DELETED, &[2])]));
    assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));
    life.apply_image(image(CLUSTER, 25, NOW));
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
}

#[test]
fn a_broker_without_an_epoch_removes_no_logs() {
    let disk = used_disk();
    let mut life = RunningBroker::begin(&disk, 20, 0);
    life.partitions.broker_epoch = BrokerEpoch::NONE;
    life.apply_image(image(CLUSTER, 20, NOW));
    assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));
}

#[test]
fn metadata_of_another_cluster_removes_no_logs() {
    for cluster in ["", "another"] {
        let disk = used_disk();
        RunningBroker::begin(&disk, 20, 0).apply_image(image(cluster, 30, &[]));
        assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));
    }
}

#[test]
fn controllers_without_their_old_metadata_never_remove_logs() {
    let mut disk = used_disk();
    // The logs stay even when the index of the new metadata exceeds the old one.
    for epoch in [4, 9, 500] {
        RunningBroker::begin(&disk, epoch, 0).apply_image(image(CLUSTER, 600, &[]));
        assert_eq!(
            on_disk(&disk),
            (vec![KEPT, DELETED, MOVED], vec![]),
            "epoch {epoch}"
        );
        disk = disk.after_kill();
    }
}

#[test]
fn after_a_restart_stray_logs_are_kept_until_there_is_metadata() {
    let disk = used_disk();
    RunningBroker::begin(&disk, 20, 60_000).apply_image(image(CLUSTER, 20, NOW));
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![DELETED, MOVED]));

    let disk = disk.after_kill();
    let mut life = RunningBroker::begin(&disk, 40, 0);
    life.apply_image(image(CLUSTER, 30, &[]));
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![DELETED, MOVED]));
    life.apply_image(image(CLUSTER, 40, NOW));
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
    assert_eq!(life.log_end(KEPT), 1);
}

#[test]
fn a_partition_that_is_assigned_again_begins_empty_and_keeps_its_new_records() {
    let disk = used_disk();
    let mut life = RunningBroker::begin(&disk, 20, 0);
    life.apply_image(image(CLUSTER, 20, NOW));
    let back: &[(u8, &[i32])] = &[(KEPT, &[1, 2]), (MOVED, &[1, 2, 3])];
    // The second time, the partition was moved away while this broker was running.
    for index in [30, 50] {
        life.apply_image(image(CLUSTER, index, back));
        assert_eq!(life.log_end(MOVED), 0);
        life.append(MOVED);
        life.apply_image(image(CLUSTER, index + 5, back));
        assert_eq!(
            (on_disk(&disk), life.log_end(MOVED)),
            ((vec![KEPT, MOVED], vec![]), 1)
        );
        life.apply_image(image(CLUSTER, index + 10, NOW));
        assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
    }
}

/// MOVED was moved away from broker 1 and back, and broker 1 has seen only the result.
fn returned(policy: &str, broker_epoch: i64) -> Image {
    let mut image = image(CLUSTER, 19, &[(MOVED, &[2])]);
    let records = [
        Record::Feature(v1::FeatureRecord {
            name: STROM_VERSION.into(),
            level: SUPPORTED_FEATURES.max,
            level_in_use: 0,
        }),
        Record::Broker(v1::BrokerRecord {
            broker_id: 1,
            broker_epoch: Some(broker_epoch),
            incarnation: Bytes::copy_from_slice(&[1; 16]),
            endpoint: "local:1".into(),
            ..Default::default()
        }),
        Record::Partition(v1::PartitionRecord {
            topic_id: Bytes::copy_from_slice(&[MOVED; 16]),
            replicas: vec![1, 2],
            adding_replicas: vec![1],
            started_empty: vec![1],
            isr: vec![2],
            leader: 2,
            leader_epoch: 2,
            partition_epoch: 3,
            min_isr: 1,
            ..Default::default()
        }),
        Record::Config(v1::ConfigRecord {
            resource_type: v1::ConfigResourceType::Topic.into(),
            resource_name: key(MOVED).topic_id.to_string(),
            key: "cleanup.policy".into(),
            value: Some(policy.into()),
        }),
    ];
    let batch = v1::MetadataBatch {
        records: records
            .map(|record| v1::MetadataRecord { record: Some(record) })
            .into(),
        timestamp_ms: 0,
        previous: None,
    };
    image.apply(MetadataOffset(20), &batch).unwrap();
    image
}

/// The other replicas may have removed tombstones that this one has missed.
#[test]
fn a_compacted_partition_that_was_moved_away_and_back_begins_empty() {
    for (policy, end) in [("delete", 1), ("compact", 0)] {
        let disk = used_disk();
        let mut restarted = RunningBroker::begin(&disk, 20, 0);
        restarted.apply_image(returned(policy, 20));
        assert_eq!(restarted.log_end(MOVED), end, "{policy}, after a restart");

        let mut same = RunningBroker::begin(&FaultStorage::default(), 10, 0);
        same.apply_image(image(CLUSTER, 10, &[(MOVED, &[1, 2])]));
        same.append(MOVED);
        same.apply_image(returned(policy, 10));
        assert_eq!(same.log_end(MOVED), end, "{policy}, without a restart");
    }
}

/// After this index, the metadata log continues in a new timeline, since the controllers were recovered from a disk
/// without the last entries.
const RECOVERED: u64 = MetadataOffset(9).in_next_timeline().get();

#[test]
fn logs_without_metadata_remain_after_a_recovery_of_the_controllers() {
    let disk = FaultStorage::default();
    let mut life = RunningBroker::begin(&disk, 8, 0);
    let all: &[(u8, &[i32])] = &[(KEPT, &[1, 2]), (DELETED, &[1, 2]), (MOVED, &[1, 2])];
    life.apply_image(image(CLUSTER, 10, all));
    [KEPT, DELETED, MOVED]
        .iter()
        .for_each(|topic| life.append(*topic));
    life.apply_image(image(CLUSTER, RECOVERED + 1, NOW));
    assert!(life.partitions.get(key(DELETED)).is_none() && life.partitions.get(key(MOVED)).is_none());
    assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));

    // They also remain after restarts, but logs of topics that are deleted now are removed.
    for epoch in [RECOVERED + 10, RECOVERED + 20] {
        let disk = disk.after_kill();
        let mut life = RunningBroker::begin(&disk, i64::try_from(epoch).unwrap(), 0);
        life.apply_image(image(CLUSTER, epoch, NOW));
        assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));
        life.apply_image(image(CLUSTER, epoch + 1, &[]));
        assert_eq!(on_disk(&disk), (vec![DELETED, MOVED], vec![]));
    }
}

/// The recovered metadata may show a move as running whose old replica is gone.
#[test]
fn a_replica_that_is_taken_away_after_a_recovery_is_set_aside() {
    let disk = FaultStorage::default();
    let mut life = RunningBroker::begin(&disk, 8, 0);
    life.apply_image(image(CLUSTER, 8, &[(MOVED, &[2, 1])]));
    life.append(MOVED);
    life.apply_image(image(CLUSTER, RECOVERED + 1, &[(MOVED, &[2, 1])]));
    life.apply_image(image(CLUSTER, RECOVERED + 2, &[(MOVED, &[2])]));
    assert_eq!(on_disk(&disk), (vec![], vec![MOVED]));
    life.apply_image(image(CLUSTER, RECOVERED + 3, &[(MOVED, &[2, 1])]));
    assert_eq!((life.log_end(MOVED), on_disk(&disk).1), (0, vec![MOVED]));
}

/// The broker was registered, but had no metadata yet when the controllers were lost.
#[test]
fn a_broker_with_only_the_recovered_metadata_deletes_nothing() {
    let disk = used_disk();
    RunningBroker::begin(&disk, 20, 0).apply_image(image(CLUSTER, RECOVERED + 1, &[]));
    assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));
}

#[test]
fn a_replica_that_the_recovered_metadata_wrongly_lists_as_in_sync_is_reported_and_does_not_lead() {
    let led_by_one = |index, isr: &[i32], replicas: &[i32]| {
        let mut image = image(CLUSTER, index - 1, &[(KEPT, replicas)]);
        let partition = Record::Partition(v1::PartitionRecord {
            topic_id: Bytes::copy_from_slice(&[KEPT; 16]),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            leader: isr[0],
            leader_epoch: 5,
            partition_epoch: 5,
            min_isr: 1,
            ..Default::default()
        });
        let batch = v1::MetadataBatch {
            records: vec![v1::MetadataRecord {
                record: Some(partition),
            }],
            timestamp_ms: 0,
            previous: None,
        };
        image.apply(MetadataOffset(index), &batch).unwrap();
        image
    };
    // One replica had fallen behind, and the other one had been moved away.
    for (isr, replicas) in [([2], vec![1, 2]), ([2], vec![2, 3])] {
        let mut life = RunningBroker::begin(&FaultStorage::default(), 8, 0);
        life.apply_image(led_by_one(10, &isr, &replicas));
        life.apply_image(led_by_one(RECOVERED + 1, &[1, 2], &[1, 2]));
        let reported = life.partitions.context.damaged_logs().all();
        let reported = Vec::from_iter(
            reported
                .iter()
                .map(|one| (one.key, one.last_epoch, one.is_usable)),
        );
        assert_eq!(reported, [(key(KEPT), LeaderEpoch(5), false)]);
        let partition = life.partitions.get(key(KEPT)).unwrap();
        assert_eq!(partition.role(), RoleKind::Quarantined);
    }
}

/// Each durable write waits for the disk, and delays leader changes.
#[test]
fn removing_many_partitions_needs_one_durable_write() {
    let topics = 1..=100;
    let all = |replicas: &'static [i32]| -> Vec<(u8, &[i32])> {
        topics.clone().map(|topic| (topic, replicas)).collect()
    };
    let moved = all(&[2, 3]);
    for left in [Vec::new(), moved] {
        let disk = FaultStorage::default();
        let mut life = RunningBroker::begin(&disk, 10, 0);
        life.apply_image(image(CLUSTER, 10, &all(&[1, 2])));
        topics
            .clone()
            .for_each(|topic| append(&life.partitions, key(topic)));
        life.dir.write_round();
        life.dir.flush_round();
        let before = disk.operations();
        apply_image(&life.partitions, &mut life.current, image(CLUSTER, 11, &left));
        let operations = disk.operations() - before;
        // At most a rename for each log, and one write with a sync.
        assert!(operations < 110, "{operations}");
    }
}

#[test]
fn a_partial_log_is_not_reported_as_restored() {
    let mut broker = RunningBroker::begin(&FaultStorage::default(), 5, 0);
    let followed = image(CLUSTER, 10, &[(KEPT, &[2, 1])]);
    broker.apply_image(followed.clone());
    broker.append(KEPT);
    let mut state = (**followed.partition(key(KEPT)).unwrap()).clone();
    (state.leader, state.isr, state.leader_epoch) = (None, Vec::new(), LeaderEpoch(2));
    (state.restoring, state.awaits_replicas) = (true, true);
    state.partition_epoch = strom_types::PartitionEpoch(2);
    let record = v1::MetadataRecord {
        record: Some(Record::Partition(state.to_record(key(KEPT)))),
    };
    let restoring = Image::from_records(MetadataOffset(11), followed.to_records().chain([record])).unwrap();
    broker.apply_image(restoring.clone());
    assert!(broker.partitions.get(key(KEPT)).is_none());

    let open = || {
        broker
            .partitions
            .restoring_log(&restoring, key(KEPT))
            .unwrap()
            .unwrap()
    };
    let first = open();
    assert!(!first.is_complete && first.log.log_end_offset() == 0);
    broker.partitions.complete_restored_logs(&[first.log]).unwrap();
    assert!(open().is_complete, "the controllers may have made it the leader");
}

#[test]
fn a_missing_log_begins_empty_only_if_its_only_replica_is_elected_uncleanly() {
    let disk = used_disk();
    let mut life = RunningBroker::begin(&disk, 20, 0);
    life.dir.close(BrokerEpoch(20)).unwrap();
    let disk = disk.after_kill();
    for topic in [KEPT, DELETED, MOVED] {
        let path = Path::new("/data").join(key(topic).to_string());
        disk.remove_dir_all(&path).unwrap();
    }
    life = RunningBroker::begin(&disk, 30, 0);
    let topics: &[(u8, &[i32])] = &[(KEPT, &[1, 2]), (MOVED, &[1])];
    life.apply_image(elected(CLUSTER, 25, topics, true));
    assert!(life.partitions.get(key(MOVED)).is_none(), "the metadata is old");
    life.apply_image(image(CLUSTER, 30, topics));
    assert_eq!(life.dir.missing_logs(), [key(MOVED)]);
    let is_reported = |life: &RunningBroker| life.partitions.context.damaged_logs().contains(key(MOVED));
    assert!(is_reported(&life));
    let mut offline = life.current.partition(key(MOVED)).unwrap().as_ref().clone();
    (offline.leader, offline.isr) = (None, Vec::new());
    assert!(
        life.partitions
            .awaits_empty_start(&life.current, key(MOVED), &offline, &life.dir)
    );
    assert!(!is_reported(&life), "a report would undo the election");
    life.apply_image(elected(CLUSTER, 31, topics, true));
    let quarantined = |topic| life.partitions.get(key(topic)).unwrap().log().quarantined();
    assert!(quarantined(KEPT).is_some() && quarantined(MOVED).is_none());
    assert!(life.dir.missing_logs().is_empty());
}
