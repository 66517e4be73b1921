//! The configuration of a console, for each of its clusters.

use std::str::FromStr;

use strom_http_clients::connect::ConnectCluster;
use strom_http_clients::registry::SchemaRegistry;
use strom_kafka_client::{Address, Bootstrap, ClientSecurity, Properties, UserSecurity};
use strom_operations::client_properties::{ADMIN_SERVERS, ADMIN_TOKEN, BOOTSTRAP_SERVERS};

use crate::gateway_reports::Gateways;

/// The property with a file that contains a login for recording the history.
const HISTORY_CONFIG: &str = "strom.history.config";
/// The property that allows or forbids changes.
const ALLOW_CHANGES: &str = "strom.allow.changes";

const NAME_CHARS_MAX: usize = 64;

/// The configuration of one cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// The name in the addresses of the cluster's pages.
    pub name: String,
    /// The bootstrap servers of the cluster.
    pub bootstrap: Bootstrap,
    pub security: UserSecurity,
    /// The login for recording the history. Without one, the console uses the sessions of its users.
    pub history_login: Option<ClientSecurity>,
    /// Whether users may change things, within their rights. `None` allows it if users have to log in.
    pub allow_changes: Option<bool>,
    pub masks: Vec<Mask>,
    /// Without one, the console uses the cluster's built-in registry if there is one.
    pub schema_registry: Option<SchemaRegistry>,
    /// Kafka Connect clusters, whose connectors the console shows.
    pub connect: Vec<ConnectCluster>,
    /// Their reports list the connected clients, slow requests and traffic.
    pub gateways: Gateways,
    /// Names under which browsers reach the console, in addition to `localhost` and IP addresses.
    pub host_names: Vec<String>,
}

impl Config {
    /// A cluster without further settings.
    pub fn new(name: &str, bootstrap: Bootstrap, security: UserSecurity) -> Self {
        Config {
            name: name.to_owned(),
            bootstrap,
            security,
            history_login: None,
            allow_changes: None,
            masks: Vec::new(),
            schema_registry: None,
            connect: Vec::new(),
            gateways: Gateways::default(),
            host_names: Vec::new(),
        }
    }

    /// The configuration of a cluster in a file with client properties.
    pub fn of(file: &ClusterFile) -> Result<Self, String> {
        let ClusterFile { name, properties } = file;
        let invalid = |problem: String| format!("cluster {name}: {problem}");
        Self::of_properties(name, properties).map_err(invalid)
    }

    fn of_properties(name: &str, properties: &Properties) -> Result<Self, String> {
        let bootstrap = properties.get(BOOTSTRAP_SERVERS);
        let bootstrap = bootstrap.ok_or_else(|| format!("{BOOTSTRAP_SERVERS} is missing"))?;
        let servers = properties.get(ADMIN_SERVERS).unwrap_or_default().split(',');
        let servers = servers.filter(|server| !server.trim().is_empty());
        let servers = servers.map(|server| server.parse::<Address>().map_err(|error| error.to_string()));
        let allow_changes = properties.get(ALLOW_CHANGES).map(|value| {
            let parsed = value.parse::<bool>();
            parsed.map_err(|_| format!("{ALLOW_CHANGES}={value}: expected true or false"))
        });
        let bootstrap: Bootstrap = bootstrap
            .parse()
            .map_err(|error| format!("{BOOTSTRAP_SERVERS}: {error}"))?;
        Ok(Config {
            history_login: properties
                .get(HISTORY_CONFIG)
                .map(ClientSecurity::read)
                .transpose()?,
            allow_changes: allow_changes.transpose()?,
            schema_registry: SchemaRegistry::of(None, properties)?,
            connect: ConnectCluster::all(&[], properties)?,
            gateways: Gateways {
                local: None,
                servers: servers.collect::<Result<_, _>>()?,
                token: properties.get(ADMIN_TOKEN).map(str::to_owned),
            },
            ..Config::new(name, bootstrap, UserSecurity::of(properties)?)
        })
    }

