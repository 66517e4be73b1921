//! Reading listeners from the configuration, with Kafka's syntax and rules.

use crate::{ListenerError, Listeners, SecurityProtocol, Sources, load, machine_name};

fn listeners(flags: &[(&str, &str)]) -> Result<Listeners, ListenerError> {
    let flags = flags
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    let settings = load(&Sources {
        flags,
        ..Sources::default()
    })
    .expect("good settings");
    Listeners::from_settings(&settings)
}

fn refused(flags: &[(&str, &str)]) -> String {
    listeners(flags).expect_err("refused").to_string()
}

#[test]
fn the_default_is_one_plaintext_listener() {
    let all = listeners(&[]).unwrap();
    assert_eq!(all.clients.len(), 1);
    assert_eq!(
        (
            all.clients[0].name.as_str(),
            all.clients[0].bind.to_string().as_str()
        ),
        ("PLAINTEXT", ":9092")
    );
    assert_eq!(all.clients[0].advertised, None);
}

#[test]
fn each_listener_has_its_protocol() {
    let all = listeners(&[
        (
            "listeners",
            "SSL://:1,CLIENTS://:2,SASL_PLAINTEXT://:3,PLAINTEXT://:4",
        ),
        (
            "listener.security.protocol.map",
            "SSL:SSL,CLIENTS:sasl_ssl,SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        ),
    ]);
    let protocols = all.unwrap().clients.into_iter().map(|one| one.protocol);
    assert_eq!(
        protocols.collect::<Vec<_>>(),
        [
            SecurityProtocol::Ssl,
            SecurityProtocol::SaslSsl,
            SecurityProtocol::SaslPlaintext,
            SecurityProtocol::Plaintext
        ]
    );
}

#[test]
fn several_listeners_with_their_advertised_addresses() {
    let all = listeners(&[
        (
            "listeners",
            "PLAINTEXT://:9092,external://[::1]:9094,CONTROLLER://:9093,OWN://10.0.0.1:0",
        ),
        (
            "advertised.listeners",
            "PLAINTEXT://kafka:9092, EXTERNAL://localhost:19094",
        ),
        (
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,external:plaintext,PLAINTEXT:PLAINTEXT,OWN:PLAINTEXT",
        ),
        ("controller.listener.names", "CONTROLLER"),
    ])
    .unwrap();
    let told: Vec<String> = all
        .clients
        .iter()
        .map(|one| {
            format!(
                "{} {} {}",
                one.name,
                one.bind,
                one.advertised
                    .as_ref()
                    .map(ToString::to_string)
                    .unwrap_or_default()
            )
        })
        .collect();
    assert_eq!(
        told,
        [
            "PLAINTEXT :9092 kafka:9092",
            "EXTERNAL [::1]:9094 localhost:19094",
            "OWN 10.0.0.1:0 10.0.0.1:0"
        ]
    );
}

#[test]
fn an_advertised_listener_without_a_host_uses_the_machine_name() {
    let all = listeners(&[
        ("listeners", "PLAINTEXT://0.0.0.0:9092"),
        ("advertised.listeners", "PLAINTEXT://:19092"),
    ]);
    let listener = all.unwrap().clients.remove(0);
    assert_eq!(listener.bind.to_string(), ":9092");
    let advertised = listener.advertised.unwrap();
    assert_eq!((advertised.host, advertised.port), (machine_name(), 19092));
}

#[test]
fn invalid_listeners_are_refused() {
    let odd = ("listener.security.protocol.map", "MINE:KERBEROS");
    assert!(
        refused(&[("listeners", "MINE://:9092"), odd])
            .contains("the listener MINE has the protocol KERBEROS")
    );
    assert!(refused(&[("listeners", "MINE://:9092")]).contains("no protocol for the listener MINE"));
    assert!(refused(&[("listeners", "localhost:9092")]).contains("NAME://host:port"));
    assert!(refused(&[("listeners", "PLAINTEXT://:port")]).contains("NAME://host:port"));
    assert!(refused(&[("listeners", "PLAINTEXT://:1,PLAINTEXT://:2")]).contains("different name"));
    assert!(refused(&[("listeners", "PLAINTEXT://:1,SSL://:1")]).contains("different port"));
    let bound = ("listeners", "PLAINTEXT://:1");
    assert!(
        refused(&[bound, ("advertised.listeners", "SSL://a:1")]).contains("this process has no listener SSL")
    );
    assert!(
        refused(&[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")])
            .contains("clients cannot connect to 0.0.0.0:9092")
    );
    assert!(refused(&[("listener.security.protocol.map", "PLAINTEXT")]).contains("NAME:PROTOCOL"));
}

#[test]
fn controller_listeners_need_no_protocol_if_no_map_is_set() {
    let keys = [
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("controller.listener.names", "CONTROLLER"),
    ];
    let all = listeners(&keys).unwrap();
    assert_eq!(all.controllers[0].name, "CONTROLLER");
    let map = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT");
    let why = refused(&[keys[0], keys[1], map]);
    assert!(why.contains("no protocol for the listener CONTROLLER"), "{why}");
}

#[test]
fn advertised_ports_are_bound_if_listeners_is_not_set() {
    let advertised = (
        "advertised.listeners",
        "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092",
    );
    let map = (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    );
    let all = listeners(&[advertised, map]).unwrap();
    let bound = all.clients.iter().map(|one| format!("{} {}", one.name, one.bind));
    assert_eq!(
        bound.collect::<Vec<_>>(),
        ["PLAINTEXT :29092", "PLAINTEXT_HOST :9092"]
    );
    // The default listener has this name, so its port 9092 is bound. The advertised port may be mapped to it.
    let mapped = listeners(&[("advertised.listeners", "PLAINTEXT://localhost:29092")]).unwrap();
    assert_eq!(mapped.clients[0].bind.port, 9092);
}
