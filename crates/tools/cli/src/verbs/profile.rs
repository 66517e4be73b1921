//! `strom profile`: saves clusters under a name, so that their addresses and passwords need not be typed again.

use std::path::{self, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;
use strom_operations::client_properties::{ADMIN_SERVERS, ADMIN_TOKEN, BOOTSTRAP_SERVERS};

use crate::admin_port::token;
use crate::args::Addresses;
use crate::exit::Error;
use crate::kafka::{Address, Bootstrap, ClientSecurity, Properties};
use crate::output::{Block, Format, Output, View, joined, or_dash};
use crate::profiles::{Profile, ProfileError, Profiles};

/// The end of the keys that name a file, such as `ssl.truststore.location`.
const FILE_KEY: &str = ".location";

const EXAMPLES: &str = "\
Examples:
  strom profile add prod -b kafka-1:9092,kafka-2:9092 --command-config client.properties
  strom topic list --profile prod
  strom profile use prod                               all commands use it, unless they have -b or --profile
  strom profile use --none";

/// Save clusters under a name, and choose the one that commands use
///
/// A profile is a file in ~/.config/strom/profiles that only you can read, because it may contain a password.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ProfileVerbArgs {
    #[command(subcommand)]
    verb: ProfileVerb,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, global = true)]
    output: Format,
    /// Print only results and errors
    #[arg(long, short, global = true)]
    quiet: bool,
}

