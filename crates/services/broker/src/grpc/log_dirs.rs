//! DescribeLogDirs and AlterReplicaLogDirs.

use std::path::Path;

use strom_broker_core::broker::Broker;
use strom_broker_core::partition::Partition;
use strom_log::LogDir;
use strom_proto::convert::{partition_key, topic_id_partition};
use strom_proto::v1;
use strom_types::{ErrorCode, TopicIdPartition};

use crate::disk_space::DiskSpace;

/// Describes the log directories with the requested partitions. As in Kafka, an offline directory has only an error.
pub(super) fn describe(
    broker: &Broker,
    is_requested: &dyn Fn(TopicIdPartition) -> bool,
) -> Vec<v1::LogDirDescription> {
    let mut hosted = broker.partitions().all();
    hosted.retain(|partition| is_requested(partition.key()));
    let image = broker.metadata().image();
    let online = broker.dirs().online().map(|dir| {
        let here = hosted
            .iter()
            .filter(|partition| partition.log().data_dir() == dir.path());
        let space = DiskSpace::of(dir);
        v1::LogDirDescription {
            error: 0,
            path: dir.path().display().to_string(),
            total_bytes: space.map_or(-1, |space| space.total_bytes),
            usable_bytes: space.map_or(-1, |space| space.usable_bytes),
            partitions: here
                .map(|partition| partition_of(partition))
                .chain(copies(broker, dir, is_requested))
                .collect(),
            cordoned: broker.partitions().is_cordoned(&image, dir.path()),
        }
    });
    let dirs = broker.dirs();
    let failed = dirs.all().iter().filter(|dir| dir.failure().is_some());
    let missing = dirs.missing().iter().map(|dir| dir.path.as_path());
    let offline = failed.map(|dir| dir.path()).chain(missing).map(offline);
    online.chain(offline).collect()
}

fn partition_of(partition: &Partition) -> v1::LogDirPartition {
    let log = partition.log();
    v1::LogDirPartition {
        key: Some(partition_key(partition.key())),
        size_bytes: i64::try_from(log.size_bytes()).unwrap_or(i64::MAX),
        offset_lag: (partition.high_watermark() - log.log_end_offset()).max(0),
        future: false,
    }
}

/// Logs that are being copied to the directory, from another one or from a backup.
fn copies<'a>(
    broker: &'a Broker,
    dir: &'a LogDir,
    is_requested: &'a dyn Fn(TopicIdPartition) -> bool,
) -> impl Iterator<Item = v1::LogDirPartition> + 'a {
    let restoring = broker.partitions().restoring();
    let requested = dir
        .future_logs()
        .into_iter()
        .filter(move |key| is_requested(*key));
    requested.filter_map(move |key| {
        let copy = dir.get(key).map(|log| log.extent()).unwrap_or_default();
        let end = match broker.partitions().get(key) {
            Some(partition) => partition.log().log_end_offset(),
            None if restoring.binary_search(&key).is_ok() => copy.end,
            None => return None,
        };
        Some(v1::LogDirPartition {
            key: Some(partition_key(key)),
            size_bytes: i64::try_from(copy.size_bytes).unwrap_or(i64::MAX),
            offset_lag: (end - copy.end).max(0),
            future: true,
        })
    })
}

/// Returns an error code for each replica, in the order of the request. 0 = the replica will move.
pub(super) fn alter(broker: &Broker, request: &v1::AlterReplicaLogDirsRequest) -> Vec<i32> {
    let image = broker.metadata().image();
    let alter = |replica: &v1::LogDirReplica| {
        let key = replica.key.as_ref().ok_or(ErrorCode::InvalidRequest)?;
        let key = topic_id_partition(&key.topic_id, key.partition).map_err(|_| ErrorCode::InvalidRequest)?;
        broker
            .partitions()
            .alter_log_dir(&image, key, Path::new(&replica.path))
    };
    let errors = request.replicas.iter().map(|replica| alter(replica).err());
    errors.map(|error| error.map_or(0, |code| code as i32)).collect()
}

fn offline(path: &Path) -> v1::LogDirDescription {
    v1::LogDirDescription {
        error: ErrorCode::KafkaStorageError as i32,
        path: path.display().to_string(),
        total_bytes: -1,
        usable_bytes: -1,
        ..Default::default()
    }
}
