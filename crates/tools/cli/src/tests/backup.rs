//! `strom backup`, with backups that the tests write into a folder.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde_json::Value;
use strom_backup::{
    BackupFolder, BackupObjectId, IncrementsId, MetadataCopy, PartitionEnd, RestorePoint, RestorePointId,
};
use strom_proto::v1::{self, metadata_record::Record};
use strom_remote_log::{ManifestId, PartitionFolder};
use strom_types::{BrokerId, LeaderEpoch, MetadataOffset, TopicId, TopicIdPartition, WallMs};
use tempfile::TempDir;
use uuid::Uuid;

use super::{CommandResult, parse_words, run};
use crate::ExitCode;

const CLUSTER: &str = "5L6g3nShT-eMCtK--X86sw";
const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
const SECOND: i64 = 1_000;

fn write(root: &Path, name: &str, content: &[u8]) {
    let path = root.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

/// Writes a restore point at each of these seconds. Its predecessor held until the second of the pair. The partition of
/// the last one ends at `end`, and the backup has none of its records.
fn backup(points: &[(i64, i64)], end: i64) -> TempDir {
    let (root, folder) = (TempDir::new().unwrap(), BackupFolder::new(CLUSTER));
    let topic = Bytes::copy_from_slice(TOPIC.as_bytes());
    let records = [
        Record::Topic(v1::TopicRecord {
            topic_id: topic.clone(),
            name: "orders".into(),
            ..Default::default()
        }),
        Record::Partition(v1::PartitionRecord {
            topic_id: topic,
            replicas: vec![1],
            isr: vec![1],
            leader: -1,
            min_isr: 1,
            ..Default::default()
        }),
        Record::RemovedTopic(v1::RemovedTopicRecord {
            topic_id: Bytes::from_static(&[8; 16]),
            name: "customers".into(),
            partitions: 3,
            removed_ms: 105 * SECOND,
            final_point: None,
        }),
    ];
    let metadata_index = MetadataOffset(1);
    let metadata = MetadataCopy {
        recovery_records: Vec::new(),
        index: metadata_index,
        records: records
            .map(|record| v1::MetadataRecord { record: Some(record) })
            .into(),
    };
    let name = folder.name(BackupObjectId::Metadata(metadata.index));
    write(root.path(), &name, &metadata.encode());
    for (index, (second, until)) in (2..).zip(points) {
        let partition = PartitionEnd {
            log_start: 0,
            end,
            last_epoch: LeaderEpoch::NONE,
            first_increment: (end > 0).then_some(MetadataOffset(index)),
            ..PartitionEnd::empty(0)
        };
        let key = TopicIdPartition::new(TOPIC, 0);
        let point = RestorePoint {
            position: None,
            id: RestorePointId {
                index: MetadataOffset(index),
                time: WallMs(second * SECOND),
                previous_until: (*until > 0).then_some(WallMs(until * SECOND)),
            },
            metadata: metadata_index,
            interval: Duration::from_secs(10),
            partitions: BTreeMap::from([(key, partition)]),
            kept_increments: Vec::new(),
            incomplete_times: strom_backup::IncompleteTimes::default(),
            earlier_intervals: strom_backup::EarlierIntervals::default(),
            previous: None,
        };
        write(root.path(), &folder.name(point.id.into()), &point.encode());
    }
    root
}

async fn strom(line: &str) -> CommandResult {
    run(parse_words(line).unwrap_or_else(|error| panic!("{error}")), "").await
}

#[tokio::test]
async fn times_and_gaps_are_listed() {
    let root = backup(&[(100, 0), (110, 100), (4_000, 110), (4_010, 4_000)], 0);
    let from = format!("--from file://{}", root.path().display());
    let ran = strom(&format!("backup list {from}")).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    for part in [
        CLUSTER,
        "1970-01-01T00:01:40.000Z to 1970-01-01T01:06:50.000Z, every 10 s, except:",
        "1 h 4 min",
    ] {
        assert!(ran.out.contains(part), "{part}: {}", ran.out);
    }
    let ran = strom(&format!("backup list {from}/{CLUSTER} -o json")).await;
    let found: Value = serde_json::from_str(&ran.out).unwrap();
    assert_eq!(found["restore_points"], 4);
    assert_eq!(found["gaps"][0]["duration_ms"], 3_890_000);
    assert_eq!(found["deleted_topics"][0]["name"], "customers");
    assert_eq!(found["deleted_topics"][0]["deleted"], "1970-01-01T00:01:45.000Z");
}

#[tokio::test]
async fn verification_finds_missing_records() {
    let root = backup(&[(100, 0)], 0);
    let line = format!("backup verify --full --from file://{}", root.path().display());
    let ran = strom(&line).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let wrong_time = strom(&format!("{line} --time 1970-01-01T00:00:01Z")).await;
    assert_eq!(wrong_time.code, ExitCode::Failed);
    assert!(
        wrong_time
            .err
            .contains("The nearest one is 1970-01-01T00:01:40.000Z"),
        "{}",
        wrong_time.err
    );

    let root = backup(&[(100, 0)], 5);
    let line = format!("backup verify --from file://{}", root.path().display());
    let ran = strom(&line).await;
    assert_eq!(ran.code, ExitCode::Failed);
    assert!(
        ran.out
            .contains("the records with offsets from 0 to 4 are missing"),
        "{}",
        ran.out
    );
    assert!(ran.err.contains("--allow-missing"), "{}", ran.err);
}

#[tokio::test]
async fn verification_names_objects_that_cannot_be_read() {
    let root = backup(&[(100, 0)], 5);
    let increments = IncrementsId {
        index: MetadataOffset(2),
        broker: BrokerId(1),
        uuid: Uuid::from_u128(1),
        compacted: false,
    };
    let manifest = ManifestId {
        leader_epoch: LeaderEpoch(0),
        sequence: 1,
    };
    let names = [
        BackupFolder::new(CLUSTER).name(increments.into()),
        PartitionFolder::new(CLUSTER, TopicIdPartition::new(TOPIC, 0)).name(manifest.into()),
    ];
    for name in &names {
        write(root.path(), name, b"damaged");
    }
    let ran = strom(&format!("backup verify --from file://{}", root.path().display())).await;
    assert_eq!(ran.code, ExitCode::Failed);
    for name in names {
        let problem = format!("the object {name} cannot be read");
        assert_eq!(ran.out.matches(&problem).count(), 1, "{}", ran.out);
    }
}

#[tokio::test]
async fn wrong_addresses_are_explained() {
    let root = TempDir::new().unwrap();
    let empty = format!("--from file://{}", root.path().display());
    for (arguments, code, hint) in [
        ("--option a=b", ExitCode::Usage, "use --from"),
        ("--from bucket", ExitCode::Usage, "--from is not an address"),
        (&*empty, ExitCode::Failed, "there is no backup in file://"),
        (
            "--config /no/such/file",
            ExitCode::Failed,
            "cannot read /no/such/file",
        ),
    ] {
        let ran = strom(&format!("backup list {arguments}")).await;
        assert!(
            ran.code == code && ran.err.contains(hint),
            "{arguments}: {:?} {}",
            ran.code,
            ran.err
        );
    }
}

#[tokio::test]
async fn verification_names_a_time_after_the_end_of_the_backup() {
    let root = backup(&[(100, 0)], 0);
    let line = format!("backup verify --from file://{}", root.path().display());
    let ran = strom(&format!("{line} --time 1970-01-01T00:30:00Z")).await;
    assert!(
        ran.out.contains("the backup ends at 1970-01-01T00:01:40.000Z"),
        "{}",
        ran.out
    );
}

#[tokio::test]
async fn only_the_objects_of_a_cluster_that_has_stopped_are_abandoned() {
    let root = backup(&[(100, 0)], 0);
    let (segment, neighbour) = (
        format!("{CLUSTER}/topics/segment"),
        format!("{CLUSTER}2/topics/segment"),
    );
    write(root.path(), &segment, b"records");
    write(root.path(), &neighbour, b"records");
    let line = format!("backup delete --abandon --from file://{}", root.path().display());
    let ran = strom(&format!("{line} --yes")).await;
    assert!(ran.err.contains("may still be running"), "{}", ran.err);
    let own = root.path().join(CLUSTER);
    let files = || {
        let folders =
            ["restore/points", "restore/metadata", "topics"].map(|name| std::fs::read_dir(own.join(name)));
        Vec::from_iter(
            folders
                .into_iter()
                .flatten()
                .flatten()
                .map(|entry| entry.unwrap().path()),
        )
    };
    for file in files() {
        let file = std::fs::File::options().write(true).open(file).unwrap();
        file.set_modified(std::time::UNIX_EPOCH + Duration::from_secs(100))
            .unwrap();
    }
    assert_eq!(
        strom(&line).await.code,
        ExitCode::Usage,
        "it needs a confirmation"
    );
    assert_eq!(strom(&format!("{line} --dry-run")).await.code, ExitCode::Ok);
    assert_eq!(files().len(), 3);
    let ran = strom(&format!("{line} --yes")).await;
    assert!(ran.out.contains("deleted (3 objects"), "{} {}", ran.out, ran.err);
    assert!(files().is_empty() && root.path().join(neighbour).exists());
}
