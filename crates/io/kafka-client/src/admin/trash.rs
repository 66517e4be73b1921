//! Lists and purges the trash, which keeps deleted records. Only Strom has these requests.
//!
//! To restore an entry, create a topic with the configs of [`TrashItem::restore_configs`].

use std::collections::BTreeMap;

use serde::Serialize;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::describe_trash_response::DescribedEntry;
use strom_kafka_codec::messages::{
    DescribeTrashRequest, DescribeTrashResponse, DescribeTrashRetentionRequest,
    DescribeTrashRetentionResponse, PurgeTrashRequest, PurgeTrashResponse,
};
use strom_types::{ErrorCode, Offset, kafka_uuid};

use super::cluster::supports_level;
use crate::{Client, Deadline, KafkaError, Target};

const TRASH_LEVEL: i16 = 10;
const SUBJECT: &str = "the trash";

#[derive(Clone, Debug, Default, Serialize)]
pub struct TrashListing {
    /// The first entry with a topic's name is the one that a restore takes by default.
    pub entries: Vec<TrashItem>,
    /// Why there may be more entries.
    pub problems: Vec<String>,
    /// Log directories that are too full to keep deleted records.
    pub full_dirs: Vec<String>,
    /// Running brokers that have not confirmed that all purged bytes are removed.
    pub purging_brokers: Vec<i32>,
    pub stopped_brokers: Vec<i32>,
    /// A group coordinator is not available. Only if the request names the topic.
    pub lacks_groups: bool,
    /// The entries that are being restored, by new topic. Only if the request names the topic.
    pub restores: BTreeMap<String, String>,
    /// Why purged records still exist.
    pub purge_obstacles: Vec<String>,
}

/// Deleted records of one topic that are restored together.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TrashItem {
    pub id: String,
    pub topic: String,
    pub topic_id: String,
    /// `deleted`, `expired`, `compacted`, `truncated`, `moved`, `stray` or `damaged`.
    pub reason: String,
    /// In milliseconds since the Unix epoch.
    pub deleted_at: i64,
    /// Time until the first of the records leave the trash.
    pub remaining_ms: u64,
    /// The number of deleted offsets. Topics with compaction or transactions have fewer records.
    pub records: u64,
    pub bytes: u64,
    /// Otherwise, a restore needs `strom.restore.allow.missing`, and `losses` has the reasons.
    pub is_complete: bool,
    pub losses: Vec<String>,
    /// The topic's retention, which a restored topic does not get, as `KEY=VALUE`.
    pub former_limits: Vec<String>,
    /// The deleted offsets.
    pub partitions: Vec<TrashItemPartition>,
    /// The groups that had offsets of a deleted topic. Empty unless the request names the topic.
    pub groups: Vec<TrashItemGroup>,
}

#[derive(Clone, Debug, Serialize)]
pub struct TrashItemPartition {
    pub partition: i32,
    pub broker: i32,
    pub start_offset: Offset,
    pub end_offset: Offset,
}

#[derive(Clone, Debug, Serialize)]
pub struct TrashItemGroup {
    pub group: String,
    /// The offsets return if the topic is restored under its own name.
    pub is_restorable: bool,
    pub is_restored: bool,
}

impl TrashItem {
    /// The configs with which a new topic gets these records.
    pub fn restore_configs(&self) -> [(&str, &str); 2] {
        [
            ("strom.restore.topic", self.topic.as_str()),
            ("strom.restore.trash", self.id.as_str()),
        ]
    }

    fn of(entry: &DescribedEntry) -> Self {
        let partitions = entry.partitions.iter().map(|source| TrashItemPartition {
            partition: source.partition,
            broker: source.broker_id,
            start_offset: source.start_offset,
            end_offset: source.end_offset,
        });
        let groups = entry.groups.iter().map(|group| TrashItemGroup {
            group: group.group_id.as_str().to_owned(),
            is_restorable: group.is_restorable,
            is_restored: group.is_restored,
        });
        TrashItem {
            id: entry.id.as_str().to_owned(),
            topic: entry.topic.as_str().to_owned(),
            topic_id: kafka_uuid(entry.topic_id),
            reason: entry.reason.as_str().to_owned(),
            deleted_at: entry.deleted_ms,
            remaining_ms: u64::try_from(entry.remaining_ms).unwrap_or(0),
            records: u64::try_from(entry.record_count).unwrap_or(0),
            bytes: u64::try_from(entry.size_bytes).unwrap_or(0),
            is_complete: entry.losses.is_empty(),
            losses: strings(&entry.losses),
            former_limits: strings(&entry.former_limits),
            partitions: partitions.collect(),
            groups: groups.collect(),
        }
    }
}

/// What the trash would do with records of a topic that are deleted now.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TrashRetention {
    /// It keeps them for this many milliseconds, while the disks have spare space.
    Millis(u64),
    /// All replicas of some partition are on brokers with a full log directory.
    LacksRoom,
    /// The topic is internal, or has `strom.trash.retention.ms=0`.
    Disabled,
    BelowLevel,
}

