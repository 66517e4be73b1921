//! Looks up topics and times in the cluster's own backup, for gateways and their clients.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use strom_backup_reader::{Backup, BackupError, PartitionLog, PartitionLogs, Timeline};
use strom_broker_core::broker::Broker;
use strom_metadata::{ConfigResource, RestoreOrigin, TopicImage};
use strom_proto::convert::{service_error, topic_id_bytes};
use strom_proto::v1;
use strom_remote_log::backup::RestorePoint;
use strom_runtime::Clock;
use strom_types::datetime::rfc3339;
use strom_types::{ErrorCode, TopicIdPartition, WallMs};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::sources::ranges;

/// How long the description of the backup is kept. A large backup has many objects to list.
const DESCRIBED_FOR: Duration = Duration::from_secs(30);
/// How long to look for missing records before a topic is created. Later, its partitions wait for them instead.
const CHECK_MAX: Duration = Duration::from_secs(10);
/// Partitions that are checked at the same time.
const PARTITIONS_AT_ONCE: usize = 16;
/// The clock of a client may be ahead by this much.
const CLOCK_LEAD_MAX_MS: i64 = 60_000;
/// Limit of gaps in a reply.
const GAPS_MAX: usize = 1_000;
/// Topic config: the topic is not in the backup.
const BACKUP_DISABLE: &str = "strom.backup.disable";

/// The backup of this cluster. Cheap to clone.
#[derive(Clone)]
pub struct BackupTopics {
    /// `None` without an object store.
    backup: Option<Backup>,
    clock: Clock,
    /// `strom.restore.allow.missing` of the broker.
    allows_missing: bool,
    described: Arc<Mutex<Option<(Instant, v1::DescribeBackupReply)>>>,
}

type Reply<T> = Result<T, v1::ServiceError>;

fn refuse(message: impl Into<String>) -> v1::ServiceError {
    service_error(ErrorCode::InvalidConfig, message)
}

fn unreadable(error: &BackupError) -> v1::ServiceError {
    refuse(format!("Cannot restore the topic: {error}."))
}

impl BackupTopics {
    pub fn of(broker: &Broker) -> Self {
        let storage = broker.context().remote_storage();
        BackupTopics {
            backup: storage.map(|storage| Backup::new(storage.store.clone(), &storage.cluster_id)),
            clock: broker.clock().clone(),
            allows_missing: broker.config().settings.bool("strom.restore.allow.missing"),
            described: Arc::default(),
        }
    }

    fn backup(&self) -> Reply<&Backup> {
        let none =
            || refuse("This cluster has no backup. Set strom.object.store.url and strom.backup.enable=true.");
        self.backup.as_ref().ok_or_else(none)
    }

    /// Finds a topic at the time of the request.
    pub async fn find(&self, request: &v1::FindBackupTopicRequest) -> Reply<v1::BackupTopic> {
        let backup = self.backup()?;
        let point = self.restore_point(request.time_ms.map(WallMs)).await?;
        let (_, metadata) = backup
            .metadata(point.metadata)
            .await
            .map_err(|error| unreadable(&error))?;
        let time = rfc3339(point.id.time.0);
        let topic = metadata
            .topic_by_name(&request.topic)
            .ok_or_else(|| refuse(format!("The backup has no topic '{}' at {time}.", request.topic)))?;
        if topic.internal {
            return Err(refuse(format!(
                "'{}' is an internal topic, which only a whole cluster can restore.",
                topic.name
            )));
        }
        let configs = metadata.config_map(&ConfigResource::Topic(topic.id));
        if configs
            .get(BACKUP_DISABLE)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        {
            return Err(refuse(format!(
                "'{}' had {BACKUP_DISABLE}=true at {time}, so its records are not in the backup.",
                topic.name
            )));
        }
        if !request.allow_missing && !self.allows_missing {
            let checked = timeout(CHECK_MAX, check_records(backup, point.clone(), topic)).await;
            checked.unwrap_or(Ok(()))?;
        }
        let replicas = topic
            .partitions
            .values()
            .map(|state| state.target_replicas().count());
        let origin = RestoreOrigin {
            cluster_id: backup.cluster_id().into(),
            index: point.id.index,
            time: point.id.time,
        };
        Ok(v1::BackupTopic {
            origin: Some(origin.to_record()),
            topic_id: topic_id_bytes(topic.id),
            name: topic.name.to_string(),
            replication_factor: i32::try_from(replicas.max().unwrap_or(1)).unwrap_or(i32::MAX),
            leader_epochs: topic
                .partitions
                .values()
                .map(|state| state.leader_epoch.get())
                .collect(),
            configs,
        })
    }

