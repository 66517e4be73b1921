//! `kafka-console-producer` and `kafka-console-consumer` as `strom produce` and `strom consume`.

use clap::Args;

use super::{CommandLine, Server, property};

#[derive(Args)]
pub(super) struct Producer {
    #[command(flatten)]
    server: Server,
    #[arg(long)]
    topic: String,
    /// parse.key and key.separator
    #[arg(long, alias = "reader-property", value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// acks and compression.type; other properties are accepted and ignored
    #[arg(long, alias = "producer-property", value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    #[arg(long, alias = "request-required-acks")]
    acks: Option<String>,
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Accepted and ignored: the command always waits for all acknowledgements
    #[arg(long)]
    sync: bool,
}

impl Producer {
    pub(super) fn translate(self) -> CommandLine {
        let client = |key| property(&self.command_property, key).map(str::to_owned);
        let (acks, compression) = (client("acks"), client("compression.type"));
        CommandLine::of("produce", self.server)
            .option("--topic", Some(self.topic))
            .option("--key-separator", key_separator(&self.property, "parse.key"))
            .option("--acks", self.acks.or(acks))
            .option("--compression", self.compression_codec.or(compression))
    }
}

#[derive(Args)]
pub(super) struct Consumer {
    #[command(flatten)]
    server: Server,
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// Regular expression for topics that exist when the command starts
    #[arg(long, alias = "whitelist", conflicts_with = "topic")]
    include: Option<String>,
    #[arg(long)]
    from_beginning: bool,
    /// A number, earliest or latest
    #[arg(long, conflicts_with = "from_beginning")]
    offset: Option<String>,
    #[arg(long)]
    group: Option<String>,
    #[arg(long)]
    partition: Option<String>,
    #[arg(long)]
    max_messages: Option<String>,
    /// Stop when no record has come for this long
    #[arg(long)]
    timeout_ms: Option<String>,
    /// print.key and key.separator
    #[arg(long, alias = "formatter-property", value_name = "KEY=VALUE")]
    property: Vec<String>,
    /// group.id, auto.offset.reset and isolation.level
    #[arg(long, alias = "consumer-property", value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    #[arg(long)]
    isolation_level: Option<String>,
}

impl Consumer {
    pub(super) fn translate(self) -> CommandLine {
        let key = key_separator(&self.property, "print.key");
        let key = key.map(|separator| format!("%k{}", separator.replace('%', "%%")));
        let format = key.unwrap_or_default() + "%s\\n";
        let client = |key| property(&self.command_property, key).map(str::to_owned);
        let (group, isolation) = (client("group.id"), client("isolation.level"));
        let begin = if self.from_beginning {
            Some("earliest".to_owned())
        } else {
            None
        };
        let from = match begin
            .or(self.offset)
            .or_else(|| client("auto.offset.reset"))
            .as_deref()
        {
            Some("earliest") => "start".to_owned(),
            None | Some("latest") => "end".to_owned(),
            Some(offset) => offset.to_owned(),
        };
        CommandLine::of("consume", self.server)
            .flag("--regex", self.include.is_some())
            .option("--topic", self.topic.or(self.include))
            .option("--from", Some(from))
            .option("--group", self.group.or(group))
            .option("--partition", self.partition)
            .option("--max-messages", self.max_messages)
            .option("--idle-timeout", self.timeout_ms)
            .option("--isolation", self.isolation_level.or(isolation))
            .option("--format", Some(format))
    }
}

/// The separator between key and value, if the property `wanted` enables keys.
fn key_separator(properties: &[String], wanted: &str) -> Option<String> {
    let separator = property(properties, "key.separator").unwrap_or("\t");
    (property(properties, wanted) == Some("true")).then(|| separator.to_owned())
}
