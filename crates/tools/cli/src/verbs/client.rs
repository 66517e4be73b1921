//! `strom client`: lists connected clients and explains how fast they are, with the metrics that they send themselves
//! (KIP-714).

use clap::{Args, Subcommand};
use strom_operations::gateway_reports::connected_clients::{
    ClientInstance, ConnectedClient, ConnectedClients,
};

use crate::admin_port::gateway_reports::GatewayArgs;
use crate::exit::Error;
use crate::output::{Block, Output, Table, View, joined, or_dash};

const PATH: &str = "/clients";
const SUBSCRIBE: &str = "no client sends metrics; subscribe to them to see their lag and speed: strom config alter \
                         --entity-type client-metrics --entity-name all --set 'metrics=*' --set interval.ms=30000";

/// See which clients are connected, and why they are slow
#[derive(Args, Clone, Debug)]
pub struct ClientArgs {
    #[command(subcommand)]
    verb: ClientVerb,
}

#[derive(Subcommand, Clone, Debug)]
enum ClientVerb {
    #[command(visible_alias = "ls")]
    List(ListArgs),
}

/// List connected clients with their software, consumer lag, errors and throttling
///
/// Lag, errors, throttling and the state come from metrics that clients send if a client metrics subscription selects
/// them. The command asks the admin servers of all gateways. If you reach them at other addresses, name them with
/// --admin.
///
/// Each gateway has 5 s to reply, unless --timeout is given.
#[derive(Args, Clone, Debug)]
struct ListArgs {
    /// Text that the client id must contain
    #[arg(long, value_name = "TEXT")]
    client_id: Option<String>,
    /// Only list clients that use request versions that Kafka 4 removed
    #[arg(long)]
    outdated: bool,
    #[command(flatten)]
    gateways: GatewayArgs,
}

pub(crate) async fn run(args: &ClientArgs, output: &mut Output) -> Result<(), Error> {
    let ClientVerb::List(args) = &args.verb;
    let gateways = args.gateways.fetch::<ConnectedClients>(PATH, output).await?;
    let reports = gateways.reports.iter().map(|(_, report)| report.clone());
    let mut found = ConnectedClients::merge(reports);
    args.show(&mut found, output)?;
    gateways.conclude(output)
}

impl ListArgs {
    fn show(&self, found: &mut ConnectedClients, output: &mut Output) -> Result<(), Error> {
        // The filters may leave out all clients that send metrics.
        let has_metrics = found.clients.iter().any(|client| !client.instances.is_empty());
        found.clients.retain(|client| self.admits(client));
        output.show(found)?;
        if !has_metrics {
            output.note(SUBSCRIBE);
        }
        Ok(())
    }

    fn admits(&self, client: &ConnectedClient) -> bool {
        let is_named = |text: &String| client.client_id.contains(text);
        self.client_id.as_ref().is_none_or(is_named)
            && (!self.outdated || !client.removed_versions.is_empty())
    }
}

/// One row for each instance, or one without metrics.
fn rows(client: &ConnectedClient) -> Vec<Vec<String>> {
    let row = |instance: Option<&ClientInstance>| {
        let number = |value: fn(&ClientInstance) -> Option<f64>| {
            let value = instance.and_then(value);
            or_dash(value.map(|value| format!("{value:.0}")))
        };
        let throttled = instance.and_then(|instance| instance.throttled_ms);
        vec![
            client.client_id.clone(),
            client.software(),
            client.address.clone(),
            client.principal.clone(),
            or_dash(instance.and_then(|instance| instance.group_id.as_deref())),
            number(|instance| instance.lag),
            number(|instance| instance.errors),
            or_dash(throttled.map(|ms| format!("{ms:.0} ms"))),
            joined(&client.outdated_requests()),
            or_dash(instance.map(|instance| instance.explanation.as_str())),
        ]
    };
    match client.instances.is_empty() {
        true => vec![row(None)],
        false => client
            .instances
            .iter()
            .map(|instance| row(Some(instance)))
            .collect(),
    }
}

impl View for ConnectedClients {
    fn blocks(&self) -> Vec<Block> {
        if self.clients.is_empty() {
            return vec![Block::Line("no matching client is connected".to_owned())];
        }
        vec![Block::Table(
            Table::new(
                &[
                    "CLIENT",
                    "SOFTWARE",
                    "ADDRESS",
                    "PRINCIPAL",
                    "GROUP",
                    "LAG",
                    "ERRORS",
                    "THROTTLED",
                    "OUTDATED REQUESTS",
                    "STATE",
                ],
                self.clients.iter().flat_map(rows).collect(),
            )
            .optional(&[
                "OUTDATED REQUESTS",
                "PRINCIPAL",
                "ERRORS",
                "THROTTLED",
                "SOFTWARE",
                "ADDRESS",
            ]),
        )]
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;
    use crate::tests::CapturedOutput;

    #[derive(Parser)]
    struct ListCommand {
        #[command(flatten)]
        args: ListArgs,
    }

    #[test]
    fn the_hint_to_subscribe_depends_on_all_clients() {
        let client = |client_id: &str, instances: usize| ConnectedClient {
            client_id: client_id.to_owned(),
            instances: vec![ClientInstance::default(); instances],
            ..Default::default()
        };
        let has_hint = |instances| {
            let ListCommand { args } = ListCommand::parse_from(["list", "--client-id", "old"]);
            let mut found = ConnectedClients {
                clients: vec![client("app", instances), client("old", 0)],
            };
            let notes = CapturedOutput::default();
            let mut output = Output::to_writers(CapturedOutput::default(), notes.clone());
            args.show(&mut found, &mut output).unwrap();
            assert_eq!(found.clients, [client("old", 0)]);
            notes.text().contains(SUBSCRIBE)
        };
        assert!(has_hint(0));
        assert!(!has_hint(1));
    }

    #[test]
    fn clients_are_listed_with_and_without_metrics() {
        let client = |client_id: &str| {
            json!({
                "client_id": client_id,
                "software_name": "apache-kafka-java",
                "software_version": "4.3.1",
                "address": "10.0.0.7",
                "principal": "User:app",
                "something_new": 1,
            })
        };
        let (mut app, mut old) = (client("app"), client("old"));
        app["instances"] = json!([{
            "group_id": "billing",
            "lag": 3.0,
            "throttled_ms": 12.4,
            "explanation": "waiting for new records",
        }]);
        old["removed_versions"] = json!({ "Fetch": 2 });
        let clients: ConnectedClients = serde_json::from_value(json!({ "clients": [app, old] })).unwrap();
        let out = CapturedOutput::default();
        let mut output = Output::to_writers(out.clone(), CapturedOutput::default());
        output.show(&clients).unwrap();
        let text = out.text();
        let rows = text.lines().skip(1).map(|line| {
            let cells = line.split("  ").map(str::trim);
            cells
                .filter(|cell| !cell.is_empty())
                .collect::<Vec<_>>()
                .join("|")
        });
        let wanted = [
            "app|apache-kafka-java 4.3.1|10.0.0.7|User:app|billing|3|-|12 ms|-|waiting for new records",
            "old|apache-kafka-java 4.3.1|10.0.0.7|User:app|-|-|-|-|Fetch v2|-",
        ];
        assert_eq!(rows.collect::<Vec<_>>(), wanted);
    }
}