    pub(crate) fn may_change(&self) -> bool {
        self.allow_changes.unwrap_or(self.security.needs_login())
    }
}

/// The properties file of a Kafka client. It also configures the schema registry.
#[derive(Clone, Debug, Default)]
pub struct ClientConfig {
    pub security: UserSecurity,
    pub properties: Properties,
}

impl ClientConfig {
    pub fn read(path: &str) -> Result<Self, String> {
        let properties = Properties::read(path)?;
        Ok(ClientConfig {
            security: UserSecurity::of(&properties)?,
            properties,
        })
    }
}

/// The file of a cluster, as `NAME=FILE`.
#[derive(Clone, Debug)]
pub struct ClusterFile {
    pub name: String,
    pub properties: Properties,
}

impl FromStr for ClusterFile {
    type Err = String;

    /// Reads the file.
    fn from_str(text: &str) -> Result<Self, String> {
        let (name, path) = text
            .split_once('=')
            .ok_or_else(|| format!("{text:?}: expected NAME=FILE"))?;
        let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        let is_name = (1..=NAME_CHARS_MAX).contains(&name.len()) && !name.starts_with('.');
        if !is_name || !name.chars().all(is_valid) {
            return Err(format!(
                "{name:?} is not a name for a cluster: expected letters, digits, . _ or -"
            ));
        }
        Ok(ClusterFile {
            name: name.to_owned(),
            properties: Properties::read(path)?,
        })
    }
}

/// A JSON field whose value is hidden, as `TOPIC:FIELD`. The topic `*` stands for all topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mask {
    pub(crate) topic: Option<String>,
    pub(crate) field: String,
}

impl FromStr for Mask {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            Some((topic, field)) if !topic.is_empty() && !field.is_empty() => Ok(Mask {
                topic: (topic != "*").then(|| topic.to_owned()),
                field: field.to_owned(),
            }),
            _ => Err(format!(
                "{text:?}: expected TOPIC:FIELD, or *:FIELD for all topics"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    fn config(text: &str) -> Result<Config, String> {
        let file = file(text);
        Config::of(&format!("test={}", file.path().display()).parse()?)
    }

    #[test]
    fn a_file_contains_everything_about_a_cluster() {
        let login = "sasl.jaas.config=P required username=\"a\" password=\"b\";\n";
        let secured = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
        let history = file(&format!("{secured}{login}"));
        let found = config(&format!(
            "{secured}bootstrap.servers=kafka-1:9092,kafka-2:9092\nstrom.admin.servers=kafka-1:9644\n\
             schema.registry.url=http://127.0.0.1:8081\nstrom.allow.changes=false\nstrom.history.config={}\n",
            history.path().display()
        ));
        let found = found.unwrap();
        assert_eq!((found.name.as_str(), found.bootstrap.0.len()), ("test", 2));
        assert!(found.security.needs_login() && !found.may_change());
        assert!(found.history_login.is_some() && found.schema_registry.is_some());
        assert_eq!(found.gateways.servers.len(), 1);
    }

    #[test]
    fn errors_name_the_cluster_and_the_property() {
        for (text, reason) in [
            ("", "cluster test: bootstrap.servers is missing"),
            ("bootstrap.servers=a b", "not an address"),
            (
                "bootstrap.servers=a\nstrom.allow.changes=maybe",
                "expected true or false",
            ),
            ("bootstrap.servers=a\nsecurity.protocol=TLS", "expected PLAINTEXT"),
        ] {
            let error = config(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
        for name in ["", ".hidden", "a/b", "a b"] {
            let error = format!("{name}=/dev/null").parse::<ClusterFile>().unwrap_err();
            assert!(error.contains("not a name"), "{name}: {error}");
        }
        assert!("test".parse::<ClusterFile>().unwrap_err().contains("NAME=FILE"));
    }
}
