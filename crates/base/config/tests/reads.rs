//! Checks that the code reads every key that the table marks as honoured, and that the table has the roles that read it.

use std::fs;
use std::path::{Path, PathBuf};

use strom_config::{Scope, registry};
use strom_types::Role;

/// Prefixes of keys whose names are put together at runtime.
const COMPOSED: [&str; 8] = [
    "quota.window.",
    "controller.quota.window.",
    "group.consumer.min.",
    "group.consumer.max.",
    "group.share.min.",
    "group.share.max.",
    "group.streams.min.",
    "group.streams.max.",
];

/// Files that name keys without using their values.
const CHECKS: [&str; 7] = [
    "contradictions.rs",
    "group_bounds.rs",
    "key.rs",
    "mirrored.rs",
    "nearest.rs",
    "validate.rs",
    "tests.rs",
];

/// The crates that only one role runs.
const CRATES: [(Role, &[&str]); 3] = [
    (Role::Controller, &["services/controller", "cores/metadata"]),
    (
        Role::Broker,
        &[
            "services/broker",
            "services/broker-core",
            "services/broker-backups",
            "services/broker-mirrors",
        ],
    ),
    (Role::Gateway, &["services/gateway"]),
];

/// The controller checks dynamic values of these keys, but does not read them from its file.
const CHECKED_BY_CONTROLLERS: [&str; 2] = ["cordoned.log.dirs", "log.cleanup.policy"];

/// The production code in these folders of `crates`.
fn sources(folders: &[&str]) -> String {
    let mut text = String::new();
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut folders: Vec<PathBuf> = folders.iter().map(|folder| crates.join(folder)).collect();
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(folder).expect("a folder").flatten();
        for path in entries.map(|entry| entry.path()) {
            let is_left_out = |name: &str| path.file_name().is_some_and(|own| own == name);
            if path.is_dir() && !["target", "tests", "web", "keys"].into_iter().any(is_left_out) {
                folders.push(path);
            } else if path.extension().is_some_and(|kind| kind == "rs")
                && !CHECKS.into_iter().any(is_left_out)
            {
                text += production(&path).as_str();
            }
        }
    }
    text
}

/// The file up to its inline tests.
fn production(path: &PathBuf) -> String {
    let text = fs::read_to_string(path).expect("a source file");
    text.split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn every_honoured_key_is_read() {
    let sources = sources(&["."]);
    let is_composed = |name: &str| COMPOSED.iter().any(|begin| name.starts_with(begin));
    let is_read = |name: &str| is_composed(name) || sources.contains(&format!("\"{name}\""));
    let topics_and_groups = || registry().topic_keys().chain(registry().group_keys());
    // Reading a topic or group key also reads the broker keys that it falls back to.
    let is_behind = |name: &str| {
        let mut keys = topics_and_groups().filter(|key| key.is_honoured());
        keys.any(|key| key.synonyms.iter().any(|synonym| synonym.name == name))
    };
    let honoured = registry().all().iter().filter(|key| key.is_honoured());
    let unread: Vec<&str> = honoured
        .filter(|key| [Scope::Broker, Scope::Topic, Scope::Group].contains(&key.scope))
        .map(|key| key.name)
        .filter(|name| !is_read(name) && !is_behind(name))
        .collect();
    assert!(
        unread.is_empty(),
        "marked as honoured, but never read: {unread:?}"
    );
}

/// The search cannot attribute keys that shared code reads, or that have the name of a topic config.
#[test]
fn the_roles_of_a_key_are_those_whose_code_names_it() {
    let code = CRATES.map(|(role, folders)| (role, sources(folders)));
    let keys = registry()
        .broker_keys()
        .filter(|key| !key.roles.is_empty() && registry().get(Scope::Topic, key.name).is_none());
    let shared = sources(&["base/config", "services/node"]);
    let mut wrong = Vec::new();
    for key in keys {
        let quoted = format!("\"{}\"", key.name);
        let named = code.iter().filter(|(_, text)| text.contains(&quoted));
        let mut named: Vec<Role> = named.map(|(role, _)| *role).collect();
        named.retain(|role| *role != Role::Controller || !CHECKED_BY_CONTROLLERS.contains(&key.name));
        let is_default = |other: &strom_config::Key| other.synonyms.iter().any(|of| of.name == key.name);
        let has_other_readers = named.is_empty()
            || shared.contains(&quoted)
            || registry().all().iter().any(is_default)
            || COMPOSED.iter().any(|prefix| key.name.starts_with(prefix));
        if named != key.roles && !(has_other_readers && named.iter().all(|role| key.roles.contains(role))) {
            wrong.push((key.name, named));
        }
    }
    assert!(
        wrong.is_empty(),
        "keys/roles.tsv differs from the code: {wrong:?}"
    );
}
