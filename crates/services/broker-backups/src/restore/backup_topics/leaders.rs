//! What the restore of a topic does if partitions had no leader at the restore point.

use strom_backup::RestorePoint;
use strom_backup_reader::{Backup, BackupError, outdated_in_topic};
use strom_metadata::Image;
use strom_types::datetime::rfc3339;
use strom_types::{TopicId, WallMs};
use tracing::warn;

use super::{Reply, refuse, unreadable};

/// The restore point to use, given the `last` one with the topic. An earlier, complete one lacks the newest records of
/// all partitions. So it is used only while the topic still exists in `image`, and has these records itself.
pub(super) async fn default_point(
    backup: &Backup,
    last: RestorePoint,
    topic: TopicId,
    image: &Image,
    allows_outdated: bool,
) -> Result<RestorePoint, BackupError> {
    let Some(live) = image.topic(topic).filter(|_| !allows_outdated) else {
        return Ok(last);
    };
    let newest = last.id;
    let point = backup.prefer_complete(last, Some(topic)).await?;
    if point.id != newest {
        warn!(
            topic = %live.name, time = rfc3339(point.id.time.0), newest = rfc3339(newest.time.0),
            "using an earlier restore point, because partitions had no leader at the newest one"
        );
    }
    Ok(point)
}

/// Fails if a partition of the topic had no leader at the restore point.
pub(super) async fn check_leaders(
    backup: &Backup,
    point: &RestorePoint,
    topic: TopicId,
    name: &str,
) -> Reply<()> {
    let Some(partition) = outdated_in_topic(point, topic).map(|key| key.partition) else {
        return Ok(());
    };
    let complete = backup.prefer_complete(point.clone(), Some(topic)).await;
    let complete = complete.map_err(|error| unreadable(&error))?.id;
    let time = (complete != point.id).then_some(complete.time);
    let earlier = match time.or_else(|| led_until(point, topic)) {
        Some(time) => format!(
            "Restore the last complete restore point with --time {}, which lacks the later records of all partitions",
            rfc3339(time.0)
        ),
        None => "Try an earlier time".to_owned(),
    };
    Err(refuse(format!(
        "Cannot restore the topic: {name}-{partition} had no leader or was not backed up yet at {}, so the backup may \
         lack its last records. {earlier}. Or restore all records that the backup has with --allow-outdated (the topic \
         config strom.restore.allow.outdated=true).",
        rfc3339(point.id.time.0)
    )))
}

/// The last restore point before the first of the partitions without a leader lost it. `None` if that is unknown.
fn led_until(point: &RestorePoint, topic: TopicId) -> Option<WallMs> {
    let partitions = point.partitions.iter();
    let outdated = partitions.filter(|(key, end)| key.topic_id == topic && end.is_outdated);
    outdated.map(|(_, end)| end.outdated_since).min().flatten()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use strom_backup::{BackupFolder, PartitionEnd, RestorePointId};
    use strom_object_store::ObjectStore;
    use strom_proto::convert::topic_id_bytes;
    use strom_proto::v1::{self, metadata_record::Record};
    use strom_types::{MetadataOffset, TopicIdPartition};
    use uuid::Uuid;

    use super::*;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

    /// The partition has a leader only in the first minute.
    fn point(minute: u32, outdated_since: Option<WallMs>) -> RestorePoint {
        let end = PartitionEnd {
            is_outdated: minute > 1,
            outdated_since,
            ..PartitionEnd::empty(9)
        };
        RestorePoint {
            position: None,
            id: RestorePointId {
                index: MetadataOffset(minute.into()),
                time: WallMs(i64::from(minute) * 60_000),
                previous_until: None,
            },
            metadata: MetadataOffset(1),
            interval: Duration::from_secs(60),
            partitions: [(TopicIdPartition::new(TOPIC, 0), end)].into(),
            kept_increments: Vec::new(),
            incomplete_times: strom_backup::IncompleteTimes::default(),
            earlier_intervals: strom_backup::EarlierIntervals::default(),
            previous: None,
        }
    }

    async fn backup_with(point: &RestorePoint) -> Backup {
        let store = ObjectStore::in_memory();
        let name = BackupFolder::new("c").name(point.id.into());
        store.put(&name, point.encode().into()).await.unwrap();
        Backup::new(store, "c")
    }

    #[tokio::test]
    async fn only_a_live_topic_that_must_be_complete_goes_back() {
        let (complete, last) = (point(1, None), point(2, None));
        let backup = backup_with(&complete).await;
        let record = Some(Record::Topic(v1::TopicRecord {
            topic_id: topic_id_bytes(TOPIC),
            name: "orders".into(),
            ..Default::default()
        }));
        let live = Image::from_records(MetadataOffset(5), [v1::MetadataRecord { record }]).unwrap();
        let deleted = Image::empty();
        for (image, allows_missing, expected) in [
            (&live, false, &complete),
            (&live, true, &last),
            (&deleted, false, &last),
            (&deleted, true, &last),
        ] {
            let found = default_point(&backup, last.clone(), TOPIC, image, allows_missing).await;
            assert_eq!(found.unwrap().id, expected.id);
        }
    }

    #[tokio::test]
    async fn a_refusal_names_the_last_complete_restore_point() {
        let complete = point(1, None);
        let backup = backup_with(&complete).await;
        assert!(check_leaders(&backup, &complete, TOPIC, "orders").await.is_ok());
        for (last, advice) in [
            (point(2, None), "--time 1970-01-01T00:01:00.000Z"),
            (
                point(60, Some(complete.id.time)),
                "--time 1970-01-01T00:01:00.000Z",
            ),
            (point(60, None), "Try an earlier time"),
        ] {
            let message = check_leaders(&backup, &last, TOPIC, "orders")
                .await
                .unwrap_err()
                .message;
            assert!(
                message.contains(advice) && message.contains("--allow-outdated"),
                "{message}"
            );
        }
    }
}
