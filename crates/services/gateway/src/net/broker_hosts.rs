//! `strom.kafka.broker.hosts`: one host name for each broker id, so that a single port serves all brokers.

use strom_types::BrokerId;

/// The placeholder for the broker id.
const ID: &str = "{id}";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerHosts {
    before: String,
    behind: String,
}

impl BrokerHosts {
    /// Parses a pattern such as `broker-{id}.kafka.example`. Returns `None` without a placeholder.
    pub(crate) fn parse(pattern: &str) -> Option<Self> {
        let (before, behind) = pattern.split_once(ID)?;
        Some(BrokerHosts {
            before: before.to_ascii_lowercase(),
            behind: behind.to_ascii_lowercase(),
        })
    }

    pub(crate) fn host(&self, id: BrokerId) -> String {
        format!("{}{id}{}", self.before, self.behind)
    }

    /// Returns the broker with this host, or `None` for other hosts such as the bootstrap address.
    pub(crate) fn broker(&self, host: &str) -> Option<BrokerId> {
        let host = host.to_ascii_lowercase();
        let id = host.strip_prefix(&self.before)?.strip_suffix(&self.behind)?;
        let is_plain = id.bytes().all(|digit| digit.is_ascii_digit());
        Some(BrokerId(id.parse().ok().filter(|_| is_plain)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_map_to_broker_ids() {
        let hosts = BrokerHosts::parse("broker-{id}.Kafka.example").unwrap();
        assert_eq!(hosts.host(BrokerId(12)), "broker-12.kafka.example");
        assert_eq!(hosts.broker("Broker-12.kafka.example"), Some(BrokerId(12)));
        for other in [
            "kafka.example",
            "broker-.kafka.example",
            "broker-+1.kafka.example",
        ] {
            assert_eq!(hosts.broker(other), None, "{other}");
        }
        assert_eq!(BrokerHosts::parse("kafka.example"), None);
    }
}
