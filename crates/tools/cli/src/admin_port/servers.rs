//! Requests to the admin HTTP servers of nodes, and the metrics they return.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::{StreamExt, stream};
use strom_http_clients::Limits;
use strom_http_clients::admin::{AdminError, AdminReply, get};

use super::token;
use crate::args::{Addresses, ChosenProfile, CommandLineOptions};
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::kafka::Address;
use crate::profiles::Profile;

/// Servers that are asked at the same time.
const CONCURRENT_REQUESTS: usize = 16;
const UNAUTHORIZED: u16 = 401;

/// The admin server of a node on this machine, unless its configuration has another address.
pub(crate) fn default_admin() -> Address {
    Address {
        host: "127.0.0.1".to_owned(),
        port: 9644,
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct AdminFlags {
    /// Admin HTTP servers of nodes, comma-separated, which report clocks, memory, open files and certificates
    #[arg(long, value_name = "HOST:PORT", env = "STROM_ADMIN", hide_env_values = true)]
    admin: Vec<Addresses>,
    /// File with the strom.admin.token of the nodes [default: the variable STROM_ADMIN_TOKEN]
    #[arg(long, value_name = "FILE")]
    admin_token_file: Option<PathBuf>,
}

pub(crate) type AdminArgs = CommandLineOptions<AdminFlags>;

/// The admin servers to ask, and the token for those that require one.
#[derive(Clone)]
pub(crate) struct AdminServers {
    pub(crate) addresses: Vec<Address>,
    pub(crate) token: Option<String>,
}

/// The reply of one admin server.
pub(crate) struct NodeReply {
    pub(crate) address: Address,
    pub(crate) reply: Result<AdminReply, AdminError>,
    /// The time of the local clock when the reply arrived.
    pub(crate) received: Timestamp,
}

impl NodeReply {
    /// Why the request has failed.
    pub(crate) fn failure(&self) -> String {
        match &self.reply {
            Ok(_) if self.needs_token() => "it requires a token (--admin-token-file)".to_owned(),
            Ok(AdminReply { status, reason, .. }) => {
                format!("its admin server replied with status {status} {reason}")
            }
            Err(error) => format!("its admin server does not reply: {error}"),
        }
    }

    pub(crate) fn needs_token(&self) -> bool {
        self.reply
            .as_ref()
            .is_ok_and(|reply| reply.status == UNAUTHORIZED)
    }
}

impl AdminArgs {
    /// The servers that the options name, or else those of the profile.
    pub(crate) fn servers(&self, chosen: Option<&ChosenProfile>) -> Result<AdminServers, Error> {
        let named = self.options.admin.iter().flat_map(|servers| &servers.0);
        let named: Vec<Address> = named.cloned().collect();
        // Environment variables may name the nodes of another cluster.
        let profile = chosen.filter(|chosen| chosen.is_typed || named.is_empty());
        let profile = profile.map(|chosen| &chosen.profile);
        let addresses = match profile {
            Some(profile) if !self.has("admin") => profile.admin_servers()?,
            _ => named,
        };
        let of_profile = profile.and_then(Profile::admin_token);
        let token = match (&self.options.admin_token_file, of_profile) {
            (None, Some(token)) => Some(token.to_owned()),
            (file, _) => token::read(file.as_deref())?,
        };
        Ok(AdminServers { addresses, token })
    }
}

impl AdminServers {
    /// Fetches `path` from each server, and returns the replies in the order of the servers. A body is cut off
    /// after `bytes_max`.
    pub(crate) async fn fetch(&self, path: &str, bytes_max: usize, limit: Duration) -> Vec<NodeReply> {
        let limits = Limits {
            time: limit,
            bytes: bytes_max,
        };
        let asked = self.addresses.iter().map(|address| async move {
            let reply = get(&address.to_string(), path, self.token.as_deref(), limits).await;
            NodeReply {
                address: address.clone(),
                reply,
                received: Timestamp::now(),
            }
        });
        stream::iter(asked).buffered(CONCURRENT_REQUESTS).collect().await
    }
}

/// A sample in OpenMetrics text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Sample<'a> {
    pub(crate) name: &'a str,
    /// Names and values. The values are still escaped.
    pub(crate) labels: Vec<(&'a str, &'a str)>,
    /// The value, and a timestamp if there is one.
    pub(crate) value: &'a str,
}

impl<'a> Sample<'a> {
    /// Parses a line. Comments and other lines that are not samples give `None`.
    pub(crate) fn of(line: &'a str) -> Option<Self> {
        let end = line.find(['{', ' ']).filter(|_| !line.starts_with('#'))?;
        let (name, rest) = line.split_at(end);
        let (labels, value) = match rest.strip_prefix('{') {
            Some(labels) => read_labels(labels)?,
            None => (Vec::new(), rest),
        };
        let value = value.trim();
        (!value.is_empty()).then_some(Sample { name, labels, value })
    }

    pub(crate) fn number(&self) -> Option<f64> {
        self.value.split(' ').next()?.parse().ok()
    }

    pub(crate) fn label(&self, name: &str) -> Option<&'a str> {
        self.labels
            .iter()
            .find(|(of, _)| *of == name)
            .map(|(_, value)| *value)
    }
}

/// Parses `name="value",…}`, and returns the rest of the line, too.
fn read_labels(mut text: &str) -> Option<(Vec<(&str, &str)>, &str)> {
    let mut labels = Vec::new();
    loop {
        if let Some(rest) = text.strip_prefix('}') {
            return Some((labels, rest));
        }
        let (name, rest) = text.split_once("=\"")?;
        let mut escaped = false;
        let end = rest.find(|letter| {
            let ends = letter == '"' && !escaped;
            escaped = letter == '\\' && !escaped;
            ends
        })?;
        labels.push((name, rest.get(..end)?));
        text = rest.get(end + 1..)?;
        text = text.strip_prefix(',').unwrap_or(text);
    }
}

/// The samples with this name.
pub(crate) fn samples<'a>(metrics: &'a str, name: &'a str) -> impl Iterator<Item = Sample<'a>> {
    let lines = metrics.lines().filter(move |line| line.starts_with(name));
    lines
        .filter_map(Sample::of)
        .filter(move |sample| sample.name == name)
}

/// The value of the sample with this name and no labels.
pub(crate) fn value(metrics: &str, name: &str) -> Option<f64> {
    samples(metrics, name)
        .find(|sample| sample.labels.is_empty())?
        .number()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_with_any_characters_are_parsed() {
        let line = r#"lag{group="a\"b,c={}\\",partition="3"} 7 1700000000.5"#;
        let sample = Sample::of(line).unwrap();
        assert_eq!(sample.labels, [("group", r#"a\"b,c={}\\"#), ("partition", "3")]);
        assert_eq!((sample.name, sample.number()), ("lag", Some(7.0)));
        assert_eq!(sample.label("partition"), Some("3"));
        let metrics = "# HELP a b 1\na{x=\"y\"} 2\na 3\nb 1e3\n# EOF\n";
        assert_eq!(
            (value(metrics, "a"), value(metrics, "b")),
            (Some(3.0), Some(1000.0))
        );
        for bad in ["", "# EOF", "a", "a ", "a{", "a{b} 1", "a{b=\"c} 1", "a{b=\"c\""] {
            assert_eq!(Sample::of(bad), None, "{bad:?}");
        }
    }
}
