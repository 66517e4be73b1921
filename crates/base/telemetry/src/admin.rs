//! The admin HTTP server of a process: `/livez /readyz /startupz /metrics /status`, a broker's `/replication`, and
//! the reports of a gateway: `/slow-requests /clients /traffic /backup`.

mod prometheus_text;
mod report;
#[cfg(test)]
mod tests;

use std::io;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use strom_tasks::Shutdown;
use tokio::net::TcpListener;

pub use report::{GatewayReports, Report};

use crate::metrics::Metrics;
use crate::probes::Probes;

const OPEN_METRICS: &str = "application/openmetrics-text";
const OPEN_METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS_TEXT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The admin HTTP server.
#[derive(Clone)]
pub struct Admin {
    pub probes: Probes,
    pub metrics: Metrics,
    /// Empty if no gateway runs in this process.
    pub gateway: GatewayReports,
    /// The bytes of records that the broker has replicated to other racks. Empty if no broker runs in this process.
    pub replication: Report,
    /// The bearer token for all routes except the probes. `None` if no token is required.
    pub token: Option<String>,
}

impl Admin {
    /// Serves on `listener` until the shutdown, and then completes open requests.
    pub async fn run(self, listener: TcpListener, shutdown: Shutdown) -> io::Result<()> {
        axum::serve(listener, self.routes())
            .with_graceful_shutdown(async move { shutdown.cancelled().await })
            .await
    }

    fn routes(self) -> Router {
        Router::new()
            .route("/metrics", get(metrics))
            .route("/status", get(status))
            .route("/slow-requests", get(slow_requests))
            .route("/clients", get(clients))
            .route("/traffic", get(traffic))
            .route("/backup", get(backup))
            .route("/replication", get(replication))
            .route_layer(from_fn_with_state(self.clone(), check_token))
            .route("/livez", get(livez))
            .route("/readyz", get(readyz))
            .route("/startupz", get(startupz))
            .with_state(self)
    }

    fn admits(&self, headers: &HeaderMap) -> bool {
        let Some(token) = &self.token else {
            return true;
        };
        let shown = headers
            .get(header::AUTHORIZATION)
            .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        shown.is_some_and(|shown| is_same(shown, token.as_bytes()))
    }
}

/// Compares in constant time.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    let differing = one.iter().zip(other).fold(0_u8, |bits, (a, b)| bits | (a ^ b));
    one.len() == other.len() && differing == 0
}

async fn check_token(State(admin): State<Admin>, request: Request, next: Next) -> Response {
    if admin.admits(request.headers()) {
        return next.run(request).await;
    }
    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")]).into_response()
}

async fn livez(State(admin): State<Admin>) -> Response {
    probe(&admin.probes.live(), &[])
}

async fn readyz(State(admin): State<Admin>) -> Response {
    probe(&admin.probes.ready(), &admin.probes.degraded())
}

async fn startupz(State(admin): State<Admin>) -> Response {
    probe(&admin.probes.started(), &[])
}

/// Returns 200 and `ok`, or 503 and one reason per line. The lines after that are problems of degraded components.
fn probe(result: &Result<(), Vec<String>>, degraded: &[String]) -> Response {
    let (status, reasons) = match result {
        Ok(()) => (StatusCode::OK, &["ok".to_owned()][..]),
        Err(reasons) => (StatusCode::SERVICE_UNAVAILABLE, reasons.as_slice()),
    };
    let lines = reasons.iter().chain(degraded).map(|line| format!("{line}\n"));
    (status, lines.collect::<String>()).into_response()
}

/// Returns OpenMetrics text to clients that accept it, such as Prometheus, and the older text format to all others.
async fn metrics(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let mut accepted = headers.get_all(header::ACCEPT).iter();
    let is_open_metrics =
        accepted.any(|types| types.to_str().is_ok_and(|types| types.contains(OPEN_METRICS)));
    match admin.metrics.scrape().await {
        Ok(text) if is_open_metrics => ([(header::CONTENT_TYPE, OPEN_METRICS_TYPE)], text).into_response(),
        Ok(text) => {
            let text = prometheus_text::from_open_metrics(&text);
            ([(header::CONTENT_TYPE, PROMETHEUS_TEXT_TYPE)], text).into_response()
        }
        Err(error) => {
            tracing::error!(%error, "cannot encode the metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

async fn status(State(admin): State<Admin>) -> Response {
    let reasons = |result: Result<(), Vec<String>>| serde_json::json!(result.err().unwrap_or_default());
    let body = serde_json::json!({
        "process_id": admin.probes.process_id(),
        "live": admin.probes.live().is_ok(),
        "ready": admin.probes.ready().is_ok(),
        "started": admin.probes.started().is_ok(),
        "not_live": reasons(admin.probes.live()),
        "not_ready": reasons(admin.probes.ready()),
        "degraded": admin.probes.degraded(),
    });
    json(&body)
}

async fn slow_requests(State(admin): State<Admin>) -> Response {
    report(&admin.gateway.slow_requests).await
}

async fn clients(State(admin): State<Admin>) -> Response {
    report(&admin.gateway.clients).await
}

async fn traffic(State(admin): State<Admin>) -> Response {
    report(&admin.gateway.traffic).await
}

async fn backup(State(admin): State<Admin>) -> Response {
    report(&admin.gateway.backup).await
}

async fn replication(State(admin): State<Admin>) -> Response {
    match admin.replication.get().await {
        Some(report) => json(&report),
        None => (StatusCode::NOT_FOUND, "no broker runs in this process\n").into_response(),
    }
}

async fn report(report: &Report) -> Response {
    match report.get().await {
        Some(report) => json(&report),
        None => (StatusCode::NOT_FOUND, "no gateway runs in this process\n").into_response(),
    }
}

fn json(body: &serde_json::Value) -> Response {
    (
        [(header::CONTENT_TYPE, "application/json")],
        format!("{body:#}\n"),
    )
        .into_response()
}