#[derive(Subcommand, Clone, Debug)]
enum ProfileVerb {
    #[command(visible_alias = "create")]
    Add(Box<AddArgs>),
    /// List the saved clusters
    #[command(visible_alias = "ls")]
    List,
    /// Choose the cluster that commands use without -b and --profile
    Use {
        #[arg(value_name = "PROFILE", required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Remove saved clusters
    #[command(visible_aliases = ["delete", "rm"])]
    Remove {
        #[arg(value_name = "PROFILE", required = true)]
        names: Vec<String>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// Save a cluster, with its login settings
#[derive(Args, Clone, Debug)]
struct AddArgs {
    /// Name of the profile
    #[arg(value_name = "NAME")]
    name: String,
    /// Kafka servers to connect to first, comma-separated
    #[arg(long, short = 'b', visible_alias = "bootstrap", value_name = "HOST:PORT")]
    bootstrap_server: Bootstrap,
    /// File with client properties, which are copied: security.protocol, sasl.*, ssl.* with PEM files
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// Admin HTTP servers of the nodes, comma-separated
    #[arg(long, value_name = "HOST:PORT")]
    admin: Vec<Addresses>,
    /// File with the strom.admin.token of the nodes, which is copied
    #[arg(long, value_name = "FILE")]
    admin_token_file: Option<PathBuf>,
    /// Replace an existing profile without asking
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, Default, Serialize)]
struct ProfileSummary {
    name: String,
    /// Whether commands use it by default.
    selected: bool,
    bootstrap_servers: String,
    user: Option<String>,
    admin_servers: Vec<String>,
    /// Why the profile cannot be used.
    error: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
struct ProfileList(Vec<ProfileSummary>);

impl View for ProfileList {
    fn blocks(&self) -> Vec<Block> {
        if self.0.is_empty() {
            let advice = "no cluster is saved; `strom profile add --help` shows how to save one";
            return vec![Block::Line(advice.to_owned())];
        }
        let row = |profile: &ProfileSummary| {
            vec![
                profile.name.clone(),
                if profile.selected { "yes" } else { "no" }.to_owned(),
                profile
                    .error
                    .as_ref()
                    .unwrap_or(&profile.bootstrap_servers)
                    .clone(),
                or_dash(profile.user.as_ref()),
                joined(&profile.admin_servers),
            ]
        };
        let titles = &["PROFILE", "SELECTED", "SERVERS", "USER", "ADMIN"];
        vec![Block::table(titles, self.0.iter().map(row).collect())]
    }
}

pub(crate) fn run(args: ProfileVerbArgs, output: &mut Output) -> Result<(), Error> {
    let profiles = Profiles::of_user().ok_or_else(|| {
        let message = "there is no folder for profiles: set HOME or XDG_CONFIG_HOME";
        Error::Usage(message.to_owned())
    })?;
    run_in(&profiles, args, output)
}

fn run_in(profiles: &Profiles, args: ProfileVerbArgs, output: &mut Output) -> Result<(), Error> {
    output.format = args.output;
    output.quiet = args.quiet;
    match args.verb {
        ProfileVerb::Add(args) => add(&args, profiles, output),
        ProfileVerb::List => list(profiles, output),
        ProfileVerb::Use { name, .. } => {
            profiles.select(name.as_deref())?;
            output.note(&match name {
                Some(name) => {
                    format!("commands now use the cluster {name}, unless they have -b or --profile")
                }
                None => "commands now use no profile".to_owned(),
            });
            Ok(())
        }
        ProfileVerb::Remove { names, yes } => remove(&names, yes, profiles, output),
    }
}

fn add(args: &AddArgs, profiles: &Profiles, output: &mut Output) -> Result<(), Error> {
    let name = &args.name;
    let properties = args.properties()?;
    if profiles.names()?.contains(name) {
        let advice = format!("the profile {name} exists; add --yes to replace it");
        output.ask(
            &format!("The profile {name} exists. Replace it?"),
            args.yes,
            &advice,
        )?;
    }
    profiles.write(name, &properties)?;
    output.note(&format!(
        "saved the cluster {name}; use it with --profile {name}, or always with `strom profile use {name}`"
    ));
    Ok(())
}

fn remove(names: &[String], yes: bool, profiles: &Profiles, output: &mut Output) -> Result<(), Error> {
    for name in names {
        profiles.existing(name)?;
    }
    output.confirm(
        &format!("to remove, with their passwords: {}", names.join(", ")),
        yes,
    )?;
    for name in names {
        profiles.remove(name)?;
        output.note(&format!("removed the profile {name}"));
    }
    Ok(())
}

impl AddArgs {
    fn properties(&self) -> Result<Vec<(String, String)>, Error> {
        let mut properties = match &self.command_config {
            Some(path) => self.login(path).map_err(Error::Usage)?,
            None => Vec::new(),
        };
        let mut set = |key: &str, value: String| {
            properties.retain(|(other, _)| other != key);
            properties.push((key.to_owned(), value));
        };
        set(BOOTSTRAP_SERVERS, self.bootstrap_server.to_string());
        let admin: Vec<&Address> = self.admin.iter().flat_map(|servers| &servers.0).collect();
        if !admin.is_empty() {
            set(ADMIN_SERVERS, joined(&admin));
        }
        if let Some(path) = &self.admin_token_file {
            let token = token::read(Some(path))?;
            set(ADMIN_TOKEN, token.unwrap_or_default());
        }
        Ok(properties)
    }

    /// The properties of the file. Paths are made absolute, because commands run in other folders.
    fn login(&self, path: &str) -> Result<Vec<(String, String)>, String> {
        let properties = Properties::read(path)?;
        ClientSecurity::of(&properties)?;
        let absolute = |(key, value): (&str, &str)| {
            let path = match key.ends_with(FILE_KEY) {
                true => path::absolute(value).ok(),
                false => None,
            };
            let value = path.map_or_else(|| value.to_owned(), |path| path.display().to_string());
            (key.to_owned(), value)
        };
        Ok(properties.iter().map(absolute).collect())
    }
}

fn list(profiles: &Profiles, output: &mut Output) -> Result<(), Error> {
    let selected = profiles.selected()?;
    let summary = |name: String| {
        let read = profiles
            .read(&name)
            .and_then(|profile| ProfileSummary::of(&profile));
        let mut summary = read.unwrap_or_else(|error| ProfileSummary {
            error: Some(error.to_string()),
            ..ProfileSummary::default()
        });
        summary.selected = selected.as_ref() == Some(&name);
        summary.name = name;
        summary
    };
    output.show(&ProfileList(profiles.names()?.into_iter().map(summary).collect()))
}

impl ProfileSummary {
    fn of(profile: &Profile) -> Result<Self, ProfileError> {
        let security = profile.security()?;
        let admin = profile.admin_servers()?;
        Ok(Self {
            bootstrap_servers: profile.servers()?.to_string(),
            user: security.credentials().map(|(user, _)| user.to_owned()),
            admin_servers: admin.iter().map(Address::to_string).collect(),
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::Verb;
    use crate::tests::{CapturedOutput, parse_words};

    #[test]
    fn a_saved_cluster_has_its_login() {
        let home = tempfile::tempdir().unwrap();
        let profiles = Profiles::new(home.path().join("strom"));
        let login = home.path().join("client.properties");
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"ann\" password=\"pw\";";
        fs::write(
            &login,
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\nssl.truststore.location=ca.pem\n"),
        )
        .unwrap();
        let run = |line: &str| {
            let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
            let mut output = Output::to_writers(out.clone(), err.clone());
            let Ok(Verb::Profile(args)) = parse_words(&format!("profile {line}")) else {
                panic!("{line}");
            };
            run_in(&profiles, args, &mut output).map(|()| out.text() + &err.text())
        };
        let add = format!("add prod -b k:1 --command-config {} --admin k:2", login.display());
        assert!(run(&add).unwrap().contains("--profile prod"));
        run("use prod").unwrap();
        let list: serde_json::Value = serde_json::from_str(&run("list -o json").unwrap()).unwrap();
        let expected = serde_json::json!([{
            "name": "prod", "selected": true, "bootstrap_servers": "k:1", "user": "ann",
            "admin_servers": ["k:2"], "error": null,
        }]);
        assert_eq!(list, expected);
        let stored = fs::read_to_string(home.path().join("strom/profiles/prod.properties")).unwrap();
        assert!(stored.contains("ssl.truststore.location=/"), "{stored}");
        assert!(run(&add).unwrap_err().to_string().contains("add --yes"));
        run(&format!("{add} --yes")).unwrap();
        run("remove prod --yes").unwrap();
        assert!(run("list").unwrap().contains("profile add"));
        assert!(run("use prod").is_err());
    }
}
