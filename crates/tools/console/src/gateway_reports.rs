//! Fetches the reports of gateways: from the gateway in the same process, or from the admin servers of gateways.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::header::{AUTHORIZATION, HOST};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use strom_kafka_client::Address;
use strom_runtime::admin::{GatewayReports, Report};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::error::{ApiError, ErrorKind};

const TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_BYTES_MAX: usize = 32 << 20;

/// Where the console finds the reports of the gateways.
#[derive(Clone, Default)]
pub struct Gateways {
    /// The reports of the gateway in this process.
    pub local: Option<GatewayReports>,
    /// Admin servers of gateways.
    pub servers: Vec<Address>,
    /// The `strom.admin.token` of the servers.
    pub token: Option<String>,
}

/// One of the reports that each gateway has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReportKind {
    Clients,
    SlowRequests,
    Traffic,
    Backup,
}

/// The report of one gateway, with the address of its admin server. The gateway in this process has none.
pub(crate) type GatewayReport<T> = (Option<SocketAddr>, T);

impl std::fmt::Debug for Gateways {
    /// Leaves out the token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateways")
            .field("local", &self.local)
            .field("servers", &self.servers)
            .finish_non_exhaustive()
    }
}

impl ReportKind {
    fn path(self) -> &'static str {
        match self {
            ReportKind::Clients => "/clients",
            ReportKind::SlowRequests => "/slow-requests",
            ReportKind::Traffic => "/traffic",
            ReportKind::Backup => "/backup",
        }
    }

    fn of(self, local: &GatewayReports) -> &Report {
        match self {
            ReportKind::Clients => &local.clients,
            ReportKind::SlowRequests => &local.slow_requests,
            ReportKind::Traffic => &local.traffic,
            ReportKind::Backup => &local.backup,
        }
    }
}

impl Gateways {
    /// Returns the reports of all gateways that reply.
    pub(crate) async fn fetch<T: DeserializeOwned>(
        &self,
        kind: ReportKind,
    ) -> Result<Vec<GatewayReport<T>>, ApiError> {
        let local = match &self.local {
            Some(local) => kind.of(local).get().await,
            None => None,
        };
        let mut reports: Vec<GatewayReport<T>> = local
            .and_then(|report| serde_json::from_value(report).ok())
            .map(|report| (None, report))
            .into_iter()
            .collect();
        let mut failures = Vec::new();
        let found = self.servers.iter().map(|server| self.fetch_from(server, kind));
        for (server, found) in self.servers.iter().zip(join_all(found).await) {
            match found {
                Ok(found) => reports.extend(found),
                Err(reason) => failures.push(format!("{server}: {reason}")),
            }
        }
        if !reports.is_empty() {
            return Ok(reports);
        }
        Err(match failures.is_empty() {
            true => ApiError::new(
                ErrorKind::Unsupported,
                "this console does not know the gateways: start it with --admin HOST:PORT,… to show their reports",
            ),
            false => ApiError::new(ErrorKind::Unreachable, failures.join("; ")),
        })
    }

    /// A host name can stand for several gateways, as on Kubernetes. Returns the reports of those that reply.
    async fn fetch_from<T: DeserializeOwned>(
        &self,
        server: &Address,
        kind: ReportKind,
    ) -> Result<Vec<GatewayReport<T>>, String> {
        let resolved = lookup_host((server.host.as_str(), server.port)).await;
        let resolved: Vec<SocketAddr> = resolved.map_err(|error| error.to_string())?.collect();
        let mut failure = "the host name has no address".to_owned();
        // Each gateway may have an address of both families.
        for is_ipv4 in [true, false] {
            let of_family = resolved.iter().filter(|address| address.is_ipv4() == is_ipv4);
            let requests = of_family.map(|address| async {
                let reply = timeout(TIMEOUT, get(*address, kind.path(), self.token.as_deref())).await;
                let body = reply.map_err(|_| "no reply in time".to_owned())??;
                let report = serde_json::from_slice(&body).map_err(|error| format!("invalid reply: {error}"));
                report.map(|report| (Some(*address), report))
            });
            let mut found = Vec::new();
            for reply in join_all(requests).await {
                match reply {
                    Ok(report) => found.push(report),
                    Err(reason) => failure = reason,
                }
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Err(failure)
    }
}

async fn get(server: SocketAddr, path: &str, token: Option<&str>) -> Result<Bytes, String> {
    let text = |error: &dyn std::error::Error| error.to_string();
    let mut request = Request::get(path).header(HOST, server.to_string());
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, format!("Bearer {token}"));
    }
    let request = request
        .body(Empty::<Bytes>::new())
        .map_err(|error| text(&error))?;
    let socket = TcpStream::connect(server).await.map_err(|error| text(&error))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket))
        .await
        .map_err(|error| text(&error))?;
    // This task ends when `sender` is dropped or the connection fails. `send_request` reports the error.
    tokio::spawn(async move { connection.await.ok() });
    let response = sender.send_request(request).await.map_err(|error| text(&error))?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::UNAUTHORIZED => return Err("it requires its strom.admin.token".to_owned()),
        StatusCode::NOT_FOUND => return Err("it is not a gateway, or runs an older version".to_owned()),
        status => return Err(format!("it replied with status {status}")),
    }
    let body = Limited::new(response.into_body(), REPORT_BYTES_MAX)
        .collect()
        .await;
    Ok(body.map_err(|error| error.to_string())?.to_bytes())
}