fn strings(texts: &[ByteStr]) -> Vec<String> {
    texts.iter().map(|text| text.as_str().to_owned()).collect()
}

async fn require_trash(client: &Client) -> Result<(), KafkaError> {
    if supports_level(client, TRASH_LEVEL, SUBJECT).await? {
        return Ok(());
    }
    Err(KafkaError::Server {
        subject: SUBJECT.to_owned(),
        code: ErrorCode::UnsupportedVersion,
        message: Some("The trash needs Strom 0.5 or later.".to_owned()),
    })
}

/// The entries of the topics with this name, or of all topics. It needs the permission Alter on the cluster, and fails
/// with UNSUPPORTED_VERSION if the cluster has no trash.
pub async fn describe_trash(client: &Client, topic: Option<&str>) -> Result<TrashListing, KafkaError> {
    require_trash(client).await?;
    describe_trash_after(client, topic, 0).await
}

/// Like [`describe_trash`], once the brokers know of the purge that has returned `metadata_offset`.
pub async fn describe_trash_after(
    client: &Client,
    topic: Option<&str>,
    metadata_offset: i64,
) -> Result<TrashListing, KafkaError> {
    let response = describe(client, topic, metadata_offset, false).await?;
    let restores = response.restores.iter();
    let restores = restores.map(|restore| {
        (
            restore.new_topic.as_str().to_owned(),
            restore.entry_id.as_str().to_owned(),
        )
    });
    Ok(TrashListing {
        entries: response.entries.iter().map(TrashItem::of).collect(),
        problems: strings(&response.problems),
        full_dirs: strings(&response.full_dirs),
        purge_obstacles: strings(&response.purge_obstacles),
        lacks_groups: response.lacks_groups,
        restores: restores.collect(),
        purging_brokers: response.purging_brokers,
        stopped_brokers: response.stopped_brokers,
    })
}

/// Whether the cluster has no object store, or its restore points lack the topic. False if they cannot be read.
pub async fn backup_lacks_topic(client: &Client, topic: &str) -> Result<bool, KafkaError> {
    require_trash(client).await?;
    Ok(describe(client, Some(topic), 0, true).await?.backup_lacks_topic)
}

async fn describe(
    client: &Client,
    topic: Option<&str>,
    metadata_offset: i64,
    checks_backup: bool,
) -> Result<DescribeTrashResponse, KafkaError> {
    let build = |_: i16, _: Deadline| DescribeTrashRequest {
        topic: topic.map(|name| ByteStr::from(name.to_owned())),
        metadata_offset,
        checks_backup,
    };
    let failure = |response: &DescribeTrashResponse| {
        KafkaError::from_code(SUBJECT, response.error_code, response.error_message.as_deref())
    };
    client.request_ok(Target::Any, SUBJECT, build, failure).await
}

/// Purges all topics that have had this name, or all topics. Returns the metadata offset of the purge. The brokers
/// remove the bytes afterwards.
pub async fn purge_trash(client: &Client, topic: Option<&str>) -> Result<i64, KafkaError> {
    require_trash(client).await?;
    let build = |_: i16, _: Deadline| PurgeTrashRequest {
        topic: topic.map(|name| ByteStr::from(name.to_owned())),
        all_topics: topic.is_none(),
    };
    let failure = |response: &PurgeTrashResponse| {
        KafkaError::from_code(SUBJECT, response.error_code, response.error_message.as_deref())
    };
    let response = client.request_ok(Target::Any, SUBJECT, build, failure).await?;
    Ok(response.metadata_offset)
}

/// Leaves out topics that do not exist. Empty for Kafka and older versions of Strom. It only needs the permission to
/// delete the topics.
pub async fn trash_retentions(
    client: &Client,
    topics: &[String],
) -> Result<Vec<(String, TrashRetention)>, KafkaError> {
    if !supports_level(client, TRASH_LEVEL, SUBJECT).await? {
        return Ok(Vec::new());
    }
    let build = |_: i16, _: Deadline| DescribeTrashRetentionRequest {
        topics: topics.iter().cloned().map(ByteStr::from).collect(),
    };
    let failure = |response: &DescribeTrashRetentionResponse| {
        KafkaError::from_code(SUBJECT, response.error_code, response.error_message.as_deref())
    };
    let response = client.request_ok(Target::Any, SUBJECT, build, failure).await?;
    let retentions = response.topics.iter().map(|topic| {
        let retention = match u64::try_from(topic.retention_ms) {
            Err(_) => TrashRetention::BelowLevel,
            Ok(0) => TrashRetention::Disabled,
            Ok(_) if topic.lacks_room => TrashRetention::LacksRoom,
            Ok(millis) => TrashRetention::Millis(millis),
        };
        (topic.name.as_str().to_owned(), retention)
    });
    Ok(retentions.collect())
}
