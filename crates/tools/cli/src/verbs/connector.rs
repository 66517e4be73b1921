//! `strom connector`: manages the connectors of Kafka Connect.

mod apply;
mod changes;
mod describe;
mod list;

use clap::{Args, Subcommand};
use strom_http_clients::RestError;
use strom_http_clients::connect::{Action, ConnectAddress, ConnectCluster};

use crate::args::ServiceArgs;
use crate::exit::Error;
use crate::hints::service_error::{service_error, with_similar_name};
use crate::kafka::Properties;
use crate::output::Output;

const EXAMPLES: &str = "\
Examples:
  strom connector list --connect http://127.0.0.1:8083
  strom connector list --failed
  strom connector describe orders-sink                 errors, tasks, settings and topics
  strom connector restart orders-sink --failed
  strom connector apply orders-sink.json --dry-run     checks the settings

To leave out --connect, add connect.NAME.url to the file of --command-config or to a profile.
NAME is any name for the Kafka Connect cluster. Its login is connect.NAME.basic.auth.user.info,
as USER:PASSWORD.";

/// Manage the connectors of Kafka Connect
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ConnectorArgs {
    #[command(subcommand)]
    verb: ConnectorVerb,
    /// URLs of Kafka Connect workers, comma-separated, or NAME of connect.NAME.url
    #[arg(
        long,
        value_name = "URL|NAME",
        env = "STROM_CONNECT",
        hide_env_values = true,
        global = true
    )]
    connect: Option<String>,
    #[command(flatten)]
    service: ServiceArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum ConnectorVerb {
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    Describe(describe::DescribeArgs),
    Apply(apply::ApplyArgs),
    /// Pause a connector; its tasks keep their resources
    Pause(changes::ConnectorName),
    /// Resume a connector that is paused or stopped
    Resume(changes::ConnectorName),
    /// Stop a connector and its tasks
    Stop(changes::ConnectorName),
    Restart(changes::RestartArgs),
    #[command(visible_alias = "rm")]
    Delete(changes::DeleteArgs),
}

pub(crate) async fn run(args: ConnectorArgs, output: &mut Output) -> Result<(), Error> {
    let properties = args.service.properties(output)?;
    let chosen = args.connect.as_deref().filter(|text| !text.is_empty());
    let connect = cluster(chosen, &properties).map_err(Error::Usage)?;
    let named = args.verb.connector().map(str::to_owned);
    let result = match args.verb {
        ConnectorVerb::List(args) => list::run(&args, &connect, output).await,
        ConnectorVerb::Describe(args) => describe::run(&args, &connect, output).await,
        ConnectorVerb::Apply(args) => apply::run(&args, &connect, output).await,
        ConnectorVerb::Pause(args) => changes::set_state(&args, Action::Pause, &connect, output).await,
        ConnectorVerb::Resume(args) => changes::set_state(&args, Action::Resume, &connect, output).await,
        ConnectorVerb::Stop(args) => changes::set_state(&args, Action::Stop, &connect, output).await,
        ConnectorVerb::Restart(args) => changes::restart(&args, &connect, output).await,
        ConnectorVerb::Delete(args) => changes::delete(&args, &connect, output).await,
    };
    with_similar_name(result, named.as_deref(), connect.names()).await
}

impl ConnectorVerb {
    /// The connector that must exist.
    fn connector(&self) -> Option<&str> {
        match self {
            Self::List(_) | Self::Apply(_) => None,
            Self::Describe(args) => Some(&args.connector),
            Self::Pause(args) | Self::Resume(args) | Self::Stop(args) => Some(&args.connector),
            Self::Restart(args) => Some(&args.connector),
            Self::Delete(args) => Some(&args.connector),
        }
    }
}

/// The Kafka Connect cluster with these URLs or this name, or the only one in the properties.
fn cluster(chosen: Option<&str>, properties: &Properties) -> Result<ConnectCluster, String> {
    if let Some(urls) = chosen.filter(|text| text.contains("://")) {
        let address: ConnectAddress = format!("connect={urls}").parse()?;
        let mut clusters = ConnectCluster::all(&[address], &Properties::default())?;
        return clusters
            .pop()
            .ok_or_else(|| format!("--connect {urls}: expected http://HOST:PORT"));
    }
    let mut clusters = ConnectCluster::all(&[], properties)?;
    let names: Vec<String> = clusters.iter().map(|one| one.name.clone()).collect();
    if let Some(name) = chosen {
        clusters.retain(|one| one.name == name);
    }
    match (clusters.pop(), clusters.is_empty()) {
        (Some(cluster), true) => Ok(cluster),
        _ if names.is_empty() => Err(
            "no Kafka Connect cluster is set; use --connect URL, or connect.NAME.url in the file of --command-config"
                .to_owned(),
        ),
        _ => Err(format!("choose a Kafka Connect cluster with --connect: {}", names.join(", "))),
    }
}

/// `java.net.ConnectException: refused` as `ConnectException: refused`.
fn without_package(error: &str) -> &str {
    let class = error.split([':', ' ']).next().unwrap_or_default();
    match class.rsplit_once('.') {
        Some((package, name)) if name.starts_with(char::is_uppercase) => {
            error.get(package.len() + 1..).unwrap_or(error)
        }
        _ => error,
    }
}

fn failure(error: RestError) -> Error {
    service_error("Kafka Connect", error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_is_chosen_by_name_or_url() {
        let one = Properties::parse("connect.main.url=http://a:8083");
        let two = Properties::parse("connect.main.url=http://a:8083\nconnect.eu.url=http://b:8083");
        let name = |chosen, properties| cluster(chosen, properties).map(|found| format!("{found:?}"));
        assert_eq!(name(None, &one).unwrap(), r#"main ["http://a:8083"]"#);
        assert_eq!(name(Some("eu"), &two).unwrap(), r#"eu ["http://b:8083"]"#);
        assert_eq!(
            name(Some("http://c:8083"), &two).unwrap(),
            r#"connect ["http://c:8083"]"#
        );
        for chosen in [None, Some("us")] {
            let error = name(chosen, &two).unwrap_err();
            assert_eq!(error, "choose a Kafka Connect cluster with --connect: eu, main");
        }
        let error = name(None, &Properties::default()).unwrap_err();
        assert!(error.starts_with("no Kafka Connect cluster is set"), "{error}");
    }
}
