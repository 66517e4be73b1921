//! `api/backup`: the times and the deleted topics that the cluster's backup can restore.

use std::sync::Arc;

use axum::extract::State;
use serde::{Deserialize, Serialize};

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

pub(super) async fn times(State(app): State<Arc<App>>, user: User) -> Result<Json<BackupTimes>, ApiError> {
    user.check_describe_cluster(app.clock.wall().0).await?;
    let reports = app.config.gateways.fetch::<Report>(ReportKind::Backup).await?;
    let mut problems = String::new();
    for (_, report) in reports {
        match report {
            Report::Times(times) => return Ok(Json(times)),
            Report::Problem { problem } => problems = problem,
        }
    }
    Err(ApiError::new(ErrorKind::Unsupported, problems))
}
