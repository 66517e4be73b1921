//! Reads restore points back while brokers die and return. A folder serves as the object store.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use strom_backup::{BackupFolder, BackupObjectId, IncrementsIndex, RestorePoint, StoredSection, assemble};
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::{broker, wait_in_sync};
use strom_cluster::requests::*;
use strom_cluster::until;
use strom_records::{BatchIter, MAX_DECOMPRESSED_BYTES};
use strom_remote_log::{Manifest, ObjectId, PartitionFolder};
use strom_testkit::{Cluster, Wiring};
use strom_types::{TopicId, TopicIdPartition};
use tempfile::TempDir;

const PARTITIONS: [(&str, i32); 3] = [("orders", 0), ("orders", 1), ("prices", 0)];
/// Three such records are more than a segment.
const VALUE_BYTES: usize = 400_000;

/// Offsets with values.
type Records = Vec<(i64, String)>;

/// The object store of one cluster.
struct Store(TempDir);

impl Store {
    fn path(&self) -> &Path {
        self.0.path()
    }

    /// `None` before the first object.
    fn cluster_id(&self) -> Option<String> {
        let mut entries = std::fs::read_dir(self.path()).ok()?.flatten();
        let folder = entries.find(|entry| entry.path().is_dir())?;
        folder.file_name().into_string().ok()
    }

    /// The names of all objects in a folder.
    fn list(&self, folder: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.path().join(folder));
        let names = entries.into_iter().flatten().flatten();
        let names = names.filter_map(|entry| entry.file_name().into_string().ok());
        names.map(|name| format!("{folder}/{name}")).collect()
    }

    /// `None` if the object was deleted meanwhile.
    fn read(&self, name: &str) -> Option<Bytes> {
        std::fs::read(self.path().join(name)).ok().map(Bytes::from)
    }

    fn newest(&self) -> Option<RestorePoint> {
        let folder = BackupFolder::new(&self.cluster_id()?);
        let names = self.list(&folder.points()).into_iter();
        let points = names.filter_map(|name| match folder.parse(&name)? {
            BackupObjectId::RestorePoint(id) => Some((id, name)),
            _ => None,
        });
        let (_, newest) = points.max()?;
        Some(RestorePoint::decode(&self.read(&newest)?).unwrap())
    }

    fn sections(&self, key: TopicIdPartition) -> Option<Vec<StoredSection>> {
        let folder = BackupFolder::new(&self.cluster_id()?);
        let mut found = Vec::new();
        for name in [false, true]
            .map(|kind| self.list(&folder.increments(kind)))
            .concat()
        {
            let Some(BackupObjectId::Increments(object)) = folder.parse(&name) else {
                continue;
            };
            let content = self.read(&name)?;
            let place = IncrementsIndex::locate(content.len() as u64, &content).unwrap();
            let place = usize::try_from(place.start).unwrap()..usize::try_from(place.end).unwrap();
            let index = IncrementsIndex::decode(&content.slice(place)).unwrap();
            let sections = index.sections.into_iter();
            let sections = sections.filter(|section| section.partition == key);
            found.extend(sections.map(|section| StoredSection { object, section }));
        }
        Some(found)
    }

    fn manifest(&self, folder: &PartitionFolder) -> Option<Manifest> {
        let names = self.list(&folder.manifests()).into_iter();
        let manifests = names.filter_map(|name| match folder.parse(&name)? {
            ObjectId::Manifest(id) => Some((id, name)),
            ObjectId::Segment(_) => None,
        });
        let (_, newest) = manifests.max()?;
        Some(Manifest::decode(&self.read(&newest)?).unwrap())
    }

    /// The records of a partition at a restore point. `None` if objects were replaced meanwhile.
    fn restore(&self, point: &RestorePoint, key: TopicIdPartition) -> Option<Records> {
        let cluster_id = self.cluster_id()?;
        let folder = PartitionFolder::new(&cluster_id, key);
        let (manifest, sections) = (self.manifest(&folder), self.sections(key)?);
        let pieces = assemble(
            point.id.index,
            &point.partitions[&key],
            manifest.as_ref(),
            &sections,
        );
        let mut records = Vec::new();
        for piece in pieces.unwrap() {
            let name = piece.object.name(&folder, &BackupFolder::new(&cluster_id));
            let [from, length] =
                [piece.position, piece.length].map(|number| usize::try_from(number).unwrap());
            for batch in BatchIter::new(self.read(&name)?.slice(from..from + length)) {
                let batch = batch.unwrap();
                batch.verify_crc().unwrap();
                let of_batch = batch.records(MAX_DECOMPRESSED_BYTES).unwrap();
                let wanted = of_batch.map(Result::unwrap);
                let wanted = wanted.filter(|record| (piece.start..piece.end).contains(&record.offset));
                records.extend(wanted.map(|record| {
                    let value = record.value.unwrap_or_default();
                    (record.offset, String::from_utf8_lossy(&value).into_owned())
                }));
            }
        }
        Some(records)
    }
}

/// Waits until a restore point has all records of a partition, and compares them with the live ones.
async fn check_backup(raw: &mut RawClient, store: &Store, (topic, partition): (&str, i32)) {
    wait_served(raw, topic, partition).await;
    let id = describe_topic(raw, topic, false).await.topic_id;
    let key = TopicIdPartition::new(TopicId(id), partition);
    let live = read_all(raw, topic, partition, 0).await;
    let end = live.last().map_or(0, |(offset, _)| offset + 1);
    let restored = until("a restore point has all records", || async {
        let point = store.newest()?;
        let known = point.partitions.get(&key)?;
        let is_complete = known.end == end && !known.is_outdated;
        is_complete.then(|| store.restore(&point, key))?
    })
    .await;
    assert!(restored == live, "{topic}-{partition} up to {end}");
}

/// Appends a record to each partition, once it has a leader.
async fn write(raw: &mut RawClient, counts: &mut BTreeMap<(&str, i32), usize>) {
    for (topic, partition) in PARTITIONS {
        let count = counts.entry((topic, partition)).or_default();
        *count += 1;
        wait_served(raw, topic, partition).await;
        let value = format!("{count} {}", "v".repeat(VALUE_BYTES));
        let appended = produce(raw, topic, partition, batch(&[&value])).await;
        assert_eq!(appended.error_code, NONE, "{topic}-{partition}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_points_have_all_records_after_failovers() {
    let store = Store(TempDir::new().unwrap());
    let url = format!("file://{}", store.path().display());
    let mut cluster = Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        .setting("strom.object.store.url", &url)
        .setting("strom.backup.enable", "true")
        .setting("strom.backup.interval.ms", "1000")
        .setting("remote.log.manager.task.interval.ms", "100")
        .start()
        .await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, "orders", 2, &[("segment.bytes", "1048576")]).await;
    create_topic(&mut raw, "prices", 1, &[("cleanup.policy", "compact")]).await;
    let mut counts = BTreeMap::new();
    for _ in 0..3 {
        for _ in 0..3 {
            write(&mut raw, &mut counts).await;
        }
        for partition in PARTITIONS {
            check_backup(&mut raw, &store, partition).await;
        }
        // The next leader goes on where this one has ended.
        let leader = broker(wait_in_sync(&cluster, "orders", 3).await);
        cluster.kill(leader).await;
        write(&mut raw, &mut counts).await;
        for partition in PARTITIONS {
            check_backup(&mut raw, &store, partition).await;
        }
        cluster.restart(leader).await;
    }
}
