//! Looks up topics and times in the cluster's own backup, for gateways and their clients.

mod leaders;
mod sizes;

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use strom_backup::{RestorePoint, RestorePointId};
use strom_backup_reader::{Backup, BackupError, TORN_TRANSACTIONS, Timeline, may_be_torn};
use strom_broker_core::broker::Broker;
use strom_config::ConfigMap;
use strom_grpc_client::Peers;
use strom_metadata::{BACKUP_DISABLE, ConfigResource, Image, RemovedTopicImage, RestoreOrigin, TopicImage};
use strom_proto::convert::{service_error, topic_id_bytes};
use strom_proto::v1;
use strom_types::datetime::rfc3339;
use strom_types::{ErrorCode, TopicId, WallMs};
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::leaders::{check_leaders, default_point};
use self::sizes::log_sizes;
use super::topic_search::{LastPoint, NamedTopics, TopicSearch, UnreadPoint, has_grown};

/// How long the description of the backup is kept. A large backup has many objects to list.
const DESCRIBED_FOR: Duration = Duration::from_secs(30);
/// The clock of a client may be ahead by this much.
const CLOCK_LEAD_MAX_MS: i64 = 60_000;
/// Limit of gaps in a reply.
const GAPS_MAX: usize = 1_000;
/// Limit of deleted topics in a reply.
const DELETED_TOPICS_MAX: usize = 1_000;
/// Limit of deleted topics that an error lists.
const NAMED_MAX: usize = 10;
/// A search for a topic gives up after this many damaged restore points.
const DAMAGED_POINTS_MAX: usize = 100;

/// The backup of this cluster. Cheap to clone.
#[derive(Clone)]
pub struct BackupTopics {
    /// `None` without an object store.
    backup: Option<Backup>,
    broker: Broker,
    peers: Peers,
    described: Arc<Mutex<Option<(Instant, v1::DescribeBackupReply)>>>,
}

type Reply<T> = Result<T, v1::ServiceError>;

fn refuse(message: impl Into<String>) -> v1::ServiceError {
    service_error(ErrorCode::InvalidConfig, message)
}

/// The refusal if the backup lacks the topic, rather than being damaged or unreadable.
fn absent(request: &v1::FindBackupTopicRequest, refusal: v1::ServiceError) -> v1::ServiceError {
    match request.reports_absence {
        true => service_error(ErrorCode::UnknownTopicOrPartition, refusal.message),
        false => refusal,
    }
}

fn unreadable(error: &BackupError) -> v1::ServiceError {
    refuse(format!("Cannot restore the topic: {error}."))
}