    /// A time in the future usually has the wrong time zone. It would restore the mistake that is to be undone.
    async fn restore_point(&self, time: Option<WallMs>) -> Reply<RestorePoint> {
        let point = self
            .backup()?
            .find(time)
            .await
            .map_err(|error| unreadable(&error))?;
        let now = self.clock.wall();
        match time.filter(|time| time.0 > now.max(point.id.time).0.saturating_add(CLOCK_LEAD_MAX_MS)) {
            Some(time) => Err(refuse(format!(
                "{} is in the future: it is {} now. Check the time zone.",
                rfc3339(time.0),
                rfc3339(now.0)
            ))),
            None => Ok(point),
        }
    }

    /// The times that can be restored.
    pub async fn describe(&self) -> Reply<v1::DescribeBackupReply> {
        let backup = self.backup()?;
        // Requests at the same time wait for one listing.
        let mut described = self.described.lock().await;
        if let Some((at, reply)) = &*described
            && at.elapsed() < DESCRIBED_FOR
        {
            return Ok(reply.clone());
        }
        let timeline = backup.timeline().await;
        let timeline = timeline.map_err(|error| refuse(format!("Cannot read the backup: {error}.")))?;
        let reply = description(&timeline);
        *described = Some((Instant::now(), reply.clone()));
        Ok(reply)
    }
}

/// Fails if objects with records of the topic are missing. It reads no records, so it does not find all damage.
async fn check_records(backup: &Backup, point: RestorePoint, topic: &TopicImage) -> Reply<()> {
    let keys = topic
        .partitions
        .keys()
        .map(|number| TopicIdPartition::new(topic.id, *number));
    let mut keys: BTreeSet<TopicIdPartition> = keys.collect();
    let logs = PartitionLogs::open(backup.clone(), point, keys.clone()).await;
    let logs = logs.map_err(|error| unreadable(&error))?;
    keys.retain(|key| logs.covers(*key));
    let mut found = stream::iter(keys)
        .map(|key| logs.partition(key))
        .buffered(PARTITIONS_AT_ONCE);
    while let Some(log) = found.next().await {
        let PartitionLog {
            partition, missing, ..
        } = log.map_err(|error| unreadable(&error))?;
        if !missing.is_empty() {
            return Err(refuse(format!(
                "Cannot restore the topic: records are missing in the backup, such as the offsets {} of {}-{}. Try an \
                 earlier time, or restore the other records with --allow-missing (strom.restore.allow.missing=true).",
                ranges(&missing),
                topic.name,
                partition.partition
            )));
        }
    }
    Ok(())
}

fn description(timeline: &Timeline) -> v1::DescribeBackupReply {
    let gaps = timeline.gaps().map(|gap| v1::BackupGap {
        from_ms: gap.start.0,
        until_ms: gap.end.0,
    });
    let mut gaps: Vec<v1::BackupGap> = gaps.collect();
    gaps.drain(..gaps.len().saturating_sub(GAPS_MAX));
    let points = timeline.points();
    v1::DescribeBackupReply {
        first_ms: points.first().map_or(0, |id| id.time.0),
        last_ms: points.last().map_or(0, |id| id.time.0),
        interval_ms: i64::try_from(timeline.interval().as_millis()).unwrap_or(i64::MAX),
        gaps,
    }
}
