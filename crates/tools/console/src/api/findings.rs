//! `api/findings`: the causes of the cluster's problems, and its gateways.

use std::sync::Arc;

use axum::extract::State;
use axum::http::HeaderMap;
use serde::Serialize;
use strom_diagnosis::{Finding, GatewaySummary, Subject};

use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::query::Query;

const LISTED_MAX: usize = 100;

#[derive(Serialize)]
pub(super) struct Findings {
    as_of: i64,
    healthy: bool,
    total: usize,
    items: Vec<Finding>,
    gateways: Vec<GatewaySummary>,
}

/// Unlike other routes, this does not need a connection to the cluster, because it explains why there is none.
pub(super) async fn list(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    query: Query,
) -> Result<Json<Findings>, ApiError> {
    let session = app.session(&headers);
    let session = session.ok_or_else(|| ApiError::new(ErrorKind::LoginRequired, "log in first"))?;
    let examination = session.examination(query.is_true("fresh")).await?;
    let (group, mirror) = (query.text("group"), query.text("mirror"));
    let is_wanted = |finding: &&Finding| {
        group.is_none_or(|group| finding.groups.contains(group))
            && mirror
                .is_none_or(|mirror| matches!(&finding.subject, Subject::Mirror { name } if name == mirror))
    };
    let wanted = || examination.findings.iter().filter(is_wanted);
    Ok(Json(Findings {
        as_of: examination.as_of,
        healthy: examination.health.healthy,
        total: wanted().count(),
        items: wanted().take(LISTED_MAX).cloned().collect(),
        gateways: examination.gateways.clone(),
    }))
}
