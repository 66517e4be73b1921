//! Translates the command lines of Kafka's own tools, as health checks and start scripts use them, to commands of
//! `strom`.

mod acls;
mod client_metrics;
mod cluster;
mod configs;
mod console;
mod elections;
mod groups;
mod native;
mod offsets;
mod performance;
mod ready;
mod reassign;
mod streams_groups;
mod transactions;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Args, Parser, Subcommand};

use acls::Acls;
use configs::Configs;
use console::{Consumer, Producer};
use elections::{Elections, Features};
use groups::{AllGroups, Groups, ShareGroups};
pub use native::KafkaToolArgs;
pub(crate) use native::run;
use performance::{ConsumerPerformance, ProducerPerformance};
use streams_groups::StreamsGroups;
use transactions::Transactions;

/// The tool whose name the binary was called by, with or without `.sh`.
#[derive(Parser)]
#[command(multicall = true, infer_long_args = true, version)]
enum Tool {
    /// Topics (strom topic)
    KafkaTopics(Topics),
    /// APIs and versions of a server (strom api-versions)
    KafkaBrokerApiVersions(Server),
    /// Controller quorum (strom quorum status)
    KafkaMetadataQuorum(Quorum),
    /// Consumer groups (strom group)
    KafkaConsumerGroups(Groups),
    /// Share groups (strom group)
    KafkaShareGroups(ShareGroups),
    /// Groups of Kafka Streams applications (strom group)
    KafkaStreamsGroups(StreamsGroups),
    /// Transactions (strom txn)
    KafkaTransactions(Transactions),
    /// Groups of all kinds (strom group list)
    KafkaGroups(AllGroups),
    /// Leader elections (strom topic elect-leader)
    KafkaLeaderElection(Elections),
    /// Feature levels (strom features)
    KafkaFeatures(Features),
    /// Dynamic configs, passwords of users, and quotas (strom config, strom user, strom quota)
    KafkaConfigs(Box<Configs>),
    /// ACLs (strom acl)
    KafkaAcls(Box<Acls>),
    /// Delete the oldest records (strom topic delete-records)
    KafkaDeleteRecords(DeleteRecords),
    /// Log directories of brokers (strom broker describe)
    KafkaLogDirs(LogDirs),
    /// Contents of log files (strom log dump)
    KafkaDumpLog(DumpLog),
    /// Write lines as records (strom produce)
    KafkaConsoleProducer(Producer),
    /// Print records (strom consume)
    KafkaConsoleConsumer(Consumer),
    /// Producer benchmark (strom bench produce)
    KafkaProducerPerfTest(ProducerPerformance),
    /// Consumer benchmark (strom bench consume)
    KafkaConsumerPerfTest(ConsumerPerformance),
    /// Connection check for a port (strom healthcheck --connect)
    Nc(Netcat),
}

#[derive(Args)]
struct Server {
    #[arg(long, alias = "broker-list", value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    #[command(flatten)]
    login: Login,
}

#[derive(Args)]
struct Login {
    /// Some tools use other names for this option
    #[arg(long, aliases = ["consumer.config", "producer.config", "admin.config"], value_name = "FILE")]
    command_config: Option<String>,
}

