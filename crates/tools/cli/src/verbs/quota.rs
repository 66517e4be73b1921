//! `strom quota`: shows and changes the quotas of clients.

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::Number;

use crate::args::{Confirmation, ConnectionArgs, KeyValue};
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::quotas::{CLIENT_ID, IP, QuotaEntity, USER, entity_name};
use crate::kafka::admin::units::QuotaValue;
use crate::output::{Block, Output, Table, View, or_dash};

const OF_CLIENTS: [&str; 4] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
];
const OF_IPS: [&str; 1] = ["connection_creation_rate"];

const EXAMPLES: &str = "\
Examples:
  strom quota describe
  strom quota alter --user alice --set producer_byte_rate=10MiB --set consumer_byte_rate=20MiB
  strom quota alter --user-defaults --client-defaults --set request_percentage=50
  strom quota alter --ip 192.0.2.7 --set connection_creation_rate=20
  strom quota alter --user alice --delete producer_byte_rate

Limits, per second:
  producer_byte_rate, consumer_byte_rate   bytes
  request_percentage                       percent of one thread's time
  controller_mutation_rate                 partitions created and deleted
  connection_creation_rate                 connections, for --ip only";

/// Show and change quotas, which throttle clients
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct QuotaArgs {
    #[command(subcommand)]
    verb: QuotaVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum QuotaVerb {
    /// Show all quotas, or those of a user, client id or IP address
    #[command(visible_aliases = ["list", "ls"])]
    Describe(Entity),
    Alter(AlterArgs),
}

/// The clients that the quota applies to. A user and a client id together select that client of that user.
#[derive(Args, Clone, Debug)]
struct Entity {
    /// Name of an authenticated user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// All users without a quota of their own
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    /// Client id, which clients set with client.id
    #[arg(long, visible_alias = "client-id", value_name = "ID")]
    client: Option<String>,
    /// All client ids without a quota of their own
    #[arg(long, conflicts_with = "client")]
    client_defaults: bool,
    /// IP address that clients connect from
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "user_defaults", "client", "client_defaults"])]
    ip: Option<String>,
    /// All IP addresses without a quota of their own
    #[arg(long, conflicts_with_all = ["ip", "user", "user_defaults", "client", "client_defaults"])]
    ip_defaults: bool,
}

impl Entity {
    /// Sorted by type.
    fn parts(&self) -> QuotaEntity {
        let named = |kind: &str, name: &Option<String>, default: bool| {
            (name.is_some() || default).then(|| (kind.to_owned(), name.clone()))
        };
        let parts = [
            named(CLIENT_ID, &self.client, self.client_defaults),
            named(IP, &self.ip, self.ip_defaults),
            named(USER, &self.user, self.user_defaults),
        ];
        parts.into_iter().flatten().collect()
    }
}

/// Set and remove quotas
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("what").required(true).multiple(true).args(["set", "delete"]))]
struct AlterArgs {
    #[command(flatten)]
    entity: Entity,
    /// Limit to set; may be repeated. Bytes may have a unit, such as 10MiB
    #[arg(long, short, visible_alias = "add-config", value_name = "LIMIT=NUMBER")]
    set: Vec<KeyValue>,
    /// Limit to remove; may be repeated
    #[arg(
        long,
        short,
        visible_alias = "delete-config",
        value_name = "LIMIT",
        value_delimiter = ','
    )]
    delete: Vec<String>,
    /// Validate the change without making it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// `<default>` selects all clients without a quota of their own. Null if the quota does not depend on the field.
