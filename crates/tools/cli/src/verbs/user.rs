//! `strom user`: manages users who log in with a password (SCRAM).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;
use strom_config::decode_text;
use strom_operations::health::health_report;
use strom_operations::partition_names::named;
use strom_operations::passwords::{generate_password, read_password};
use strom_proto::v1::NodeDescription;
use strom_proto::v1::node_description::State;
use strom_security::scram::{ITERATIONS, ScramMechanism};
use strom_types::ErrorCode;

use crate::args::ConnectionArgs;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::hints::similar_name::with_similar_name;
use crate::kafka::admin::users::{Credential, NewCredential, mechanism_name};
use crate::kafka::{Client, KafkaError};
use crate::output::{Block, Output, View, one_line};
use crate::text_file::{Content, Lines};

const EXAMPLES: &str = "\
Examples:
  strom user add alice                                 generates a password and prints it once
  strom user add alice --password-file alice.secret
  strom user list
  strom user remove alice

To grant permissions to alice, see strom acl add --help";

/// Manage users and their passwords
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct UserArgs {
    #[command(subcommand)]
    verb: UserVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum UserVerb {
    #[command(visible_aliases = ["create", "alter"])]
    Add(AddArgs),
    #[command(visible_alias = "ls")]
    List(ListArgs),
    #[command(visible_aliases = ["delete", "rm"])]
    Remove(RemoveArgs),
}

/// Add a user, or replace the password of a user
#[derive(Args, Clone, Debug)]
struct AddArgs {
    /// Name of the user
    #[arg(value_name = "USER")]
    name: String,
    /// Password, which other users of this machine can see while the command runs [default: a generated password,
    /// which is printed]
    #[arg(
        long,
        value_name = "TEXT",
        env = "STROM_USER_PASSWORD",
        hide_env_values = true
    )]
    password: Option<String>,
    /// File with the password in its first line, or - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "password")]
    password_file: Option<PathBuf>,
    /// Replace the password of an existing user with a generated one without asking
    #[arg(long, short = 'y', visible_alias = "yes")]
    replace: bool,
    /// Login mechanism, SCRAM-SHA-256 or SCRAM-SHA-512; may be repeated [default: both, with the same password]
    #[arg(long, value_name = "NAME", value_parser = mechanism)]
    mechanism: Vec<ScramMechanism>,
    /// Number of SCRAM iterations
    #[arg(long, value_name = "NUMBER", default_value_t = *ITERATIONS.start(), value_parser = iterations)]
    iterations: u32,
}

/// List users and their login mechanisms
#[derive(Args, Clone, Debug)]
struct ListArgs {
    /// Users to list; all users if none is given
    #[arg(value_name = "USER")]
    names: Vec<String>,
}

