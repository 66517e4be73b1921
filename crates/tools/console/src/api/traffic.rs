//! `api/traffic`: what all clients have written and read in the last hour.

use std::sync::Arc;

use axum::extract::State;

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::history::ClusterTraffic;
use crate::user::User;

pub(super) async fn cluster(
    State(app): State<Arc<App>>,
    user: User,
) -> Result<Json<ClusterTraffic>, ApiError> {
    user.check_describe_cluster(app.clock.wall().0).await?;
    Ok(Json(app.history().cluster()))
}
