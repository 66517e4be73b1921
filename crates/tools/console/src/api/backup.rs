//! `api/backup`: the times and the deleted topics that the cluster's backup can restore.

use std::sync::Arc;

use axum::extract::State;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::backup::describe_backup;
use strom_kafka_codec::messages::DescribeBackupResponse;

use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::gateway_reports::ReportKind;
use crate::user::User;

/// The report of a gateway.
#[derive(Deserialize)]
#[serde(untagged)]
enum Report {
    Times(BackupTimes),
    Problem { problem: String },
}

/// In milliseconds since the Unix epoch. `first_ms` is 0 if there is no restore point yet.
#[derive(Serialize, Deserialize)]
pub(super) struct BackupTimes {
    /// Older gateways report neither this nor deleted topics.
    #[serde(default)]
    enabled: bool,
    first_ms: i64,
    last_ms: i64,
    interval_ms: i64,
    gaps: Vec<Gap>,
    #[serde(default)]
    deleted_topics: Vec<DeletedTopic>,
}

#[derive(Serialize, Deserialize)]
struct DeletedTopic {
    name: String,
    partitions: i32,
    deleted_ms: i64,
}

#[derive(Serialize, Deserialize)]
struct Gap {
    from_ms: i64,
    until_ms: i64,
}

impl From<DescribeBackupResponse> for BackupTimes {
    fn from(backup: DescribeBackupResponse) -> Self {
        let gaps = backup.gaps.iter().map(|gap| Gap {
            from_ms: gap.from_ms,
            until_ms: gap.until_ms,
        });
        let deleted = backup.deleted_topics.iter().map(|topic| DeletedTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions,
            deleted_ms: topic.deleted_ms,
        });
        BackupTimes {
            enabled: backup.is_enabled,
            first_ms: backup.first_ms,
            last_ms: backup.last_ms,
            interval_ms: backup.interval_ms,
            gaps: gaps.collect(),
            deleted_topics: deleted.collect(),
        }
    }
}

/// Older gateways report the backup only on their admin ports.
pub(super) async fn times(State(app): State<Arc<App>>, user: User) -> Result<Json<BackupTimes>, ApiError> {
    user.check_describe_cluster(app.clock.wall().0).await?;
    let reports = match app.config.gateways.fetch::<Report>(ReportKind::Backup).await {
        Ok(reports) => reports,
        Err(error) => {
            let backup = describe_backup(&user.session.backup_client, None).await?;
            return backup.map(|backup| Json(backup.into())).ok_or(error);
        }
    };
    let mut problems = String::new();
    for (_, report) in reports {
        match report {
            Report::Times(times) => return Ok(Json(times)),
            Report::Problem { problem } => problems = problem,
        }
    }
    Err(ApiError::new(ErrorKind::Unsupported, problems))
}