/// Remove the passwords of a user; existing connections stay open
#[derive(Args, Clone, Debug)]
struct RemoveArgs {
    /// Name of the user
    #[arg(value_name = "USER")]
    name: String,
    /// Login mechanism to remove the password for; may be repeated [default: both]
    #[arg(long, value_name = "NAME", value_parser = mechanism)]
    mechanism: Vec<ScramMechanism>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

fn mechanism(text: &str) -> Result<ScramMechanism, String> {
    ScramMechanism::from_name(&text.to_ascii_uppercase())
        .ok_or_else(|| format!("{text:?}: expected SCRAM-SHA-256 or SCRAM-SHA-512"))
}

fn iterations(text: &str) -> Result<u32, String> {
    let number = text.parse().ok().filter(|number| ITERATIONS.contains(number));
    number.ok_or_else(|| format!("expected {} to {}", ITERATIONS.start(), ITERATIONS.end()))
}

#[derive(Debug, Serialize)]
struct CredentialRow {
    user: String,
    mechanism: String,
    iterations: i32,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Users(Vec<CredentialRow>);

impl View for Users {
    fn blocks(&self) -> Vec<Block> {
        let row = |user: &CredentialRow| {
            vec![
                user.user.clone(),
                user.mechanism.clone(),
                user.iterations.to_string(),
            ]
        };
        vec![Block::table(
            &["USER", "MECHANISM", "ITERATIONS"],
            self.0.iter().map(row).collect(),
        )]
    }
}

#[derive(Serialize)]
struct AddedUser {
    user: String,
    mechanisms: Vec<&'static str>,
    /// The generated password; null if the caller set one.
    password: Option<String>,
}

impl View for AddedUser {
    fn blocks(&self) -> Vec<Block> {
        let mut lines = vec![format!(
            "{} can log in with {}",
            self.user,
            self.mechanisms.join(" and ")
        )];
        lines.extend(
            self.password
                .as_ref()
                .map(|password| format!("password: {password}")),
        );
        lines.into_iter().map(Block::Line).collect()
    }
}

pub(crate) async fn run(args: UserArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let result = match args.verb {
        UserVerb::Add(args) => add(&args, &client, output).await,
        UserVerb::List(args) => {
            let users = client.describe_users(&args.names).await?.into_iter();
            let listed = |credential: Credential| CredentialRow {
                user: credential.user,
                mechanism: mechanism_name(credential.mechanism),
                iterations: credential.iterations,
            };
            output.show(&Users(users.map(listed).collect()))
        }
        UserVerb::Remove(args) => remove(&args, &client, output).await,
    };
    with_similar_name(&client, result).await
}

async fn add(args: &AddArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let given = match (&args.password, &args.password_file) {
        (Some(password), _) => Some(password.clone()),
        (None, Some(file)) => Some(password_from(file, output)?),
        (None, None) => None,
    };
    if given.as_ref().is_some_and(String::is_empty) {
        return Err(Error::Usage(
            "the password is empty; leave out --password to generate one".to_owned(),
        ));
    }
    let password = given.clone().unwrap_or_else(generate_password);
    let mechanisms = match args.mechanism.is_empty() {
        true => ScramMechanism::VALUES,
        false => &args.mechanism,
    };
    let is_replaced = is_replaced(args, mechanisms, client, output).await?;
    for mechanism in mechanisms {
        let new = NewCredential::new(*mechanism, &password, args.iterations);
        client.set_credential(&args.name, &new).await?;
    }
    if is_replaced {
        output.note(&format!(
            "user {} already existed; the old password was replaced",
            args.name
        ));
    }
    if given.is_none() && !output.is_attended() {
        output.note("the password was generated; --password-file - reads one from standard input");
    }
    output.show(&AddedUser {
        user: args.name.clone(),
        mechanisms: mechanisms.iter().map(|mechanism| mechanism.name()).collect(),
        password: given.is_none().then_some(password),
    })
}

/// Whether the user already has a password. A generated one locks out all clients that use the old one, so it
/// needs confirmation.
async fn is_replaced(
    args: &AddArgs,
    mechanisms: &[ScramMechanism],
    client: &Client,
    output: &mut Output,
) -> Result<bool, Error> {
    let name = &args.name;
    let mut has = match client.describe_users(std::slice::from_ref(name)).await {
        // The user does not exist, or the caller may not list users.
        Err(KafkaError::Server { .. } | KafkaError::Unsupported { .. }) => Vec::new(),
        found => found?,
    };
    let is_new = |mechanism| mechanisms.iter().any(|new| new.code() == mechanism);
    has.retain(|credential| credential.user == *name && is_new(credential.mechanism));
    let is_given = args.password.is_some() || args.password_file.is_some();
    if !has.is_empty() && !is_given {
        output.ask(
            &format!(
                "The user {} already exists. Replace the password with a new one?",
                one_line(name)
            ),
            args.replace,
            &format!(
                "user {name} already exists; add --yes to replace the password with a generated one, or use \
                 --password-file - to read it from standard input"
            ),
        )?;
    }
    Ok(!has.is_empty())
}

async fn remove(args: &RemoveArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let described = client.describe_users(std::slice::from_ref(&args.name)).await;
    if described.as_ref().err().and_then(KafkaError::code) == Some(ErrorCode::ResourceNotFound) {
        note_jaas_password(&args.name, client, output).await;
    }
    let mut has = described?;
    let passwords = has.len();
    has.retain(|credential| {
        let wanted = |mechanism: &ScramMechanism| mechanism.code() == credential.mechanism;
        args.mechanism.is_empty() || args.mechanism.iter().any(wanted)
    });
    if has.is_empty() {
        return Err(Error::failed(
            format!("user {} has no password to remove", args.name),
            "`strom user list` shows the users and their login mechanisms",
        ));
    }
    let names: Vec<String> = has
        .iter()
        .map(|credential| mechanism_name(credential.mechanism))
        .collect();
    output.confirm(
        &format!(
            "to remove: the passwords of {} for {}",
            args.name,
            names.join(", ")
        ),
        args.yes,
    )?;
    let mut outcomes = Outcomes::default();
    for (credential, name) in has.iter().zip(&names) {
        let result = client.remove_credential(&args.name, credential.mechanism).await;
        outcomes.add(&format!("{} {name}", args.name), "removed", result);
    }
    outcomes.finish(output)?;
    if has.len() == passwords {
        note_jaas_password(&args.name, client, output).await;
    }
    Ok(())
}

async fn note_jaas_password(user: &str, client: &Client, output: &mut Output) {
    let report = health_report(client).await.ok().flatten();
    let nodes = report.and_then(|report| report.nodes).unwrap_or_default();
    if let Some(note) = jaas_password_note(user, &nodes.nodes) {
        output.note(&note);
    }
}

/// A password in a gateway's configuration works again once the cluster has none. `None` = no gateway has one.
fn jaas_password_note(user: &str, nodes: &[NodeDescription]) -> Option<String> {
    let started = nodes.iter().filter(|node| node.state() != State::Stopped);
    let statuses = started.filter_map(|node| node.status.as_ref());
    let gateways = Vec::from_iter(statuses.filter(|status| status.broker_id.is_none()));
    let with_password = gateways.iter().filter(|status| {
        let mut names = status.jaas_users.iter().flat_map(|users| &users.names);
        names.any(|name| name == user)
    });
    let machines = BTreeSet::from_iter(with_password.map(|status| status.machine.clone()));
    if !machines.is_empty() {
        return Some(format!(
            "{user} can still log in with a password in the JAAS configuration of the gateways on {}; remove it there, \
             and restart them",
            named(&Vec::from_iter(machines))
        ));
    }
    let is_unknown = gateways.is_empty() || gateways.iter().any(|status| status.jaas_users.is_none());
    is_unknown
        .then(|| format!("if a server's JAAS configuration has a password for {user}, remove it there too"))
}

fn password_from(file: &Path, output: &mut Output) -> Result<String, Error> {
    if file != Path::new("-") {
        let password = read_password(file)?;
        if password.ends_with(char::is_whitespace) {
            output.note("the password ends with a space or CR, which is part of it");
        }
        return Ok(password);
    }
    let line = Lines::new(output.take_input(), Content::Text)
        .and_then(|mut lines| lines.read())
        .map_err(|source| Error::Input {
            what: "cannot read the password from standard input".to_owned(),
            source,
        })?;
    Ok(decode_text(&line.unwrap_or_default()).into_owned())
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::{JaasUsers, NodeStatus};

    use super::*;

    #[test]
    fn a_password_that_stays_in_a_gateways_configuration_is_pointed_out() {
        let gateway = |machine: &str, user: Option<&str>| NodeDescription {
            status: Some(NodeStatus {
                machine: machine.to_owned(),
                jaas_users: user.map(|user| JaasUsers {
                    names: vec![user.to_owned()],
                }),
                ..NodeStatus::default()
            }),
            ..NodeDescription::default()
        };
        let nodes = [
            gateway("a", Some("admin")),
            gateway("b", Some("alice")),
            gateway("old", None),
        ];
        assert!(
            jaas_password_note("alice", &nodes)
                .unwrap()
                .contains("the gateways on b;")
        );
        assert_eq!(jaas_password_note("bob", &nodes[..2]), None);
        for unknown in [&nodes[..], &[]] {
            assert!(jaas_password_note("bob", unknown).unwrap().starts_with("if "));
        }
    }

    #[test]
    fn mechanisms_and_iterations_have_kafkas_limits() {
        assert_eq!(mechanism("scram-sha-256"), Ok(ScramMechanism::Sha256));
        assert!(mechanism("PLAIN").is_err());
        assert_eq!(iterations("4096"), Ok(4096));
        for bad in ["1", "16385", "-1", "many"] {
            assert!(iterations(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_space_after_a_password_is_kept_and_pointed_out() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "secret \n").unwrap();
        let notes = crate::tests::CapturedOutput::default();
        let mut output = Output::to_writers(std::io::sink(), notes.clone());
        assert_eq!(password_from(file.path(), &mut output).unwrap(), "secret ");
        assert!(notes.text().contains("ends with a space"));
    }
}
