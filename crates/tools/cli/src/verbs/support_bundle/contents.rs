//! Collects the files of the archive.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use strom_http_clients::admin::{AdminError, AdminReply};

use super::archive::FILE_BYTES_MAX;
use super::bundle::{Bundle, Text, missing};
use super::{SupportBundleArgs, logs, machine, parts};
use crate::admin_port::servers::{AdminServers, NodeReply};
use crate::exit::Error;
use crate::kafka::Client;
use crate::local_node::LocalNode;
use crate::verbs::cluster::doctor::examine;

/// Time limit for one report of a node.
const NODE_TIMEOUT: Duration = Duration::from_secs(30);
const NOT_FOUND: u16 = 404;
/// The reports of the admin servers, and their files in the archive.
const REPORTS: [(&str, &str); 4] = [
    ("/metrics", "metrics.txt"),
    ("/status", "status.json"),
    ("/slow-requests", "slow-requests.json"),
    ("/clients", "clients.json"),
];

impl Bundle<'_> {
    /// Topics and groups come first, so that their names are known and replaced in all other files.
    pub(super) async fn cluster(&mut self, client: &Client) -> Result<(), Error> {
        self.add_from_cluster(
            "cluster.jsonl",
            "the cluster and its brokers",
            parts::cluster(client),
        )
        .await?;
        let what = "topics: changed settings; partitions as [number, leader, epoch, replicas, ISR]";
        self.add_from_cluster("topics.jsonl", what, parts::topics(client))
            .await?;
        let what = "consumer groups: members, committed offsets, lag";
        self.add_from_cluster("groups.jsonl", what, Box::pin(parts::groups(client)))
            .await?;
        self.add_from_cluster("quorum.jsonl", "the controllers", parts::quorum(client))
            .await?;
        self.add_from_cluster("features.jsonl", "feature levels", parts::features(client))
            .await?;
        let what = "partitions that are moving to other brokers";
        self.add_from_cluster("reassignments.jsonl", what, parts::reassignments(client))
            .await?;
        let what = "brokers: changed settings, and disks";
        self.add_from_cluster("brokers.jsonl", what, parts::brokers(client))
            .await
    }

    pub(super) async fn nodes(&mut self, admin: &AdminServers) -> Result<(), Error> {
        if admin.addresses.is_empty() {
            let advice = missing("name the admin servers of the nodes with --admin HOST:PORT,…");
            return self.add(
                "nodes",
                "metrics, slow requests and clients of each node",
                Err(advice),
            );
        }
        for (path, file) in REPORTS {
            let asked = admin.fetch(path, FILE_BYTES_MAX, NODE_TIMEOUT).await;
            for (number, NodeReply { address, reply, .. }) in (1..).zip(asked) {
                // Only gateways have all reports.
                if reply.as_ref().is_ok_and(|reply| reply.status == NOT_FOUND) {
                    continue;
                }
                let name = format!("nodes/{number}/{file}");
                let what = self.clean(Text::Plain(format!("{path} of {address}")));
                self.add(&name, &what, body_of(reply).map(text_of))?;
            }
        }
        Ok(())
    }

    /// The logs in these files, or else the log of the packaged service on this machine.
    pub(super) fn logs(&mut self, files: &[PathBuf], node: Option<&LocalNode>) -> Result<(), Error> {
        let is_packaged = node.is_some_and(LocalNode::is_packaged);
        if self.names.is_some() && (is_packaged || !files.is_empty()) {
            let reason = missing("--redact-names cannot recognize every name in a log");
            return self.add("logs", "logs of nodes", Err(reason));
        }
        for (number, path) in (1..).zip(files) {
            let what = format!("the end of {}", path.display());
            self.add(
                &format!("logs/{number}.txt"),
                &what,
                logs::end_of(path).map(Text::Plain),
            )?;
        }
        match files.is_empty() && is_packaged {
            true => self.add(
                "logs/journal.txt",
                "the log of the service strom",
                logs::journal().map(Text::Plain),
            ),
            false => Ok(()),
        }
    }

    pub(super) fn machine(&mut self, node: Option<&LocalNode>) -> Result<(), Error> {
        let facts = Text::Plain(machine::facts(node));
        self.add(
            "machine.txt",
            "this machine: kernel, memory, limits, disks",
            Ok(facts),
        )?;
        match node {
            Some(node) => {
                let lines = Text::Lines(machine::configuration(node));
                self.add(
                    "configuration.jsonl",
                    "the configuration of this machine's node",
                    Ok(lines),
                )
            }
            None => Ok(()),
        }
    }

    pub(super) async fn findings(
        &mut self,
        args: &SupportBundleArgs,
        admin: &AdminServers,
        node: Option<&LocalNode>,
    ) -> Result<(), Error> {
        let mut found = Box::pin(examine(&args.doctor, &args.connect, admin, node, self.output)).await;
        if args.redact_names {
            found.remove_diagnosed_names();
        }
        let found = serde_json::to_value(found).map_err(|error| Error::Output(error.into()))?;
        let lines = match found {
            Value::Array(lines) => lines,
            other => vec![other],
        };
        self.add(
            "doctor.jsonl",
            "the findings of `strom cluster doctor`",
            Ok(Text::Lines(lines)),
        )
    }
}

fn body_of(reply: Result<AdminReply, AdminError>) -> Result<String, Error> {
    match reply {
        Ok(reply) if reply.is_success() => Ok(reply.body),
        Ok(reply) => Err(missing(format!(
            "the server replied with status {} {}",
            reply.status, reply.reason
        ))),
        Err(error) => Err(missing(format!("no reply: {error}"))),
    }
}

fn text_of(body: String) -> Text {
    match serde_json::from_str(&body) {
        Ok(value) => Text::Lines(vec![value]),
        Err(_) => Text::Metrics(body),
    }
}
