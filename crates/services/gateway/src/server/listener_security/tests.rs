//! Which settings a listener reads, and how it names clients with certificates.

use strom_config::{Granularity, Key, Scope, Verdict, judge, registry};
use strom_settings::{Sources, load};

use super::*;

const STORE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../base/certificates/tests/stores/server.pem"
);
const MECHANISMS: [&str; 4] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer"];
/// These can change at run time and are read for each connection. `GatewayConfig::connections_max` has its own tests.
const OF_CONNECTIONS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

fn settings(flags: &[(&str, &str)]) -> Settings {
    let flags = flags
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let sources = Sources {
        flags: flags.collect(),
        ..Sources::default()
    };
    load(&sources).unwrap()
}

/// A valid value for the key.
fn sample(key: &Key) -> Option<&'static str> {
    let mut samples = key.default.into_iter().chain(["1", "x", "true", "required"]);
    samples.find(|text| key.parse(text).is_ok())
}

#[test]
fn every_accepted_key_is_read() {
    let settings = settings(&[
        (
            "sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        ),
        ("sasl.jaas.config", "module required user_alice=\"wonderland\";"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys.json"),
        ("listener.name.clients.ssl.client.auth", "required"),
        ("ssl.keystore.location", STORE),
        ("ssl.key.password", "keypass"),
        ("ssl.truststore.location", STORE),
    ]);
    let settings = ListenerSettings::new(&settings, "CLIENTS", SecurityProtocol::SaslSsl);
    ListenerSecurity::new(&settings).unwrap();
    let read = settings.read.borrow();
    let mut accepted = 0;
    for key in registry().keys(Scope::Broker) {
        let Some(value) = sample(key) else {
            assert_eq!(
                key.granularity(),
                Granularity::Process,
                "{} needs a sample",
                key.name
            );
            continue;
        };
        let of_mechanisms =
            MECHANISMS.map(|mechanism| format!("listener.name.clients.{mechanism}.{}", key.name));
        let names = [format!("listener.name.clients.{}", key.name)]
            .into_iter()
            .chain(of_mechanisms);
        let is_known = |name: &String| registry().get(Scope::Broker, name).is_some();
        for name in names
            .filter(is_known)
            .filter(|name| judge(name, value) == Verdict::Honoured)
        {
            accepted += 1;
            let is_read = read.contains(&name) || OF_CONNECTIONS.contains(&key.name);
            assert!(is_read, "{name} is accepted but never read");
        }
    }
    assert!(accepted > 30, "only {accepted} names");
}

#[test]
fn clients_have_kafkas_name_and_keep_their_former_one() {
    let host = IpAddr::from([10, 0, 0, 1]);
    let client = |rules: &str, subject: &str| {
        let settings = settings(&[("ssl.principal.mapping.rules", rules)]);
        let security = ListenerSecurity::from_settings(&settings, "CLIENTS", SecurityProtocol::Plaintext);
        let client = security.unwrap().client(subject, host).unwrap();
        let former = client
            .former
            .map(|former| (former.principal.to_string(), former.is_same));
        (client.principal.to_string(), former)
    };
    let named = |name: &str, former: Option<(&str, bool)>| {
        (
            name.to_owned(),
            former.map(|(former, is_same)| (former.to_owned(), is_same)),
        )
    };
    assert_eq!(client("DEFAULT", "CN=bob,O=x"), named("User:CN=bob,O=x", None));
    assert_eq!(
        client("DEFAULT", "CN=device\\#17"),
        named("User:CN=device\\#17", Some(("User:CN=device#17", true)))
    );
    assert_eq!(
        client("RULE:^CN=(.*?),O=.*$/$1/", "CN=bob,O=x"),
        named("User:bob", None)
    );
    assert_eq!(
        client("RULE:^CN=(.*?),O=.*$/$1/", "CN=a\\=b,O=x"),
        named("User:a\\=b", Some(("User:a=b", true)))
    );
    assert_eq!(
        client("RULE:CN=(.*?),O=.*?/$1/", "CN=bob,O=Example"),
        named("User:bobExample", Some(("User:bob", false)))
    );
}
