//! Reports that gateways provide on their admin servers, because Kafka's protocol has no requests for them.

use std::time::Duration;

use clap::Args;
use serde::de::DeserializeOwned;
use strom_http_clients::admin::AdminReply;

use super::servers::{AdminArgs, NodeReply, default_admin};
use crate::args::{ProfileArgs, TimeSpan};
use crate::exit::{Error, ExitCode};
use crate::kafka::Address;
use crate::output::Output;

/// A gateway describes a few thousand requests, or tens of thousands of clients.
const REPLY_BYTES_MAX: usize = 32 * 1024 * 1024;

#[derive(Args, Clone, Debug)]
pub(crate) struct GatewayArgs {
    #[command(flatten)]
    servers: AdminArgs,
    #[command(flatten)]
    profile: ProfileArgs,
    /// Time limit for the reply of each gateway
    #[arg(long, value_name = "TIME", default_value = "5s")]
    timeout: TimeSpan,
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
        let chosen = self.profile.of_user()?;
        let mut servers = self.servers.servers(chosen.as_ref())?;
        let is_default = servers.addresses.is_empty();
        if is_default {
            servers.addresses.push(default_admin());
        }
        output.note(&asked(&servers.addresses, is_default));
        let limit: Duration = self.timeout.0;
        let answers = servers.fetch(path, REPLY_BYTES_MAX, limit);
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

/// The addresses that were asked, since another cluster may use the default address.
fn asked(servers: &[Address], is_default: bool) -> String {
    let servers: Vec<String> = servers.iter().map(Address::to_string).collect();
    let why = if is_default {
        ", the default; --admin names the gateways of a cluster"
    } else {
        ""
    };
    format!("asked: {}{why}", servers.join(", "))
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
