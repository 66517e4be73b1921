//! Reports that gateways provide on their admin servers, because Kafka's protocol has no requests for them.

use std::time::Duration;

use clap::Args;
use serde::de::DeserializeOwned;
use strom_http_clients::admin::AdminReply;

use super::servers::{AdminArgs, NodeReply, default_admin};
use crate::args::LazyConnectionArgs;
use crate::exit::{Error, ExitCode};
use crate::kafka::Address;
use crate::kafka::cluster::admin_addresses;
use crate::output::{Output, joined};

/// A gateway describes a few thousand requests, or tens of thousands of clients.
const REPLY_BYTES_MAX: usize = 32 * 1024 * 1024;
const DISCOVERY_MAX: Duration = Duration::from_secs(5);

#[derive(Args, Clone, Debug)]
pub(crate) struct GatewayArgs {
    #[command(flatten)]
    servers: AdminArgs,
    #[command(flatten)]
    connect: LazyConnectionArgs,
}

/// The reports of the gateways that replied, and why there is none from the others.
pub(crate) struct GatewayReports<T> {
    pub(crate) reports: Vec<(Address, T)>,
    silent: Vec<String>,
}

impl GatewayArgs {
    /// Fetches the report at `path` from all gateways. Fails if none of them has it.
    pub(crate) async fn fetch<T: DeserializeOwned>(
        &self,
        path: &'static str,
        output: &mut Output,
    ) -> Result<GatewayReports<T>, Error> {
        self.connect.apply(output);
        let mut servers = self.servers.servers(self.connect.profile()?.as_ref())?;
        let mut remark = String::new();
        if servers.addresses.is_empty() {
            servers.addresses = self.discover().await.unwrap_or_else(|reason| {
                remark = format!(", the default, because {reason}");
                vec![default_admin()]
            });
        }
        // Another cluster may use the default address.
        output.note(&format!("asked: {}{remark}", joined(&servers.addresses)));
        let answers = servers.fetch(path, REPLY_BYTES_MAX, self.connect.timeout());
        let mut found = GatewayReports {
            reports: Vec::new(),
            silent: Vec::new(),
        };
        for NodeReply { address, reply, .. } in answers.await {
            match reply
                .map_err(|error| format!("does not reply on its admin port: {error}"))
                .and_then(|reply| read(&reply))
            {
                Ok(report) => found.reports.push((address, report)),
                Err(reason) => found.silent.push(format!("{address} {reason}")),
            }
        }
        if found.reports.is_empty() {
            return Err(Error::failed(
                found.silent.join("; "),
                "name the admin servers of the gateways with --admin HOST:PORT,…",
            ));
        }
        Ok(found)
    }

    /// The admin servers of the cluster's gateways, or why they are unknown.
    async fn discover(&self) -> Result<Vec<Address>, String> {
        let connect = self.connect.connection().map_err(|error| error.to_string())?;
        let client = connect.client_within(DISCOVERY_MAX);
        let found = admin_addresses(&client).await;
        let found = found.map_err(|error| format!("the gateways cannot be listed: {error}"))?;
        match found.is_empty() {
            true => Err("listing the gateways needs feature level 9 and Describe on the cluster".to_owned()),
            false => Ok(found),
        }
    }
}

impl<T> GatewayReports<T> {
    /// Reports the gateways that did not reply, after the output.
    pub(crate) fn conclude(self, output: &mut Output) -> Result<(), Error> {
        if self.silent.is_empty() {
            return Ok(());
        }
        self.silent.iter().for_each(|reason| output.note(reason));
        Err(Error::Partly {
            failed: self.silent.len(),
            total: self.silent.len() + self.reports.len(),
            code: ExitCode::Failed,
        })
    }
}

/// Parses a reply. The error is the reason why there is no report.
fn read<T: DeserializeOwned>(reply: &AdminReply) -> Result<T, String> {
    match reply.status {
        200 => {}
        401 => return Err("requires its strom.admin.token: set --admin-token-file".to_owned()),
        404 => return Err("has no such report: it is not a gateway, or runs an older version".to_owned()),
        status => return Err(format!("replied with status {status} {}", reply.reason)),
    }
    serde_json::from_str(&reply.body).map_err(|error| format!("returned an invalid reply: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn missing_reports_are_explained() {
        let why = |status| {
            let reply = AdminReply {
                status,
                body: "<html>".to_owned(),
                ..Default::default()
            };
            read::<Value>(&reply).unwrap_err()
        };
        assert!(why(404).contains("not a gateway"));
        assert!(why(401).contains("--admin-token-file"));
        assert!(why(503).contains("503"));
        assert!(why(200).contains("invalid reply"));
    }
}
