//! `strom config`: shows and changes the configs of topics, brokers and groups, and checks configuration files.

mod check;

use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use self::check::CheckArgs;
use crate::args::{Confirmation, ConnectionArgs, KeyValue};
use crate::changes::config_plan::config_plan;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::hints::similar_name::with_similar_name;
use crate::kafka::Client;
use crate::kafka::admin::configs::{Alteration, ConfigChange, ConfigEntry, Resource, ResourceKind};
use crate::local_node::LocalNodeExaminer;
use crate::output::{Block, Output, Table, View, or_dash};

/// Show and change configs of topics, brokers and groups, or check a node's configuration files
#[derive(Args, Clone, Debug)]
pub struct ConfigArgs {
    #[command(subcommand)]
    verb: ConfigVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum ConfigVerb {
    Describe(DescribeArgs),
    Alter(AlterArgs),
    Check(CheckArgs),
}

/// The resource whose configs are meant
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("entity").required(true).multiple(false)
    .args(["topic", "broker", "broker_defaults", "group", "entity_type"]))]
struct Entity {
    /// Topic name
    #[arg(long, short, value_name = "TOPIC")]
    topic: Option<String>,
    /// Broker id
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Dynamic defaults of all brokers
    #[arg(long)]
    broker_defaults: bool,
    /// Consumer group id
    #[arg(long, short, value_name = "GROUP")]
    group: Option<String>,
    /// Type of the resource as in kafka-configs, with --entity-name or --entity-default
    #[arg(long, value_enum, value_name = "KIND")]
    entity_type: Option<EntityType>,
    /// Name of the resource for --entity-type
    #[arg(long, value_name = "NAME", requires = "entity_type")]
    entity_name: Option<String>,
    /// Default of all brokers, instead of --entity-name
    #[arg(long, requires = "entity_type", conflicts_with = "entity_name")]
    entity_default: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EntityType {
    Topics,
    Brokers,
    Groups,
    ClientMetrics,
    BrokerLoggers,
}

impl Entity {
    fn resource(&self) -> Result<Resource, Error> {
        let of = |kind, name: String| Ok(Resource { kind, name });
        if let Some(name) = &self.topic {
            return of(ResourceKind::Topic, name.clone());
        }
        if let Some(id) = self.broker {
            return of(ResourceKind::Broker, id.to_string());
        }
        if let Some(name) = &self.group {
            return of(ResourceKind::Group, name.clone());
        }
        let kind = match self.entity_type {
            None => return of(ResourceKind::Broker, String::new()),
            Some(EntityType::Topics) => ResourceKind::Topic,
            Some(EntityType::Brokers) => ResourceKind::Broker,
            Some(EntityType::Groups) => ResourceKind::Group,
            Some(EntityType::ClientMetrics) => ResourceKind::ClientMetrics,
            Some(EntityType::BrokerLoggers) => ResourceKind::BrokerLogger,
        };
        match &self.entity_name {
            Some(name) => of(kind, name.clone()),
            None if self.entity_default && kind == ResourceKind::Broker => of(kind, String::new()),
            None => Err(Error::Usage(format!(
                "--entity-name is missing: name the {}",
                kind.name()
            ))),
        }
    }
}

/// Show configs that differ from their defaults, or all configs
#[derive(Args, Clone, Debug)]
struct DescribeArgs {
    #[command(flatten)]
    entity: Entity,
    /// Also show configs that have their default
    #[arg(long, short)]
    all: bool,
    /// Text that a key must contain to be shown
    #[arg(long, short, value_name = "TEXT")]
    key: Option<String>,
}

/// Change configs
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("what").required(true).multiple(true)
    .args(["set", "delete", "append", "subtract"]))]
