//! The layer rule: a crate depends on the crates this table names, and pure crates on nothing that acts.

use std::collections::{BTreeMap, BTreeSet};

use cargo_metadata::{CargoOpt, DependencyKind, MetadataCommand};

/// Who depends on whom, lowest layer first. Every edge points to an earlier row.
const EDGES: &[(&str, &[&str])] = &[
    ("locks", &[]),
    ("scheduling", &[]),
    ("security", &[]),
    ("types", &[]),
    ("config", &[]),
    ("certificates", &["config"]),
    ("records", &["types"]),
    ("kafka-codec", &[]),
    ("proto", &["types"]),
    ("runtime", &["locks", "types", "config"]),
    ("metadata", &["types", "config", "proto", "security"]),
    ("replication", &["types"]),
    ("groups", &["types", "security"]),
    ("transactions", &["types"]),
    ("share-partitions", &["types"]),
    ("remote-log", &["types", "records", "proto"]),
    ("raft-node", &["locks", "types", "proto", "runtime"]),
    ("log", &["locks", "types", "records"]),
    ("object-store", &["locks", "types", "config"]),
    (
        "backup-reader",
        &[
            "types",
            "records",
            "proto",
            "metadata",
            "remote-log",
            "object-store",
        ],
    ),
    ("grpc-client", &["locks", "types", "proto", "runtime", "metadata"]),
    (
        "controller",
        &["locks", "types", "proto", "runtime", "metadata", "raft-node"],
    ),
    (
        "kafka-client",
        &[
            "types",
            "config",
            "records",
            "kafka-codec",
            "security",
            "certificates",
        ],
    ),
    // kafka-codec: only for the record schemas of __consumer_offsets, and to copy topics of other clusters with
    // kafka-client.
    (
        "broker",
        &[
            "locks",
            "types",
            "config",
            "records",
            "kafka-codec",
            "proto",
            "runtime",
            "metadata",
            "replication",
            "groups",
            "transactions",
            "share-partitions",
            "remote-log",
            "log",
            "object-store",
            "backup-reader",
            "grpc-client",
            "kafka-client",
        ],
    ),
    (
        "gateway",
        &[
            "locks",
            "types",
            "config",
            "records",
            "kafka-codec",
            "proto",
            "runtime",
            "metadata",
            "grpc-client",
            "security",
            "certificates",
        ],
    ),
    ("http-clients", &["locks", "kafka-client"]),
    ("kubernetes-client", &["certificates"]),
    // log, backup: only to read stored files and objects.
    (
        "cli",
        &[
            "types",
            "config",
            "records",
            "kafka-codec",
            "log",
            "backup-reader",
            "security",
            "kafka-client",
            "http-clients",
            "kubernetes-client",
        ],
    ),
    (
        "console",
        &[
            "locks",
            "security",
            "types",
            "records",
            "kafka-codec",
            "runtime",
            "kafka-client",
            "http-clients",
        ],
    ),
    (
        "node",
        &[
            "types",
            "controller",
            "broker",
            "gateway",
            "grpc-client",
            "proto",
            "runtime",
        ],
    ),
    ("strom", &["node", "cli", "console", "runtime", "scheduling"]),
    (
        "sim",
        &[
            "types",
            "proto",
            "records",
            "metadata",
            "replication",
            "groups",
            "transactions",
            "share-partitions",
            "remote-log",
            "raft-node",
            "grpc-client",
            "controller",
            "broker",
        ],
    ),
    ("datadriven", &["types"]),
    ("testkit", &["locks", "types", "gateway", "node", "runtime"]),
];

/// Pure crates compute; whatever acts on the world is out of their reach.
const PURE: &[&str] = &[
    "security",
    "types",
    "config",
    "records",
    "kafka-codec",
    "metadata",
    "replication",
    "groups",
    "transactions",
    "share-partitions",
    "remote-log",
];
const ACTORS: &[&str] = &[
    "tokio", "rocksdb", "raft", "rand", "rustix", "tracing", "axum", "hyper",
];

/// Dependencies that stay behind the one crate that owns them.
const OWNED: &[(&str, &str)] = &[
    ("raft", "raft-node"),
    ("libc", "scheduling"),
    ("rocksdb", "raft-node"),
    ("crc32c", "records raft-node log remote-log"),
    ("object_store", "object-store"),
    ("kube", "kubernetes-client"),
    ("k8s-openapi", "kubernetes-client"),
    ("axum", "runtime console"),
];

fn normal_dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml");
    let metadata = MetadataCommand::new()
        .manifest_path(manifest)
        .features(CargoOpt::AllFeatures)
        .no_deps()
        .exec();
    let metadata = metadata.expect("cargo metadata");
    let crates = metadata
        .packages
        .iter()
        .filter(|p| p.manifest_path.as_str().contains("/crates/"));
    crates
        .map(|package| {
            let dependencies = package
                .dependencies
                .iter()
                .filter(|d| d.kind == DependencyKind::Normal);
            (
                folder(&package.name),
                dependencies.map(|d| d.name.clone()).collect(),
            )
        })
        .collect()
}

fn folder(package: &str) -> String {
    package.strip_prefix("strom-").unwrap_or(package).to_owned()
}

#[test]
fn edges_only_point_downward() {
    let allowed: BTreeMap<&str, &[&str]> = EDGES.iter().copied().collect();
    let order: Vec<&str> = EDGES.iter().map(|(name, _)| *name).collect();
    for (name, edges) in EDGES {
        let own = order.iter().position(|o| o == name);
        for edge in *edges {
            assert!(
                order.iter().position(|o| o == edge) < own,
                "the table lets {name} depend upward on {edge}"
            );
        }
    }
    for (name, dependencies) in normal_dependencies() {
        let edges = allowed
            .get(name.as_str())
            .unwrap_or_else(|| panic!("crate {name} is not in the table"));
        let ours = dependencies.iter().filter(|d| d.starts_with("strom-"));
        let actual: BTreeSet<String> = ours.map(|d| folder(d)).collect();
        let named: BTreeSet<String> = edges.iter().map(|edge| (*edge).to_owned()).collect();
        assert_eq!(actual, named, "what {name} depends on, and what the table says");
    }
}

#[test]
fn pure_crates_do_not_act() {
    let all = normal_dependencies();
    for name in PURE {
        for dependency in all.get(*name).into_iter().flatten() {
            assert!(
                !ACTORS.contains(&dependency.as_str()),
                "{name} is pure and must not depend on {dependency}"
            );
        }
    }
}

#[test]
fn owned_dependencies_stay_with_their_owner() {
    for (name, dependencies) in normal_dependencies() {
        for (dependency, owners) in OWNED {
            if dependencies.contains(*dependency) {
                assert!(
                    owners.split(' ').any(|o| o == name),
                    "{dependency} is reached only through {owners}"
                );
            }
        }
    }
}
