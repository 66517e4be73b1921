//! Counts and logs requests in versions that Kafka 4 removed, so that old clients can be found (KIP-896).

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use strom_kafka_codec::ApiKey;
use strom_locks::Mutex;
use tracing::info;

use crate::net::ConnectionInfo;

/// Clients choose their names, so no more than this are kept.
const CLIENTS_MAX: usize = 1_000;
/// Kafka's value for clients that do not send the name and version of their software. Most old ones do not.
const UNKNOWN: &str = "unknown";

#[derive(Default)]
pub(super) struct DeprecatedRequests(Mutex<Reports>);

#[derive(Default)]
struct Reports {
    counts: BTreeMap<(ApiKey, i16, Software), u64>,
    /// Hashes of the addresses and ids of clients that have been logged.
    logged: BTreeSet<u64>,
}

/// Name and version.
type Software = (String, String);

/// Kafka's tags of `DeprecatedRequestsPerSec`.
pub(super) type Labels = [(&'static str, String); 4];

impl DeprecatedRequests {
    /// Counts a request, and logs the first one of each client.
    pub(super) fn record(&self, connection: &ConnectionInfo, client_id: &str, api: ApiKey, version: i16) {
        let (name, number) = (connection.software.name(), connection.software.version());
        let software = (
            name.unwrap_or(UNKNOWN).to_owned(),
            number.unwrap_or(UNKNOWN).to_owned(),
        );
        let mut client = DefaultHasher::new();
        (connection.peer.ip(), client_id).hash(&mut client);
        let mut reports = self.0.lock();
        let mut key = (api, version, software);
        if reports.counts.len() >= CLIENTS_MAX && !reports.counts.contains_key(&key) {
            key.2 = (UNKNOWN.to_owned(), UNKNOWN.to_owned());
        }
        *reports.counts.entry(key).or_default() += 1;
        let is_new = reports.logged.len() < CLIENTS_MAX && reports.logged.insert(client.finish());
        drop(reports);
        if is_new {
            let peer = connection.peer;
            info!(%peer, client_id, request = %api, version, "a client uses a request version that Kafka 4 removed");
        }
    }

    pub(super) fn counts(&self) -> Vec<(Labels, u64)> {
        let counts = self.0.lock().counts.clone();
        let labels = |(api, version, (name, software_version)): (ApiKey, i16, Software)| {
            [
                ("request", api.name().to_owned()),
                ("version", version.to_string()),
                ("clientSoftwareName", name),
                ("clientSoftwareVersion", software_version),
            ]
        };
        counts
            .into_iter()
            .map(|(key, count)| (labels(key), count))
            .collect()
    }
}
