//! Loads configuration files as `strom server` does, for commands that check them or look at the node of this machine.

use std::path::{Path, PathBuf};

use strom_cli::{
    CheckedKey, ConfigReport, ControllerConnection, ControllerLocationArgs, KeyVerdict, LocalNode,
    LocalNodeExaminer, NamedFile, Secrets,
};
use strom_config::{KeyPlacement, placement};
use strom_node::NodeConfig;
use strom_settings::{Assignment, DIRECT_LISTENERS, Settings, Sources, Verdict, examine, is_secret};
use strom_types::Role;

use crate::{controller_connection, sandbox, settings};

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
            local.is_cluster_broker = node.broker.is_some() && !node.alone;
            local.named_files = named_files(&node.settings);
        }
        local
    }

    fn controller(&self, location: &ControllerLocationArgs) -> Result<ControllerConnection, String> {
        let sources = Sources {
            flags: location.settings(),
            ..sources(&location.files())
        };
        controller_connection::open(location, settings::with_environment(sources))
    }
}

/// The verdict on each key, and the node's configuration if the files make a valid one.
fn load(files: &[PathBuf]) -> (ConfigReport, Option<NodeConfig>) {
    let sources = sources(files);
    let mut keys: Vec<CheckedKey> = match examine(&sources) {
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
        Some(Ok(node)) => (check_listeners(&mut keys, &node).err(), Some(node)),
        Some(Err(error)) => (Some(error.to_string()), None),
    };
    if let Some(node) = &node {
        let roles = node.running_roles();
        let is_service = files.iter().any(|file| file.starts_with("/etc/strom"))
            && Path::new("/run/systemd/system").is_dir();
        for key in keys.iter_mut().filter(|key| key.verdict == KeyVerdict::Honoured) {
            check_roles(key, &roles);
            check_folders(key, node, is_service);
        }
    }
    (ConfigReport { keys, problem }, node)
}

/// Points out unsafe settings of the listeners. The error is the reason why the node would not start.
fn check_listeners(keys: &mut [CheckedKey], node: &NodeConfig) -> Result<(), String> {
    let unsafe_settings = node.check_security().map_err(|error| error.to_string())?;
    for key in keys {
        for setting in &unsafe_settings {
            if setting.key == key.key {
                add_remark(key, setting.to_string());
            }
        }
        if key.key == DIRECT_LISTENERS {
            node.direct_address_warnings()
                .for_each(|warning| add_remark(key, warning));
        }
    }
    Ok(())
}

/// Points out if other roles than those of the node read the key.
fn check_roles(key: &mut CheckedKey, roles: &[Role]) {
    let plural =
        |roles: Vec<Role>| Vec::from_iter(roles.iter().map(|role| format!("{}s", role.name()))).join(" and ");
    let remark = match placement(&key.key, roles) {
        KeyPlacement::Complete => return,
        KeyPlacement::AlsoNeededBy(others) => format!("set it on the {} too", plural(others)),
        KeyPlacement::Vote(others) => format!("below feature level 10, set it on the {} too", plural(others)),
        KeyPlacement::OnlyReadBy(others) => {
            key.verdict = KeyVerdict::Ignored;
            format!("it takes effect only on {}", plural(others))
        }
    };
    add_remark(key, remark);
}

/// Points out data folders that are unused or temporary. `is_service` = the files are those of the systemd unit.
fn check_folders(key: &mut CheckedKey, node: &NodeConfig, is_service: bool) {
    if sandbox::is_shadowed(&key.key, &node.settings) {
        key.verdict = KeyVerdict::Ignored;
        return add_remark(key, "log.dirs takes precedence".to_owned());
    }
    let paths = sandbox::used_paths(node, &[]);
    match sandbox::check_temporary(paths.iter().filter(|path| path.key == key.key), true) {
        Ok(warnings) => warnings.into_iter().for_each(|warning| add_remark(key, warning)),
        Err(refusal) => {
            if is_service {
                key.verdict = KeyVerdict::Wrong;
            }
            add_remark(key, refusal.to_string());
        }
    }
}

fn add_remark(key: &mut CheckedKey, remark: String) {
    key.reason = Some(Vec::from_iter(key.reason.take().into_iter().chain([remark])).join("; "));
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
    fn a_key_that_only_another_role_reads_is_ignored() {
        let on_broker = |name: &str| {
            let mut key = checked(Assignment {
                key: name.to_owned(),
                value: "2".to_owned(),
                place: String::new(),
                verdict: Verdict::Honoured,
            });
            check_roles(&mut key, &[Role::Broker, Role::Gateway]);
            (key.verdict, key.reason.unwrap_or_default())
        };
        for (name, verdict, reason) in [
            (
                "default.replication.factor",
                KeyVerdict::Ignored,
                "it takes effect only on controllers",
            ),
            (
                "min.insync.replicas",
                KeyVerdict::Honoured,
                "below feature level 10, set it on the controllers too",
            ),
            ("log.retention.hours", KeyVerdict::Honoured, ""),
        ] {
            assert_eq!(on_broker(name), (verdict, reason.to_owned()));
        }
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

    #[test]
    fn an_unverified_issuer_is_pointed_out() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.properties");
        let url = "listener.name.sasl_plaintext.sasl.oauthbearer.jwks.endpoint.url";
        let text = format!(
            "listeners=SASL_PLAINTEXT://127.0.0.1:9092\nsasl.enabled.mechanisms=OAUTHBEARER\n\
             sasl.oauthbearer.expected.audience=kafka\n{url}=https://127.0.0.1/keys\n"
        );
        std::fs::write(&file, text).unwrap();
        let (report, _) = load(&[file]);
        assert_eq!(report.problem, None);
        let key = report.keys.iter().find(|key| key.key == url).unwrap();
        assert!(key.reason.as_ref().unwrap().contains("tokens of any issuer"));
    }

    #[test]
    fn a_java_class_for_principals_is_pointed_out() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.properties");
        std::fs::write(&file, "principal.builder.class=com.example.Builder\n").unwrap();
        let (report, _) = load(&[file]);
        assert_eq!(report.problem, None);
        assert!(report.keys[0].reason.as_ref().unwrap().contains("deny with ACLs"));
    }

    #[test]
    fn shadowed_and_temporary_folders_are_pointed_out() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.properties");
        std::fs::write(&file, "log.dirs=/tmp/no-such-strom\nlog.dir=/srv/no-such-strom\n").unwrap();
        let (report, node) = load(&[file]);
        let key = |name: &str| report.keys.iter().find(|key| key.key == name).unwrap().clone();
        assert_eq!(key("log.dir").verdict, KeyVerdict::Ignored);
        let mut temporary = key("log.dirs");
        assert!(temporary.reason.take().unwrap().contains("/tmp is temporary"));
        check_folders(&mut temporary, &node.unwrap(), true);
        assert_eq!(temporary.verdict, KeyVerdict::Wrong);
    }
}
