//! The client library behind a connection: its name, its version, and the lowest version of each API that it uses.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use strom_kafka_codec::ApiKey;

/// The name with which Kafka's own client identifies itself.
pub(crate) const JAVA_CLIENT: &str = "apache-kafka-java";
/// Clients choose these names, so long ones are cut.
const NAME_CHARS_MAX: usize = 250;
const NOT_USED: u8 = u8::MAX;

/// Updated by each request, without a lock.
pub(crate) struct ClientSoftware {
    client_id: OnceLock<Box<str>>,
    name_and_version: OnceLock<(Box<str>, Box<str>)>,
    /// By API key.
    lowest_versions: [AtomicU8; ApiKey::ALL.len()],
}

impl Default for ClientSoftware {
    fn default() -> Self {
        ClientSoftware {
            client_id: OnceLock::new(),
            name_and_version: OnceLock::new(),
            lowest_versions: [const { AtomicU8::new(NOT_USED) }; ApiKey::ALL.len()],
        }
    }
}

impl ClientSoftware {
    /// Records a request. A connection starts its requests one after the other.
    pub(crate) fn record(&self, api: ApiKey, version: i16, client_id: Option<&str>) {
        if let Some(lowest) = self.lowest_versions.get(api.index())
            && let Ok(version) = u8::try_from(version)
            && version < lowest.load(Relaxed)
        {
            lowest.store(version, Relaxed);
        }
        if let Some(client_id) = client_id
            && self.client_id.get().is_none()
        {
            let _ = self.client_id.set(cut(client_id));
        }
    }

    /// Records the library that an ApiVersions request names.
    pub(crate) fn identify(&self, name: &str, version: &str) {
        let _ = self.name_and_version.set((cut(name), cut(version)));
    }

    /// The client id of the first request that had one.
    pub(crate) fn client_id(&self) -> &str {
        self.client_id.get().map_or("", |id| id)
    }

    /// Such as `apache-kafka-java`. Libraries from before Kafka 2.4 do not send it (KIP-511).
    pub(crate) fn name(&self) -> Option<&str> {
        self.name_and_version.get().map(|(name, _)| &**name)
    }

    pub(crate) fn version(&self) -> Option<&str> {
        self.name_and_version.get().map(|(_, version)| &**version)
    }

    /// The lowest version of each API that the client has used on this connection.
    pub(crate) fn lowest_versions(&self) -> impl Iterator<Item = (ApiKey, i16)> {
        let versions = self.lowest_versions.iter().map(|lowest| lowest.load(Relaxed));
        let used = ApiKey::ALL
            .into_iter()
            .zip(versions)
            .filter(|(_, version)| *version != NOT_USED);
        used.map(|(api, version)| (api, i16::from(version)))
    }
}

/// Its bindings send their own names.
pub(crate) fn is_librdkafka(software: &str) -> bool {
    software.starts_with("confluent-kafka-") || software.contains("rdkafka")
}

fn cut(name: &str) -> Box<str> {
    name.chars().take(NAME_CHARS_MAX).collect::<String>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_version_of_each_api_is_kept() {
        let software = ClientSoftware::default();
        assert_eq!(software.lowest_versions().count(), 0);
        for (api, version) in [(ApiKey::Fetch, 11), (ApiKey::Fetch, 4), (ApiKey::Fetch, 12)] {
            software.record(api, version, Some("billing"));
        }
        software.record(ApiKey::ListConfigResources, 0, Some("other"));
        let lowest: Vec<_> = software.lowest_versions().collect();
        assert_eq!(lowest, [(ApiKey::Fetch, 4), (ApiKey::ListConfigResources, 0)]);
        assert_eq!(software.client_id(), "billing");
        assert_eq!(software.name(), None);
        software.identify("librdkafka", &"9".repeat(1_000));
        assert_eq!(software.name(), Some("librdkafka"));
        assert_eq!(software.version().map(str::len), Some(NAME_CHARS_MAX));
    }
}
