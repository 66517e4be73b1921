//! Addresses and credentials of Kafka Connect clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use strom_kafka_client::Properties;
use strom_locks::Mutex;

use crate::RestClient;

/// A name for a Kafka Connect cluster with the URLs of its workers, as `NAME=URL,URL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectAddress {
    name: String,
    urls: String,
}

impl FromStr for ConnectAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((name, urls)) if is_name(name) && urls.contains("://") => Ok(ConnectAddress {
                name: name.to_owned(),
                urls: urls.to_owned(),
            }),
            _ => Err("expected NAME=URL, such as main=http://connect:8083".to_owned()),
        }
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    !text.is_empty() && text.chars().all(is_allowed)
}

/// The workers of a Kafka Connect cluster. Any of them can carry out a request.
#[derive(Clone)]
pub struct ConnectCluster {
    pub name: String,
    pub(super) client: RestClient,
    /// The settings that the plugins declare as passwords, by class.
    pub(super) passwords: Arc<Mutex<BTreeMap<String, Arc<BTreeSet<String>>>>>,
}

impl fmt::Debug for ConnectCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.name, self.client)
    }
}

impl ConnectCluster {
    /// All clusters in `addresses` and in the properties `connect.NAME.url`. The credentials of a cluster are in the
    /// properties `connect.NAME.basic.auth.user.info` and `connect.NAME.ssl.*`.
    pub fn all(addresses: &[ConnectAddress], properties: &Properties) -> Result<Vec<Self>, String> {
        let named = properties.iter().filter_map(|(key, url)| {
            let name = key.strip_prefix("connect.")?.strip_suffix(".url")?;
            is_name(name).then(|| (name.to_owned(), url.to_owned()))
        });
        let mut urls: BTreeMap<String, String> = named.collect();
        for address in addresses {
            urls.insert(address.name.clone(), address.urls.clone());
        }
        let mut clusters = Vec::new();
        for (name, urls) in urls {
            let own = properties.under(&format!("connect.{name}."));
            let client = RestClient::of(&urls, own.get("basic.auth.user.info"), &own, &own);
            let client = client.map_err(|error| format!("Kafka Connect {name}: {error}"))?;
            clusters.extend(client.map(|client| ConnectCluster {
                name,
                client,
                passwords: Arc::default(),
            }));
        }
        Ok(clusters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_come_from_options_and_properties() {
        let address = "main=http://a:8083,http://b:8083".parse().unwrap();
        let text =
            "connect.main.url=http://replaced\nconnect.eu.west.url=http://ann:secret@c/connect/\nssl.x=1\n";
        let clusters = ConnectCluster::all(&[address], &Properties::parse(text)).unwrap();
        let shown: Vec<String> = clusters.iter().map(|one| format!("{one:?}")).collect();
        assert_eq!(
            shown,
            [
                r#"eu.west ["http://c/connect"]"#,
                r#"main ["http://a:8083", "http://b:8083"]"#
            ]
        );
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "http://a:8083",
            "a b=http://a",
            "=http://a",
            "main=a:8083",
            "main",
        ] {
            assert!(text.parse::<ConnectAddress>().is_err(), "{text}");
        }
        let properties = Properties::parse("connect.main.url=connect:8083");
        let error = ConnectCluster::all(&[], &properties).unwrap_err();
        assert_eq!(
            error,
            "Kafka Connect main: connect:8083: expected http://HOST:PORT"
        );
    }
}
