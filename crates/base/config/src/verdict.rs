//! Checks one `key = value` of a node's static configuration.

use crate::key::{Effect, Granularity, Key};
use crate::registry::{listener_base, registry};
use crate::scope::Scope;

/// Prefixes of keys for Kafka's storage plugins.
const PLUGIN_PREFIXES: [&str; 2] = ["rsm.config.", "rlmm.config."];

/// The prefix of `config.providers.NAME.class` and of the provider's parameters.
const PROVIDERS_PREFIX: &str = "config.providers.";

/// Names of SASL mechanisms in keys.
const MECHANISMS: [&str; 4] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    Honoured,
    /// The key is known but has no effect, for this reason.
    WithoutEffect(&'static str),
    /// The key is unknown. The text may suggest a similar name.
    Unknown(String),
    /// The value is invalid.
    Wrong(String),
}

/// Checks the key's name and the value's type and bounds.
pub fn judge(name: &str, value: &str) -> Verdict {
    if PLUGIN_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        return Verdict::WithoutEffect("for a Java plugin");
    }
    if name.starts_with(PROVIDERS_PREFIX) {
        return Verdict::Honoured;
    }
    if let Some(retired) = registry().retired(Scope::Broker, name) {
        return Verdict::WithoutEffect(retired.doc);
    }
    let key = match registry().require(Scope::Broker, name) {
        Ok(key) => key,
        Err(unknown) => return Verdict::Unknown(unknown.to_string()),
    };
    match (key.parse(value), key.effect) {
        (Err(wrong), _) => Verdict::Wrong(wrong.to_string()),
        (Ok(_), Effect::Honoured) => misplaced(name, key).map_or(Verdict::Honoured, Verdict::WithoutEffect),
        (Ok(_), Effect::NotYet) => Verdict::WithoutEffect("not implemented yet"),
        (Ok(_), Effect::Ignored) => Verdict::WithoutEffect(key.doc),
    }
}

/// Why the key has no effect with the prefix of `name`.
fn misplaced(name: &str, key: &Key) -> Option<&'static str> {
    let base = listener_base(name).filter(|_| name != key.name)?;
    let mechanism = base.strip_suffix(key.name)?.strip_suffix('.');
    match (key.granularity(), mechanism) {
        (Granularity::Process, _) => {
            Some("it applies to all listeners; set it without the prefix listener.name.")
        }
        (Granularity::Listener, Some(_)) => {
            Some("it applies to all mechanisms of a listener; remove the mechanism from the key")
        }
        (Granularity::Mechanism, Some(mechanism)) if !MECHANISMS.contains(&mechanism) => {
            Some("unknown mechanism; expected plain, scram-sha-256, scram-sha-512 or oauthbearer")
        }
        (Granularity::Mechanism, Some(mechanism))
            if key.name.contains(".oauthbearer.") && mechanism != "oauthbearer" =>
        {
            Some("it only applies to the mechanism oauthbearer")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_an_unsupported_prefix_have_no_effect() {
        for (name, value) in [
            ("listener.name.clients.ssl.client.auth", "required"),
            (
                "listener.name.clients.sasl.oauthbearer.expected.issuer",
                "https://idp",
            ),
            (
                "listener.name.clients.oauthbearer.sasl.oauthbearer.expected.issuer",
                "https://idp",
            ),
            (
                "listener.name.clients.scram-sha-256.connections.max.reauth.ms",
                "1000",
            ),
        ] {
            assert_eq!(judge(name, value), Verdict::Honoured, "{name}");
        }
        for (name, value, hint) in [
            ("listener.name.clients.num.partitions", "3", "all listeners"),
            (
                "listener.name.clients.plain.sasl.enabled.mechanisms",
                "PLAIN",
                "all mechanisms",
            ),
            (
                "listener.name.clients.scram.sasl.jaas.config",
                "x",
                "unknown mechanism",
            ),
            (
                "listener.name.clients.PLAIN.sasl.jaas.config",
                "x",
                "unknown mechanism",
            ),
        ] {
            let verdict = judge(name, value);
            assert!(
                matches!(verdict, Verdict::WithoutEffect(why) if why.contains(hint)),
                "{name}: {verdict:?}"
            );
        }
    }

    #[test]
    fn keys_get_the_right_verdict() {
        assert_eq!(judge("num.partitions", "3"), Verdict::Honoured);
        for (name, value) in [
            ("num.io.threads", "8"),
            ("remote.log.index.file.cache.total.size.bytes", "24"),
            ("zookeeper.connect", "zk:2181"),
            ("rsm.config.bucket", "b"),
        ] {
            assert!(matches!(judge(name, value), Verdict::WithoutEffect(_)), "{name}");
        }
        assert!(matches!(judge("num.partitions", "many"), Verdict::Wrong(_)));
        let unknown = |name: &str| match judge(name, "1") {
            Verdict::Unknown(text) => text,
            other => panic!("{name}: {other:?}"),
        };
        assert!(unknown("num.partition").ends_with("did you mean num.partitions?"));
        assert!(unknown("retention.ms").ends_with("did you mean log.retention.ms?"));
        assert_eq!(
            unknown("cruise.control.metrics.topic"),
            "Unknown broker config name: cruise.control.metrics.topic"
        );
    }
}
