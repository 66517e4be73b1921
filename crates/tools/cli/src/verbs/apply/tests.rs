//! Whatever a cluster can hold survives an export, and applying it again changes nothing.

use std::collections::BTreeMap;
use std::io::{Cursor, sink};

use strom_datadriven::Random;
use strom_declarations::TopicState;
use strom_security::Principal;
use strom_security::acl::{AclBinding, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use strom_security::scram::ScramMechanism;

use super::*;
use crate::kafka::admin::quotas::{CLIENT_ID, IP, USER};
use crate::kafka::admin::users::Credential;
use crate::tests::CapturedOutput;

/// Names that have a meaning in YAML, in JSON or in declarations.
const NAMES: [&str; 20] = [
    "alice",
    "*",
    "007",
    "1e3",
    "null",
    "~",
    "yes",
    "<default>",
    "\\<default>",
    "<<",
    "${HOME}",
    " a ",
    "a: b #c",
    "CN=a,O=B\\, Inc.",
    "'\"",
    "a\r\n\tb",
    "\0\u{7f}\u{85}",
    "\u{feff}\u{2028}\u{a0}",
    "ü😀",
    "---",
];
const TOPICS: [&str; 7] = [
    "orders",
    "Orders.v1",
    "1e3",
    "null",
    "-",
    "_schemas",
    "__debezium-heartbeat.shop",
];
const CONFIGS: [(&str, &str); 8] = [
    ("cleanup.policy", ""),
    ("cleanup.policy", "compact,delete"),
    ("retention.ms", "-1"),
    ("flush.ms", "9223372036854775806"),
    ("min.cleanable.dirty.ratio", "1.0E-4"),
    ("preallocate", "true"),
    ("leader.replication.throttled.replicas", "0:1,1:1"),
    ("strom.restore.topic", "orders@2026-01-01T00:00:00Z"),
];

fn pick<T: Copy>(random: &mut Random, values: &[T]) -> T {
    values[random.index(values.len())]
}

fn topic(random: &mut Random) -> TopicState {
    let configs = (0..random.below(4)).map(|_| pick(random, &CONFIGS));
    let configs = configs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    TopicState {
        partitions: 1 + random.index(100),
        replicas: 1 + random.index(3),
        configs,
        ..TopicState::default()
    }
}

fn acl(random: &mut Random) -> AclBinding {
    let resource_type = pick(random, ResourceType::VALUES);
    let resource_name = match resource_type {
        ResourceType::Cluster => CLUSTER_NAME,
        _ => pick(random, &NAMES),
    };
    let kind = pick(random, &["User", "User", "Group", "user", ""]);
    AclBinding {
        resource_type,
        resource_name: resource_name.to_owned(),
        pattern_type: pick(random, PatternType::VALUES),
        principal: Principal::new(kind, pick(random, &NAMES)).unwrap(),
        host: pick(random, &["*", "10.0.0.7", "::1", ""]).to_owned(),
        operation: pick(random, Operation::VALUES),
        permission: pick(random, Permission::VALUES),
    }
}

fn add_quota(random: &mut Random, cluster: &mut ClusterState) {
    let whole = pick(random, &[0.0, 1024.0, 2.0_f64.powi(63), 1e300]);
    let fraction = random.next_u64() as f64 / pick(random, &[1e17, 1e30]);
    let (kinds, names, limit): (&[&str], &[&str], _) = match random.below(4) {
        0 => (&[IP], &["10.0.0.7", "::1"], ("connection_creation_rate", whole)),
        1 => (&[USER], &NAMES, ("producer_byte_rate", whole)),
        2 => (&[CLIENT_ID], &NAMES, ("request_percentage", fraction)),
        _ => (&[CLIENT_ID, USER], &NAMES, ("controller_mutation_rate", fraction)),
    };
    let mut entity = Vec::new();
    for kind in kinds {
        let name = random.chance(80).then(|| pick(random, names).to_owned());
        entity.push(((*kind).to_owned(), name));
    }
    cluster
        .quotas
        .insert(entity, BTreeMap::from([(limit.0.to_owned(), limit.1)]));
}

fn cluster(random: &mut Random) -> ClusterState {
    let mut cluster = ClusterState::default();
    for _ in 0..random.below(8) {
        cluster
            .topics
            .insert(pick(random, &TOPICS).to_owned(), topic(random));
        cluster.acls.extend([acl(random), acl(random)]);
        add_quota(random, &mut cluster);
        cluster.credentials.insert(Credential {
            user: pick(random, &NAMES).to_owned(),
            mechanism: pick(random, &[ScramMechanism::Sha256, ScramMechanism::Sha512]).code(),
            iterations: 4096,
        });
    }
    cluster
}

#[test]
fn an_export_declares_exactly_what_the_cluster_has() {
    for seed in 0..200 {
        let current = cluster(&mut Random(seed));
        let file = CapturedOutput::default();
        let mut output = Output::to_writers(file.clone(), sink());
        output.format = if seed % 2 == 0 { Format::Yaml } else { Format::Json };
        print_export(&current, &mut output).unwrap();
        let text = file.text();

        let mut output = Output::to_writers(sink(), sink()).with_input(Cursor::new(text.clone()));
        let declared = files::read(&[PathBuf::from("-")], &mut output)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}\n{text}"));
        // Pruning reveals everything that the export lacks.
        let prune: Vec<PruneKind> = PruneChoice::value_variants()
            .iter()
            .map(|choice| choice.kind())
            .collect();
        let comparison = Comparison {
            declared: &declared,
            current: &current,
            prune: &prune,
            set_passwords: false,
        };
        let plan = comparison.plan();
        assert!(
            plan.changes.is_empty() && plan.refusals.is_empty(),
            "seed {seed}: {plan:?}\n{text}"
        );
        // An empty cluster needs every password of the original.
        let on_empty = Comparison {
            current: &ClusterState::default(),
            ..comparison
        };
        let missing_passwords = on_empty.plan().refusals.len();
        assert_eq!(
            missing_passwords,
            current.credentials.len(),
            "seed {seed}\n{text}"
        );
        assert!(
            current.topics.keys().all(|name| declared.has_topic(name)),
            "seed {seed}\n{text}"
        );
    }
}

#[test]
fn extensions_can_be_in_capitals() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(
        folder.path().join("A.YAML"),
        "kind: KafkaTopic\nmetadata: {name: a}",
    )
    .unwrap();
    let declared = files::read(
        &[folder.path().to_owned()],
        &mut Output::to_writers(sink(), sink()),
    );
    assert!(declared.unwrap().has_topic("a"));
}
