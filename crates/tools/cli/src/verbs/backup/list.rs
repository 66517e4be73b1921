//! `strom backup list`: shows the times and the deleted topics that can be restored.

use std::cmp::Reverse;

use serde::Serialize;
use strom_backup_reader::{Backup, BackupError, Timeline};
use strom_kafka_codec::messages::DescribeBackupResponse;
use strom_kafka_codec::messages::describe_backup_response as response;

use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::backup::describe_backup;
use crate::output::{Block, Output, View, human_duration, or_dash};

#[derive(Serialize)]
struct RestorableTimes {
    cluster_id: String,
    first: String,
    last: String,
    interval_ms: u64,
    restore_points: i64,
    /// Times that cannot be restored.
    gaps: Vec<Gap>,
    /// Times at which partitions were outdated.
    incomplete: Vec<IncompleteSpan>,
    /// The latest first.
    deleted_topics: Vec<DeletedTopic>,
}

#[derive(Serialize)]
struct DeletedTopic {
    name: String,
    partitions: i32,
    deleted: String,
}

#[derive(Serialize)]
struct IncompleteSpan {
    from: String,
    /// `None` if it includes the newest restore point.
    until: Option<String>,
}

#[derive(Serialize)]
struct Gap {
    from: String,
    until: String,
    duration_ms: u64,
}

impl RestorableTimes {
    fn of(backup: &DescribeBackupResponse) -> Self {
        let gaps = backup.gaps.iter().map(|gap| Gap {
            from: rfc3339(gap.from_ms),
            until: rfc3339(gap.until_ms),
            duration_ms: u64::try_from(gap.until_ms.saturating_sub(gap.from_ms)).unwrap_or(0),
        });
        let deleted = backup.deleted_topics.iter().map(|topic| DeletedTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions,
            deleted: rfc3339(topic.deleted_ms),
        });
        let incomplete = backup.incomplete_times.iter().map(|span| IncompleteSpan {
            from: rfc3339(span.from_ms),
            until: (span.until_ms >= 0).then(|| rfc3339(span.until_ms)),
        });
        RestorableTimes {
            cluster_id: backup.cluster_id.to_string(),
            first: rfc3339(backup.first_ms),
            last: rfc3339(backup.last_ms),
            interval_ms: u64::try_from(backup.interval_ms).unwrap_or(0),
            restore_points: backup.restore_points,
            gaps: gaps.collect(),
            incomplete: incomplete.collect(),
            deleted_topics: deleted.collect(),
        }
    }
}

impl View for RestorableTimes {
    fn blocks(&self) -> Vec<Block> {
        let missing = match self.gaps.len() {
            0 => "",
            _ => ", except:",
        };
        let headline = format!(
            "{} to {}, every {}{missing}",
            self.first,
            self.last,
            human_duration(self.interval_ms)
        );
        let gap = |gap: &Gap| {
            let length = human_duration(gap.duration_ms);
            vec![gap.from.clone(), gap.until.clone(), length]
        };
        let mut blocks = vec![
            Block::Line(format!("cluster {}", self.cluster_id)),
            Block::Line(headline),
        ];
        if !self.gaps.is_empty() {
            let gaps = self.gaps.iter().map(gap).collect();
            blocks.push(Block::table(&["FROM", "UNTIL", "DURATION"], gaps));
        }
        if !self.incomplete.is_empty() {
            let row = |span: &IncompleteSpan| vec![span.from.clone(), or_dash(span.until.as_ref())];
            let heading = "\nAt these times, partitions had no leader or were not backed up yet:";
            blocks.extend(heading.lines().map(|line| Block::Line(line.to_owned())));
            blocks.push(Block::table(
                &["FROM", "UNTIL"],
                self.incomplete.iter().map(row).collect(),
            ));
        }
        if !self.deleted_topics.is_empty() {
            let row = |topic: &DeletedTopic| {
                vec![
                    topic.name.clone(),
                    topic.partitions.to_string(),
                    topic.deleted.clone(),
                ]
            };
            let rows = self.deleted_topics.iter().map(row).collect();
            blocks.push(Block::Line(String::new()));
            blocks.push(Block::table(&["DELETED TOPIC", "PARTITIONS", "DELETED AT"], rows));
        }
        blocks
    }
}

pub(super) async fn of_cluster(client: &Client, output: &mut Output) -> Result<(), Error> {
    match describe_backup(client, None).await? {
        Some(backup) => show(&backup, output),
        None => Err(Error::failed(
            "this cluster cannot describe its backup: it runs Strom 0.3 or older, or is not Strom",
            "use --from with the address of the object store, or --config with the configuration file of a node",
        )),
    }
}

pub(super) async fn of_store(backup: &Backup, output: &mut Output) -> Result<(), Error> {
    let timeline = backup.timeline().await?;
    let points = timeline.points();
    let first_ms = points.first().map_or(0, |id| id.time.0);
    let mut deleted_topics = match deleted_topics(backup, &timeline).await {
        Ok(topics) => topics,
        Err(error) if error.is_unreadable() => {
            output.note(&format!("cannot list the deleted topics: {error}"));
            Vec::new()
        }
        Err(error) => return Err(error.into()),
    };
    deleted_topics.retain(|topic| topic.deleted_ms >= first_ms);
    deleted_topics.sort_by_key(|topic| Reverse(topic.deleted_ms));
    let gaps = timeline.gaps().map(|gap| response::BackupGap {
        from_ms: gap.start.0,
        until_ms: gap.end.0,
    });
    let incomplete = timeline.incomplete_times().map(|span| response::IncompleteSpan {
        from_ms: span.from_ms,
        until_ms: span.until_ms.unwrap_or(-1),
    });
    let described = DescribeBackupResponse {
        cluster_id: backup.cluster_id().to_owned().into(),
        restore_points: i64::try_from(points.len()).unwrap_or(i64::MAX),
        first_ms,
        last_ms: points.last().map_or(0, |id| id.time.0),
        interval_ms: i64::try_from(timeline.interval().as_millis()).unwrap_or(i64::MAX),
        gaps: gaps.collect(),
        incomplete_times: incomplete.collect(),
        deleted_topics,
        ..Default::default()
    };
    show(&described, output)
}

/// The deleted topics at the newest restore point.
async fn deleted_topics(
    backup: &Backup,
    timeline: &Timeline,
) -> Result<Vec<response::DeletedTopic>, BackupError> {
    let Ok(newest) = timeline.find(None) else {
        return Ok(Vec::new());
    };
    let point = backup.restore_point(newest).await?;
    let (_, image) = backup.metadata(point.metadata).await?;
    let removed = image.removed_topics().map(|topic| response::DeletedTopic {
        name: topic.name.to_string().into(),
        partitions: topic.partitions,
        deleted_ms: topic.removed_at.0,
    });
    Ok(removed.collect())
}

fn show(backup: &DescribeBackupResponse, output: &mut Output) -> Result<(), Error> {
    if backup.restore_points == 0 {
        return Err(Error::failed(
            format!(
                "the backup of cluster {} has no restore points yet",
                backup.cluster_id.as_str()
            ),
            "with strom.backup.enable=true, the first one follows when all older records are in the object store; `strom \
             cluster doctor` shows what prevents it",
        ));
    }
    output.show(&RestorableTimes::of(backup))
}