#[derive(Args)]
struct Topics {
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    action: TopicAction,
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    partitions: Option<String>,
    #[arg(long)]
    replication_factor: Option<String>,
    #[arg(long, value_name = "KEY=VALUE")]
    config: Vec<String>,
    #[arg(long)]
    if_not_exists: bool,
    #[arg(long)]
    if_exists: bool,
    #[arg(long)]
    exclude_internal: bool,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct TopicAction {
    #[arg(long)]
    list: bool,
    #[arg(long, requires = "topic")]
    create: bool,
    #[arg(long)]
    describe: bool,
    #[arg(long, requires = "topic")]
    alter: bool,
    #[arg(long, requires = "topic")]
    delete: bool,
}

#[derive(Args)]
struct Quorum {
    #[command(flatten)]
    server: Server,
    #[command(subcommand)]
    action: QuorumAction,
}

#[derive(Subcommand)]
enum QuorumAction {
    Describe {
        #[arg(long)]
        status: bool,
        #[arg(long)]
        replication: bool,
    },
}

#[derive(Args)]
struct DeleteRecords {
    #[command(flatten)]
    server: Server,
    #[arg(long)]
    offset_json_file: String,
}

#[derive(Args)]
struct LogDirs {
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    #[command(flatten)]
    login: Login,
    #[arg(long, required = true)]
    describe: bool,
    #[arg(long, value_name = "ID,ID", value_delimiter = ',')]
    broker_list: Vec<String>,
}

#[derive(Args)]
struct DumpLog {
    #[arg(long, value_name = "FILE,FILE", required = true, value_delimiter = ',')]
    files: Vec<String>,
    #[arg(long)]
    print_data_log: bool,
    #[arg(long)]
    deep_iteration: bool,
    #[arg(long)]
    offsets_decoder: bool,
}

#[derive(Args)]
struct Netcat {
    /// Only connect, which is the only supported mode
    #[arg(short, required = true)]
    z: bool,
    #[arg(short, action = clap::ArgAction::Count)]
    v: u8,
    #[arg(short, value_name = "SECONDS", default_value = "10")]
    w: u32,
    host: String,
    port: u16,
}

/// Translates the arguments of Kafka's tools to arguments of `strom`. It also supports `nc` and `cub`, which health
/// checks and start scripts use beside them. Other arguments are returned unchanged.
pub fn translate_kafka_tool(
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<Vec<OsString>, clap::Error> {
    let mut arguments: Vec<OsString> = arguments.into_iter().collect();
    let called = arguments.first().and_then(|path| Path::new(path).file_stem());
    let Some(mut name) = called.and_then(OsStr::to_str).map(str::to_owned) else {
        return Ok(arguments);
    };
    if name == "kafka-run-class" {
        arguments.remove(0);
        name = tool_of_class(arguments.first())?.to_owned();
        if let Some(first) = arguments.first_mut() {
            *first = OsString::from(&name);
        }
    }
    if let Some(words) = native::translate(&name, &arguments) {
        return Ok(words);
    }
    if !Tool::has_subcommand(&name) {
        return Ok(arguments);
    }
    let words = Tool::try_parse_from(arguments)?.translate();
    Ok(words.0.into_iter().map(OsString::from).collect())
}

/// The tool that a class of Kafka implements. Older scripts call some tools by their class.
fn tool_of_class(class: Option<&OsString>) -> Result<&'static str, clap::Error> {
    let class = class.and_then(|class| class.to_str()).unwrap_or_default();
    match class.rsplit('.').next().unwrap_or_default() {
        "GetOffsetShell" => Ok("kafka-get-offsets"),
        "TopicCommand" => Ok("kafka-topics"),
        "ConfigCommand" => Ok("kafka-configs"),
        "ConsumerGroupCommand" => Ok("kafka-consumer-groups"),
        "ShareGroupCommand" => Ok("kafka-share-groups"),
        "StreamsGroupCommand" => Ok("kafka-streams-groups"),
        "ConsoleProducer" => Ok("kafka-console-producer"),
        "ConsoleConsumer" => Ok("kafka-console-consumer"),
        "DumpLogSegments" => Ok("kafka-dump-log"),
        _ => Err(clap::Error::raw(
            ErrorKind::InvalidValue,
            format!("Strom does not support Kafka's class {class:?}\n"),
        )),
    }
}

impl Tool {
    fn translate(self) -> CommandLine {
        match self {
            Tool::KafkaTopics(args) => args.translate(),
            Tool::KafkaBrokerApiVersions(server) => CommandLine::of("api-versions", server),
            Tool::KafkaMetadataQuorum(args) => CommandLine::of("quorum status", args.server),
            Tool::KafkaConsumerGroups(args) => args.translate(),
            Tool::KafkaShareGroups(args) => args.translate(),
            Tool::KafkaStreamsGroups(args) => args.translate(),
            Tool::KafkaGroups(args) => args.translate(),
            Tool::KafkaLeaderElection(args) => args.translate(),
            Tool::KafkaFeatures(args) => args.translate(),
            Tool::KafkaTransactions(args) => args.translate(),
            Tool::KafkaConfigs(args) => args.translate(),
            Tool::KafkaAcls(args) => args.translate(),
            Tool::KafkaDeleteRecords(args) => CommandLine::of("topic delete-records", args.server)
                .option("--offset-json-file", Some(args.offset_json_file))
                .flag("--yes", true),
            Tool::KafkaLogDirs(args) => CommandLine::new("broker describe")
                .option("--bootstrap-server", args.bootstrap_server)
                .option("--command-config", args.login.command_config)
                .arguments(args.broker_list),
            Tool::KafkaDumpLog(args) => CommandLine::new("log dump")
                .flag(
                    "--records",
                    args.print_data_log || args.deep_iteration || args.offsets_decoder,
                )
                .arguments(args.files),
            Tool::KafkaConsoleProducer(args) => args.translate(),
            Tool::KafkaConsoleConsumer(args) => args.translate(),
            Tool::KafkaProducerPerfTest(args) => args.translate(),
            Tool::KafkaConsumerPerfTest(args) => args.translate(),
            Tool::Nc(args) => {
                // An IPv6 host needs brackets in an address.
                let host = match args.host.contains(':') {
                    true => format!("[{}]", args.host),
                    false => args.host,
                };
                CommandLine::new("healthcheck")
                    .flag("--quiet", args.v == 0)
                    .option("--timeout", Some(format!("{}s", args.w)))
                    .option("--connect", Some(format!("{host}:{}", args.port)))
            }
        }
    }
}

impl Topics {
    fn translate(mut self) -> CommandLine {
        let action = &self.action;
        if !action.create {
            // As in Kafka, a list can have spaces.
            self.topic = self.topic.map(|topic| topic.replace(' ', ""));
        }
        if action.list || (action.describe && self.topic.is_none()) {
            return CommandLine::of("topic list", self.server)
                .option("--matching", self.topic)
                .flag("--names", action.list)
                .flag("--internal", !self.exclude_internal);
        }
        let verb = match action {
            TopicAction { create: true, .. } => "topic create",
            TopicAction { alter: true, .. } => "topic alter",
            TopicAction { delete: true, .. } => "topic delete",
            _ => "topic describe",
        };
        // In Kafka, a dot alone makes a pattern too, so that deleting a.b also deletes a-b.
        let is_special = |letter: char| !letter.is_ascii_alphanumeric() && !"._-,".contains(letter);
        let is_regex = !action.create
            && self
                .topic
                .as_ref()
                .is_some_and(|topic| topic.contains(is_special));
        CommandLine::of(verb, self.server)
            .option("--topic", self.topic)
            .flag("--regex", is_regex)
            .option("--partitions", self.partitions)
            .option("--replication-factor", self.replication_factor)
            .flag("--if-not-exists", self.if_not_exists)
            .flag("--if-exists", self.if_exists && action.delete)
            .flag("--yes", action.delete || action.alter)
            .options("--config", self.config)
    }
}

/// The value of the property with this key.
fn property<'a>(properties: &'a [String], wanted: &str) -> Option<&'a str> {
    let mut pairs = properties.iter().filter_map(|pair| pair.split_once('='));
    pairs.find_map(|(key, value)| (key == wanted).then_some(value))
}

/// A command line of `strom`.
struct CommandLine(Vec<String>);

impl CommandLine {
    fn new(verb: &str) -> Self {
        let words = ["strom"].into_iter().chain(verb.split(' '));
        CommandLine(words.map(str::to_owned).collect())
    }

    fn of(verb: &str, server: Server) -> Self {
        CommandLine::new(verb)
            .option("--bootstrap-server", server.bootstrap_server)
            .option("--command-config", server.login.command_config)
    }

    fn flag(mut self, name: &str, set: bool) -> Self {
        self.0.extend(set.then(|| name.to_owned()));
        self
    }

    /// Adds the arguments after `--`, so that none of them is parsed as an option.
    fn arguments(mut self, all: Vec<String>) -> Self {
        if !all.is_empty() {
            self.0.push("--".to_owned());
            self.0.extend(all);
        }
        self
    }

    fn options(self, name: &str, values: Vec<String>) -> Self {
        values
            .into_iter()
            .fold(self, |words, value| words.option(name, Some(value)))
    }

    fn option(mut self, name: &str, value: Option<String>) -> Self {
        self.0.extend(value.map(|value| format!("{name}={value}")));
        self
    }
}

#[cfg(test)]
mod tests;
