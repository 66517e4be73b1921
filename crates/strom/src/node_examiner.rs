//! Loads configuration files as `strom server` does, for commands that check them or look at the node of this machine.

use std::path::PathBuf;

use strom_cli::{CheckedKey, ConfigReport, KeyVerdict, LocalNode, LocalNodeExaminer, NamedFile, Secrets};
use strom_node::NodeConfig;
use strom_settings::{Assignment, Settings, Sources, Verdict, examine, is_secret};

use crate::settings;

/// Suffixes of the keys that name a file, and whether only the node may be able to read that file.
const FILES: &[(&str, bool)] = &[
    ("ssl.keystore.location", true),
    ("ssl.truststore.location", false),
    ("strom.jaas.file", true),
    ("strom.grpc.tls.key.file", true),
    ("strom.grpc.tls.certificate.file", false),
    ("strom.grpc.tls.ca.file", false),
];

pub(crate) struct NodeExaminer;

impl LocalNodeExaminer for NodeExaminer {
    fn examine(&self, files: &[PathBuf]) -> LocalNode {
        let (config, node) = load(files);
        let mut local = LocalNode {
            files: files.to_vec(),
            config,
            secrets: secrets(files),
            ..LocalNode::default()
        };
        if let Some(node) = node {
            local.data_dirs = data_dirs(&node);
            local.disk_reserve_bytes = node.broker.as_ref().map_or(0, |broker| broker.disk_reserve_bytes);
            local.named_files = named_files(&node.settings);
        }
        local
    }
}

/// The verdict on each key, and the node's configuration if the files make a valid one.
fn load(files: &[PathBuf]) -> (ConfigReport, Option<NodeConfig>) {
    let sources = sources(files);
    let keys: Vec<CheckedKey> = match examine(&sources) {
        Ok(assignments) => assignments.into_iter().map(checked).collect(),
        Err(error) => {
            let report = ConfigReport {
                problem: Some(error.to_string()),
                ..ConfigReport::default()
            };
            return (report, None);
        }
    };
    let is_wrong = keys.iter().any(|key| key.verdict == KeyVerdict::Wrong);
    let (problem, node) = match (!is_wrong).then(|| settings::server_config(sources)) {
        None => (None, None),
        Some(Ok(node)) => (
            node.check_listeners().err().map(|error| error.to_string()),
            Some(node),
        ),
        Some(Err(error)) => (Some(error.to_string()), None),
    };
    (ConfigReport { keys, problem }, node)
}

fn sources(files: &[PathBuf]) -> Sources {
    let is_toml = |file: &&PathBuf| {
        file.extension()
            .is_some_and(|ending| ending.eq_ignore_ascii_case("toml"))
    };
    Sources {
        toml: files.iter().filter(is_toml).cloned().collect(),
        properties: files.iter().filter(|file| !is_toml(file)).cloned().collect(),
        ..Sources::default()
    }
}

fn data_dirs(node: &NodeConfig) -> Vec<PathBuf> {
    let mut dirs = vec![node.data_dir.clone()];
    if ["log.dirs", "log.dir"]
        .iter()
        .any(|key| node.settings.setting(key).is_some())
    {
        dirs.extend(node.settings.log_dirs());
    }
    dirs.sort();
    dirs.dedup();
    dirs
}

fn named_files(settings: &Settings) -> Vec<NamedFile> {
    let named = settings.static_layer().iter().filter_map(|(key, path)| {
        let (_, is_secret) = FILES.iter().find(|(end, _)| key.ends_with(end))?;
        Some(NamedFile {
            key: key.clone(),
            path: PathBuf::from(path),
            is_secret: *is_secret,
        })
    });
    named.collect()
}

fn secrets(files: &[PathBuf]) -> Secrets {
    let assignments = examine(&sources(files)).unwrap_or_default();
    let secret = assignments.into_iter().filter(|set| is_secret(&set.key));
    Secrets(secret.map(|set| (set.key, set.value)).collect())
}

fn checked(assignment: Assignment) -> CheckedKey {
    let (verdict, reason) = match assignment.verdict {
        Verdict::Honoured if assignment.value.starts_with(['"', '\'']) && !is_secret(&assignment.key) => (
            KeyVerdict::Honoured,
            Some("the quotes are part of the value".to_owned()),
        ),
        Verdict::Honoured => (KeyVerdict::Honoured, None),
        Verdict::WithoutEffect(why) => (KeyVerdict::Ignored, Some(why.to_owned())),
        Verdict::Unknown(problem) => (KeyVerdict::Unknown, Some(problem)),
        Verdict::Wrong(problem) => (KeyVerdict::Wrong, Some(problem)),
    };
    CheckedKey {
        value: (!is_secret(&assignment.key)).then_some(assignment.value),
        key: assignment.key,
        verdict,
        reason,
        file: assignment.place,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extension_can_be_in_capitals() {
        assert_eq!(sources(&[PathBuf::from("STROM.TOML")]).toml.len(), 1);
    }

    #[test]
    fn quotes_in_a_value_are_pointed_out() {
        let key = checked(Assignment {
            key: "log.dirs".to_owned(),
            value: "\"/data\"".to_owned(),
            place: String::new(),
            verdict: Verdict::Honoured,
        });
        assert!(key.reason.unwrap().contains("quotes"));
    }
}