struct AlterArgs {
    #[command(flatten)]
    entity: Entity,
    /// Config to set; may be repeated
    #[arg(long, short, visible_aliases = ["add-config", "config"], value_name = "KEY=VALUE")]
    set: Vec<KeyValue>,
    /// Config to reset to its default; may be repeated
    #[arg(
        long,
        short,
        visible_alias = "delete-config",
        value_name = "KEY",
        value_delimiter = ','
    )]
    delete: Vec<String>,
    /// Entry to add to a list; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    append: Vec<KeyValue>,
    /// Entry to remove from a list; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    subtract: Vec<KeyValue>,
    /// Validate the change without making it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Serialize)]
struct ConfigRow {
    key: String,
    value: Option<String>,
    source: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
    read_only: bool,
    sensitive: bool,
    synonyms: Vec<Synonym>,
}

#[derive(Debug, Serialize)]
struct Synonym {
    source: &'static str,
    key: String,
    value: Option<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct ConfigList(Vec<ConfigRow>);

impl View for ConfigList {
    fn blocks(&self) -> Vec<Block> {
        let row = |config: &ConfigRow| {
            let value = if config.sensitive {
                Some("(hidden)")
            } else {
                config.value.as_deref()
            };
            let access = if config.read_only { "read-only" } else { "dynamic" };
            vec![
                config.key.clone(),
                or_dash(value),
                config.source.to_owned(),
                access.to_owned(),
            ]
        };
        vec![Block::Table(
            Table::new(
                &["KEY", "VALUE", "SOURCE", "ACCESS"],
                self.0.iter().map(row).collect(),
            )
            .with_units(1),
        )]
    }
}

fn config_row(entry: ConfigEntry) -> ConfigRow {
    let synonyms = entry.synonyms.into_iter();
    ConfigRow {
        key: entry.key,
        value: entry.value,
        source: entry.source,
        kind: entry.kind,
        read_only: entry.read_only,
        sensitive: entry.sensitive,
        synonyms: synonyms
            .map(|(source, key, value)| Synonym { source, key, value })
            .collect(),
    }
}

pub(crate) async fn run(
    args: ConfigArgs,
    examiner: Option<&dyn LocalNodeExaminer>,
    output: &mut Output,
) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let result = match args.verb {
        ConfigVerb::Describe(args) => describe(&args, &client, output).await,
        ConfigVerb::Alter(args) => alter(&args, &client, output).await,
        ConfigVerb::Check(args) => check::run(&args, examiner, output),
    };
    with_similar_name(&client, result).await
}

async fn describe(args: &DescribeArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let entries = client.describe_configs(&args.entity.resource()?).await?;
    let wanted = |entry: &ConfigEntry| {
        (args.all || !entry.is_default) && args.key.as_ref().is_none_or(|text| entry.key.contains(text))
    };
    output.show(&ConfigList(
        entries.into_iter().filter(wanted).map(config_row).collect(),
    ))
}

async fn alter(args: &AlterArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let resource = args.entity.resource()?;
    let pairs = |change: ConfigChange, pairs: &[KeyValue]| -> Vec<Alteration> {
        pairs
            .iter()
            .map(|pair| (change, pair.key.clone(), Some(pair.value.clone())))
            .collect()
    };
    let mut alterations = pairs(ConfigChange::Set, &args.set);
    alterations.extend(pairs(ConfigChange::Append, &args.append));
    alterations.extend(pairs(ConfigChange::Subtract, &args.subtract));
    alterations.extend(
        args.delete
            .iter()
            .map(|key| (ConfigChange::Delete, key.clone(), None)),
    );
    let yes = args.confirmation.yes || args.dry_run;
    if output.is_attended() && !yes {
        let lines = config_plan(client, &resource, &alterations).await?;
        let plan = format!("to change in {}:\n{}", resource.subject(), lines.join("\n"));
        output.confirm_at_terminal(&plan, yes)?;
    }
    let result = client.alter_configs(&resource, &alterations, args.dry_run).await;
    let mut outcomes = Outcomes::default();
    let done = if args.dry_run {
        "would be altered"
    } else {
        "altered"
    };
    outcomes.add(&resource.subject(), done, result);
    outcomes.finish(output)
}