impl BackupTopics {
    pub fn of(broker: &Broker, peers: Peers) -> Self {
        let storage = broker.context().remote_storage();
        BackupTopics {
            backup: storage.map(|storage| Backup::new(storage.store.clone(), &storage.cluster_id)),
            broker: broker.clone(),
            peers,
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
        let backup = self.backup().map_err(|refusal| absent(request, refusal))?;
        let allows_missing = request.allow_missing;
        let allows_outdated = request.allow_outdated || allows_missing;
        let (name, wanted_time) = (request.topic.as_str(), request.time_ms.map(WallMs));
        let point = match (wanted_time, self.topic_deleted_at(name, wanted_time)) {
            (Some(time), None) => {
                self.point_at(time, Duration::from_millis(request.lag_ms.unwrap_or(0)))
                    .await?
            }
            (_, deleted) => self.last_point(request, deleted).await?,
        };
        let (_, metadata) = backup
            .metadata(point.metadata)
            .await
            .map_err(|error| unreadable(&error))?;
        let topic = metadata
            .topic_by_name(name)
            .ok_or_else(|| self.no_such_topic(name, Some(point.id.time)))?;
        check_restorable(&metadata, topic, point.id.time).map_err(|refusal| absent(request, refusal))?;
        if !allows_outdated {
            check_leaders(backup, &point, topic.id, name).await?;
        }
        let losses = check_transactions(&point, &metadata, topic, allows_outdated)?;
        let sizes = log_sizes(backup, &point, topic, allows_missing).await?;
        let replicas = topic
            .partitions
            .values()
            .map(|state| state.target_replicas().count());
        let replication_factor = i32::try_from(replicas.max().unwrap_or(1)).unwrap_or(i32::MAX);
        let placement = match request.replication_factor {
            None => Vec::new(),
            Some(-1) => self.place(&sizes, replication_factor).await?,
            Some(wanted) => self.place(&sizes, wanted).await?,
        };
        let origin = RestoreOrigin {
            cluster_id: backup.cluster_id().into(),
            index: point.id.index,
            time: point.id.time,
        };
        Ok(v1::BackupTopic {
            origin: Some(origin.to_record()),
            topic_id: topic_id_bytes(topic.id),
            name: topic.name.to_string(),
            replication_factor,
            leader_epochs: topic
                .partitions
                .values()
                .map(|state| state.leader_epoch.get())
                .collect(),
            configs: self.configs_of(&metadata, topic.id),
            placement,
            losses,
        })
    }

    /// The topic's own configs in the backup, and those whose defaults have changed since.
    fn configs_of(&self, metadata: &Image, topic: TopicId) -> ConfigMap {
        let (partitions, image) = (self.broker.partitions(), self.broker.metadata().image());
        let mut configs = partitions.with_layers(&image, |today| metadata.inherited_configs(topic, today));
        configs.extend(metadata.config_map(&ConfigResource::Topic(topic)));
        configs
    }

    /// The topic with this name that was deleted at this time. Several topics may have had the name.
    fn topic_deleted_at(&self, name: &str, time: Option<WallMs>) -> Option<TopicId> {
        let image = self.broker.metadata().image();
        let named = image.removed_topics().filter(|topic| *topic.name == *name);
        deleted_at(named.map(|topic| (topic.removed_at, topic.id)), time?)
    }

    /// The last restore point with a topic of this name, or with the `wanted` one of them.
    async fn last_point(
        &self,
        request: &v1::FindBackupTopicRequest,
        wanted: Option<TopicId>,
    ) -> Reply<RestorePoint> {
        let (name, allows_missing) = (request.topic.as_str(), request.allow_missing);
        let backup = self.backup()?;
        let known = self.broker.metadata().image();
        let found = search(backup, &known, name, wanted)
            .await
            .map_err(|error| unreadable(&error))?;
        let LastPoint {
            id,
            topic,
            damaged,
            unfinished_copy,
        } = found.ok_or_else(|| absent(request, self.no_such_topic(name, None)))?;
        if let Some(copy) = unfinished_copy {
            return Err(refuse(format!(
                "Cannot choose between two topics with the name '{name}'. The restore of the newer one was not finished, \
                 but its finished partitions may have new records. Restore the newer one with --time {} --allow-missing, \
                 and the older one with --time {}. Use --to to keep both.",
                rfc3339(copy.time.0),
                rfc3339(id.time.0)
            )));
        }
        if let Some(damaged) = damaged.filter(|_| !allows_missing) {
            return Err(refuse(format!(
                "Cannot restore the topic: the restore point of {} is damaged or missing, and earlier ones may lack \
                 the last records. Restore an earlier one with --time {}.",
                rfc3339(damaged.time.0),
                rfc3339(id.time.0)
            )));
        }
        let last = backup
            .restore_point(id)
            .await
            .map_err(|error| unreadable(&error))?;
        let image = self.broker.metadata().image();
        let point = default_point(
            backup,
            last,
            topic,
            &image,
            allows_missing || request.allow_outdated,
        )
        .await;
        point.map_err(|error| unreadable(&error))
    }

    /// Names what can be restored instead. Without a time, no restore point has the topic.
    fn no_such_topic(&self, name: &str, time: Option<WallMs>) -> v1::ServiceError {
        let image = self.broker.metadata().image();
        let deleted = latest_deletions(&image);
        let namesake = deleted.iter().find(|topic| *topic.name == *name);
        let others = deleted
            .iter()
            .map(|topic| &*topic.name)
            .filter(|other| *other != name);
        let others: Vec<&str> = others.take(NAMED_MAX).collect();
        let advice = match (namesake, time) {
            (Some(topic), Some(_)) => format!(
                " A topic with this name was deleted at {0}. Restore it with --time {0}.",
                rfc3339(topic.removed_at.0)
            ),
            _ if image.topic_by_name(name).is_some() => {
                " The topic with this name was created later.".to_owned()
            }
            _ if others.is_empty() => String::new(),
            _ => format!(" These topics were deleted last: {}.", others.join(", ")),
        };
        let time = time.map_or_else(|| "any restore point".to_owned(), |time| rfc3339(time.0));
        refuse(format!("The backup has no topic '{name}' at {time}.{advice}"))
    }

    /// A time in the future usually has the wrong time zone. It would restore the mistake that is to be undone.
    async fn point_at(&self, time: WallMs, lag: Duration) -> Reply<RestorePoint> {
        let backup = self.backup()?;
        // The lag says nothing about a listing that lacks a stored restore point.
        let stored = self
            .broker
            .metadata()
            .image()
            .restore_point()
            .and_then(|point| point.stored);
        let timeline = backup.timeline().await.map_err(|error| unreadable(&error))?;
        let found = timeline
            .find(Some(time))
            .map_err(|error| unreadable(&error.into()))?;
        let now = self.broker.clock().wall();
        if time.0 > now.max(found.time).0.saturating_add(CLOCK_LEAD_MAX_MS) {
            return Err(refuse(format!(
                "{} is in the future: it is {} now. Check the time zone.",
                rfc3339(time.0),
                rfc3339(now.0)
            )));
        }
        let lag = stored
            .is_none_or(|stored| stored.index <= found.index.get())
            .then_some(lag);
        timeline
            .find_running(time, lag)
            .map_err(|error| unreadable(&error.into()))?;
        backup
            .point_at(&timeline, Some(time))
            .await
            .map_err(|error| unreadable(&error))
    }

    /// The times and the deleted topics that can be restored.
    pub async fn describe(&self) -> Reply<v1::DescribeBackupReply> {
        let mut reply = self.times().await?;
        // The metadata is more recent than the listing.
        let image = self.broker.metadata().image();
        reply.enabled = self.broker.partitions().backup_use(&image).is_enabled;
        if reply.restore_points == 0 {
            return Ok(reply);
        }
        let stored = image.restore_point().and_then(|point| point.stored);
        reply.last_ms = reply.last_ms.max(stored.map_or(0, |stored| stored.time_ms));
        let deleted = latest_deletions(&image).into_iter().take(DELETED_TOPICS_MAX);
        let deleted = deleted.filter(|topic| topic.removed_at.0 >= reply.first_ms);
        reply.deleted_topics = deleted.map(RemovedTopicImage::to_record).collect();
        Ok(reply)
    }

    async fn times(&self) -> Reply<v1::DescribeBackupReply> {
        let backup = self.backup()?;
        // Requests at the same time wait for one listing.
        let mut described = self.described.lock().await;
        if let Some((at, reply)) = &*described
            && at.elapsed() < DESCRIBED_FOR
            && reply.restore_points > 0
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

/// Fails if a topic's records cannot be restored on their own.
fn check_restorable(metadata: &Image, topic: &TopicImage, time: WallMs) -> Reply<()> {
    if topic.internal {
        return Err(refuse(format!(
            "'{}' is an internal topic, which only a whole cluster can restore.",
            topic.name
        )));
    }
    if metadata.is_backup_disabled(topic.id) {
        return Err(refuse(format!(
            "'{}' had {BACKUP_DISABLE}=true at {}, so its records are not in the backup.",
            topic.name,
            rfc3339(time.0)
        )));
    }
    Ok(())
}

/// Fails if a transaction may be torn, unless that is allowed. Then it returns the loss to report. Within a single
/// partition, a transaction is always complete or aborted.
fn check_transactions(
    point: &RestorePoint,
    metadata: &Image,
    topic: &TopicImage,
    is_allowed: bool,
) -> Reply<Vec<String>> {
    let is_torn = may_be_torn(point, metadata, topic);
    if is_torn == Some(false) || topic.partitions.len() == 1 {
        return Ok(Vec::new());
    }
    if is_torn == Some(true) && !is_allowed {
        return Err(refuse(format!(
            "Cannot restore the topic as of {}: {TORN_TRANSACTIONS}. To accept that, restore it with --allow-outdated \
             (the topic config strom.restore.allow.outdated=true).",
            rfc3339(point.id.time.0)
        )));
    }
    Ok(vec![TORN_TRANSACTIONS.to_owned()])
}

/// The deletion at exactly this time. A time in whole seconds also means the last deletion within that second.
fn deleted_at<T>(deletions: impl Iterator<Item = (WallMs, T)>, time: WallMs) -> Option<T> {
    let meant = deletions.filter(|(at, _)| *at == time || at.0 - at.0 % 1_000 == time.0);
    meant
        .max_by_key(|(at, _)| (*at == time, *at))
        .map(|(_, topic)| topic)
}

/// The deleted topics, the latest first.
fn latest_deletions(image: &Image) -> Vec<&RemovedTopicImage> {
    let mut deleted: Vec<&RemovedTopicImage> = image.removed_topics().collect();
    deleted.sort_by_key(|topic| Reverse(topic.removed_at));
    deleted
}

async fn search(
    backup: &Backup,
    image: &Image,
    name: &str,
    wanted: Option<TopicId>,
) -> Result<Option<LastPoint>, BackupError> {
    let timeline = backup.timeline().await?;
    // This fails if there are no restore points.
    timeline.find(None)?;
    let mut search = TopicSearch::new(timeline.points().to_vec(), wanted);
    if let Some(stored) = image.restore_point().and_then(|point| point.stored) {
        search.expect_point(stored.into());
    }
    for topic in image.removed_topics().filter(|topic| *topic.name == *name) {
        if let Some(id) = topic.final_point {
            search.expect_final_point(topic.id, id.into());
        }
    }
    let mut damaged = 0;
    loop {
        let id = match search.outcome() {
            Ok(found) => return Ok(found),
            Err(UnreadPoint(id)) => id,
        };
        match named_topics(backup, id, name).await {
            Ok(topics) => search.add(id, Some(topics)),
            Err(error) if error.is_damage() && damaged < DAMAGED_POINTS_MAX => {
                damaged += 1;
                search.add(id, None);
            }
            Err(error) => return Err(error),
        }
    }
}

async fn named_topics(backup: &Backup, id: RestorePointId, name: &str) -> Result<NamedTopics, BackupError> {
    let point = backup.restore_point(id).await?;
    let (_, metadata) = backup.metadata(point.metadata).await?;
    let live = metadata.topic_by_name(name);
    let deleted = metadata.removed_topics().filter(|topic| *topic.name == *name);
    let deleted = deleted.map(|topic| (topic.id, topic.removed_at)).collect();
    let copy = live.filter(|topic| topic.is_restoring()).map(|topic| topic.id);
    let has_grown = match copy {
        Some(copy) => copy_has_grown(backup, &point, &metadata, copy).await?,
        None => false,
    };
    Ok(NamedTopics {
        live: live.map(|topic| topic.id),
        is_restoring: copy.is_some(),
        has_grown,
        deleted,
    })
}

/// Compares an unfinished copy with the restore point that it comes from, if this backup still has it.
async fn copy_has_grown(
    backup: &Backup,
    point: &RestorePoint,
    metadata: &Image,
    copy: TopicId,
) -> Result<bool, BackupError> {
    let restore = metadata.topic_restore(copy);
    let Some(restore) = restore.filter(|restore| *restore.origin.cluster_id == *backup.cluster_id()) else {
        return Ok(has_grown(point, copy, None));
    };
    let origin = match backup
        .known_point(restore.origin.index, restore.origin.time)
        .await
    {
        Err(error) if error.is_damage() => None,
        origin => origin?,
    };
    let source = origin.as_ref().map(|origin| (origin, restore.topic));
    Ok(has_grown(point, copy, source))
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
        incomplete_times: timeline.incomplete_times().collect(),
        restore_points: i64::try_from(points.len()).unwrap_or(i64::MAX),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_whole_seconds_means_a_deletion_within_that_second() {
        for (time, found) in [
            (4_000, None),
            (5_000, Some(5_999)),
            (5_200, Some(5_200)),
            (5_300, None),
            (6_000, Some(6_000)),
        ] {
            let deletions = [5_200, 5_999, 6_000, 6_500].map(|at| (WallMs(at), at));
            assert_eq!(deleted_at(deletions.into_iter(), WallMs(time)), found, "{time}");
        }
    }
}