#[derive(Debug, Serialize)]
struct Limit {
    user: Option<String>,
    client_id: Option<String>,
    ip: Option<String>,
    limit: String,
    /// Per second; null if it is not a finite number.
    value: Option<Number>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Limits(Vec<Limit>);

impl View for Limits {
    fn blocks(&self) -> Vec<Block> {
        let row = |limit: &Limit| {
            vec![
                or_dash(limit.user.as_deref()),
                or_dash(limit.client_id.as_deref()),
                or_dash(limit.ip.as_deref()),
                limit.limit.clone(),
                or_dash(limit.value.as_ref()),
            ]
        };
        vec![Block::Table(
            Table::new(
                &["USER", "CLIENT-ID", "IP", "LIMIT", "VALUE"],
                self.0.iter().map(row).collect(),
            )
            .with_units(4),
        )]
    }
}

pub(crate) async fn run(args: QuotaArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    match args.verb {
        QuotaVerb::Describe(entity) => describe(&entity, &client, output).await,
        QuotaVerb::Alter(args) => alter(&args, &client, output).await,
    }
}

async fn describe(entity: &Entity, client: &Client, output: &mut Output) -> Result<(), Error> {
    let limits = client.describe_quotas(&entity.parts()).await?.into_iter();
    let limit = |(entity, limit, value): (QuotaEntity, String, f64)| {
        let named = |wanted: &str| {
            let part = entity.iter().find(|(kind, _)| kind == wanted);
            part.map(|(_, name)| name.clone().unwrap_or_else(|| "<default>".to_owned()))
        };
        Limit {
            user: named(USER),
            client_id: named(CLIENT_ID),
            ip: named(IP),
            limit,
            // Formatting as text first makes whole numbers integers in JSON.
            value: value.to_string().parse().ok(),
        }
    };
    output.show(&Limits(limits.map(limit).collect()))
}

/// The limits to change with their old and new values. Fails if the cluster rejects a change.
async fn plan(
    client: &Client,
    entity: &QuotaEntity,
    limits: &[(String, Option<f64>)],
) -> Result<String, Error> {
    client.alter_quotas(entity, limits, true).await?;
    let current = client.describe_quotas(entity).await.unwrap_or_default();
    let line = |(limit, after): &(String, Option<f64>)| {
        let mut known = current.iter().filter(|(of, key, _)| of == entity && key == limit);
        let text =
            |value: Option<f64>| value.map_or_else(|| "no limit".to_owned(), |value| value.to_string());
        let before = known.next().map(|(.., value)| *value);
        format!("\n  {limit}: {} → {}", text(before), text(*after))
    };
    let lines: String = limits.iter().map(line).collect();
    Ok(format!("to change for {}:{lines}", entity_name(entity)))
}

async fn alter(args: &AlterArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let entity = args.entity.parts();
    if entity.is_empty() {
        return Err(Error::Usage(
            "no client selected: add --user, --client or --ip, or one of --user-defaults, --client-defaults, --ip-defaults"
                .to_owned(),
        ));
    }
    let known = match entity.iter().any(|(kind, _)| kind == IP) {
        true => &OF_IPS[..],
        false => &OF_CLIENTS[..],
    };
    let mut limits = Vec::new();
    for pair in &args.set {
        let QuotaValue(value) = pair.value.parse().map_err(Error::Usage)?;
        limits.push((pair.key.clone(), Some(value)));
    }
    limits.extend(args.delete.iter().map(|key| (key.clone(), None)));
    if let Some((unknown, _)) = limits.iter().find(|(key, _)| !known.contains(&key.as_str())) {
        return Err(Error::Usage(format!(
            "{} has no limit {unknown:?}; the limits are {}",
            entity_name(&entity),
            known.join(", ")
        )));
    }
    let yes = args.confirmation.yes || args.dry_run;
    if output.is_attended() && !yes {
        output.confirm_at_terminal(&plan(client, &entity, &limits).await?, yes)?;
    }
    let result = client.alter_quotas(&entity, &limits, args.dry_run).await;
    let mut outcomes = Outcomes::default();
    let done = match args.dry_run {
        true => "would be altered",
        false => "altered",
    };
    outcomes.add(&entity_name(&entity), done, result);
    outcomes.finish(output)
}
