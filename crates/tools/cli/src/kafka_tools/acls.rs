//! `kafka-acls` as `strom acl`.

use clap::Args;

use super::{CommandLine, Server};

#[derive(Args)]
#[command(group = clap::ArgGroup::new("action").required(true).args(["add", "remove", "list"]))]
pub(super) struct Acls {
    #[command(flatten)]
    server: Server,
    #[arg(long)]
    add: bool,
    #[arg(long)]
    remove: bool,
    #[arg(long)]
    list: bool,
    #[arg(long)]
    force: bool,
    #[arg(long)]
    allow_principal: Vec<String>,
    #[arg(long)]
    deny_principal: Vec<String>,
    #[arg(long)]
    allow_host: Vec<String>,
    #[arg(long)]
    deny_host: Vec<String>,
    #[arg(long, requires = "list")]
    principal: Vec<String>,
    #[arg(long)]
    operation: Vec<String>,
    #[arg(long, requires = "add")]
    producer: bool,
    #[arg(long, requires = "add")]
    consumer: bool,
    #[arg(long, requires = "producer")]
    idempotent: bool,
    #[arg(long)]
    topic: Vec<String>,
    #[arg(long)]
    group: Vec<String>,
    #[arg(long)]
    cluster: bool,
    #[arg(long)]
    transactional_id: Vec<String>,
    #[arg(long)]
    delegation_token: Vec<String>,
    #[arg(long)]
    user_principal: Vec<String>,
    #[arg(long, default_value = "literal")]
    resource_pattern_type: String,
}

impl Acls {
    pub(super) fn translate(mut self) -> CommandLine {
        let has_principals = !(self.allow_principal.is_empty() && self.deny_principal.is_empty());
        if self.remove && has_principals {
            // Kafka's tool has a default for an option that is missing. For `strom`, it matches any value.
            if self.operation.is_empty() {
                self.operation.push("All".to_owned());
            }
            if self.allow_host.is_empty() && self.deny_host.is_empty() {
                self.allow_host.push("*".to_owned());
            }
        }
        let verb = match (self.add, self.remove) {
            (true, _) => "acl add",
            (_, true) => "acl remove",
            _ => "acl list",
        };
        CommandLine::of(verb, self.server)
            .options("--allow-principal", self.allow_principal)
            .options("--deny-principal", self.deny_principal)
            .options("--allow-host", self.allow_host)
            .options("--deny-host", self.deny_host)
            .options("--principal", self.principal)
            .options("--operation", self.operation)
            .flag("--producer", self.producer)
            .flag("--consumer", self.consumer)
            .flag("--idempotent", self.idempotent)
            .options("--topic", self.topic)
            .options("--group", self.group)
            .flag("--cluster", self.cluster)
            .options("--transactional-id", self.transactional_id)
            .options("--delegation-token", self.delegation_token)
            .options("--user-principal", self.user_principal)
            .option("--resource-pattern-type", Some(self.resource_pattern_type))
            .flag("--yes", self.remove && self.force)
    }
}
