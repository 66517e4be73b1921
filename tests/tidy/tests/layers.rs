//! The folder of a crate is its layer, and the layer decides what the crate may depend on.

use std::collections::BTreeMap;

use cargo_metadata::DependencyKind;

use crate::sources::{crate_of, is_in, packages, production, sources};

/// The folders of `crates`, and the other folders that their crates may depend on.
const LAYERS: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("cores", &["base"]),
    ("io", &["base", "cores"]),
    ("services", &["base", "cores", "io"]),
    ("tools", &["base", "cores", "io"]),
    ("strom", &["base", "services/node", "tools"]),
    ("testing", &["base", "cores", "io", "services"]),
];

/// These crates only compute.
const PURE: &[&str] = &[
    "cores",
    "base/config",
    "base/java-regex",
    "base/kafka-codec",
    "base/records",
    "base/security",
    "base/types",
];
/// Pure crates use its messages, but not its clients and servers.
const MESSAGES: &str = "base/proto";
/// Libraries and modules that act on the world or depend on it.
const IMPURE_LIBRARIES: &[&str] = &[
    "tokio", "tonic", "rocksdb", "raft", "rand", "rustix", "tracing", "axum", "hyper", "reqwest",
];
const IMPURE_MODULES: &[&str] = &["std::env", "std::fs", "std::process", "std::thread", "TcpStream"];

/// Dependencies that only these crates and layers may have.
const RESTRICTED: &[(&str, &[&str])] = &[
    ("raft", &["io/raft-node"]),
    ("libc", &["base/scheduling"]),
    ("rocksdb", &["io/raft-node"]),
    (
        "crc32c",
        &["base/records", "cores/remote-log", "io/log", "io/raft-node"],
    ),
    ("object_store", &["io/object-store"]),
    ("kube", &["tools/operator"]),
    ("k8s-openapi", &["tools/operator"]),
    ("axum", &["base/telemetry", "base/transport", "tools/console"]),
    (
        "strom-log",
        &[
            "services/broker",
            "services/broker-backups",
            "services/broker-core",
            "services/broker-mirrors",
            "tools/cli",
        ],
    ),
    (
        "strom-object-store",
        &[
            "io/backup-reader",
            "services/broker",
            "services/broker-backups",
            "services/broker-core",
        ],
    ),
    ("strom-broker-backups", &["services/broker"]),
    ("strom-broker-mirrors", &["services/broker"]),
    // Tools are ordinary Kafka clients. In a broker, only mirrors are.
    ("strom-grpc-client", &["services", "testing"]),
    ("strom-kafka-client", &["services/broker-mirrors", "tools"]),
    (
        "strom-backup-reader",
        &["services/broker", "services/broker-backups", "tools/cli"],
    ),
];

/// A dependency of a crate's production code.
struct Edge {
    from: String,
    package: String,
    /// The folder of the dependency, if it is one of our crates.
    to: Option<String>,
}

fn edges() -> Vec<Edge> {
    let packages = packages();
    let ours = packages
        .iter()
        .filter_map(|package| Some((package, crate_of(package)?)));
    let folders: BTreeMap<_, _> = ours
        .clone()
        .map(|(package, krate)| (package.name.as_str(), krate))
        .collect();
    let mut edges = Vec::new();
    for (package, from) in ours {
        let normal = package
            .dependencies
            .iter()
            .filter(|on| on.kind == DependencyKind::Normal);
        edges.extend(normal.map(|on| Edge {
            from: from.clone(),
            package: on.name.clone(),
            to: folders.get(on.name.as_str()).cloned(),
        }));
    }
    assert!(
        edges.iter().any(|edge| edge.to.is_some()),
        "the crates were not found"
    );
    edges
}

fn assert_none(rule: &str, breaks: impl Fn(&Edge) -> bool) {
    let wrong = edges().into_iter().filter(breaks);
    let wrong: Vec<_> = wrong
        .map(|edge| format!("{} depends on {}", edge.from, edge.package))
        .collect();
    assert!(wrong.is_empty(), "{rule}:\n{}", wrong.join("\n"));
}

fn may_depend(from: &str, to: &str) -> bool {
    let layer = LAYERS.iter().find(|(layer, _)| is_in(from, &[layer]));
    layer.is_some_and(|(layer, below)| is_in(to, &[layer]) || is_in(to, below))
}

/// The service that a crate belongs to, such as `broker` for `services/broker-core`.
fn service(krate: &str) -> Option<&str> {
    krate.strip_prefix("services/")?.split('-').next()
}

#[test]
fn every_crate_is_in_a_layer_and_named_after_its_folder() {
    for package in packages() {
        let Some(krate) = crate_of(&package) else { continue };
        assert!(may_depend(&krate, &krate), "crates/{krate} is in no layer");
        let name = krate
            .split_once('/')
            .map_or(krate.clone(), |(_, name)| format!("strom-{name}"));
        assert_eq!(package.name.as_str(), name);
    }
}

#[test]
fn dependencies_point_downward() {
    assert!(may_depend("io/log", "base/types") && !may_depend("base/types", "io/log"));
    assert!(!may_depend("tools/cli", "services/broker") && !may_depend("services/broker", "tools/cli"));
    assert_none(
        "a crate depends only on its own layer and on lower ones",
        |edge| edge.to.as_ref().is_some_and(|to| !may_depend(&edge.from, to)),
    );
}

#[test]
fn services_meet_only_in_the_node() {
    assert_none("services call each other through gRPC", |edge| {
        let ends = service(&edge.from).zip(edge.to.as_deref().and_then(service));
        ends.is_some_and(|(from, to)| from != to && from != "node")
    });
}

#[test]
fn pure_crates_do_not_act() {
    assert_none("pure crates only compute", |edge| {
        let is_pure = match &edge.to {
            Some(to) => is_in(to, PURE) || to == MESSAGES,
            None => !IMPURE_LIBRARIES.contains(&edge.package.as_str()),
        };
        is_in(&edge.from, PURE) && !is_pure
    });
    for file in sources().iter().filter(|file| is_in(&file.krate, &["cores"])) {
        let used = IMPURE_MODULES
            .iter()
            .find(|name| production(&file.text).contains(*name));
        assert_eq!(used, None, "{} is part of a pure core", file.path.display());
    }
}

#[test]
fn restricted_dependencies_stay_with_their_users() {
    assert_none("this dependency is restricted to other crates", |edge| {
        let users = RESTRICTED.iter().find(|(name, _)| *name == edge.package);
        users.is_some_and(|(_, users)| !is_in(&edge.from, users))
    });
}
