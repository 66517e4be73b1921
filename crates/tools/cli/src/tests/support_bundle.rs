//! `strom support-bundle`: the archive has all files and no secrets.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use strom_kafka_codec::messages::*;
use tempfile::TempDir;

use super::fake_broker::FakeBroker;
use super::scripted_cluster::{ScriptedCluster, nowhere};
use super::{CommandResult, strom_with_node};
use crate::{CheckedKey, ConfigReport, ExitCode, KeyVerdict, LocalNode, Secrets};

const SECRET: &str = "hunter-2-hunter";

/// A cluster that does not mark secret settings as sensitive.
async fn careless_cluster() -> FakeBroker {
    let shown = ScriptedCluster::healthy();
    FakeBroker::start(move |call| match call.key {
        ApiKey::DescribeConfigs => {
            let request: DescribeConfigsRequest = call.read();
            let configs = [
                ("min.insync.replicas", "1".to_owned()),
                ("plugin.password", SECRET.to_owned()),
                ("plugin.url", format!("https://admin:{SECRET}@example.com/x")),
                ("plugin.options", format!("mode=fast,api_key={SECRET}")),
            ];
            let configs = configs.map(|(name, value)| DescribeConfigsResourceResult {
                name: name.into(),
                value: Some(value.into()),
                ..Default::default()
            });
            let result =
                |resource: &describe_configs_request::DescribeConfigsResource| DescribeConfigsResult {
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone(),
                    configs: configs.to_vec(),
                    ..Default::default()
                };
            call.reply(&DescribeConfigsResponse {
                results: request.resources.iter().map(result).collect(),
                ..Default::default()
            })
        }
        _ => shown.answer(call),
    })
    .await
}

/// A node with secrets in all places where users put them.
fn careless_node(data: &Path) -> LocalNode {
    let key = |key: &str, value: Option<&str>, reason: Option<&str>| CheckedKey {
        key: key.to_owned(),
        value: value.map(str::to_owned),
        verdict: KeyVerdict::Honoured,
        reason: reason.map(str::to_owned),
        file: "/home/alice/server.properties".to_owned(),
    };
    let collector = format!("http://tracer:{SECRET}@collector.example:4317");
    LocalNode {
        files: vec![PathBuf::from("/home/alice/server.properties")],
        config: ConfigReport {
            keys: vec![
                key(
                    "ssl.keystore.password",
                    None,
                    Some("its value hide-and-seek is too short"),
                ),
                key("strom.otlp.endpoint", Some(&collector), None),
                key("listeners", Some("PLAINTEXT://kafka-1.example:9092"), None),
                key("my.client.secret", Some(SECRET), None),
            ],
            problem: Some(format!("strom.admin.token={SECRET} {SECRET}")),
        },
        data_dirs: vec![data.to_owned()],
        secrets: Secrets(vec![(
            "ssl.keystore.password".to_owned(),
            "hide-and-seek".to_owned(),
        )]),
        ..LocalNode::default()
    }
}

struct UnpackedBundle {
    ran: CommandResult,
    folder: TempDir,
}

impl UnpackedBundle {
    fn files(&self) -> Vec<(String, String)> {
        let root = self.folder.path().join("strom-support");
        let mut folders = vec![root.clone()];
        let mut files = Vec::new();
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                let name = path.strip_prefix(&root).unwrap().display().to_string();
                files.push((name, fs::read_to_string(&path).unwrap()));
            }
        }
        files.sort();
        files
    }

    fn file(&self, name: &str) -> String {
        let files = self.files();
        let found = files.iter().find(|(other, _)| other == name);
        found.unwrap_or_else(|| panic!("{name} in {files:#?}")).1.clone()
    }
}

async fn bundle(flags: &str) -> UnpackedBundle {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("bundle.tar.gz");
    let login = folder.path().join("client.properties");
    fs::write(&login, "security.protocol=PLAINTEXT\n").unwrap();
    let broker = careless_cluster().await;
    let line = format!(
        "support-bundle -O {} --config x --admin 127.0.0.1:{} --command-config {}{flags}",
        path.display(),
        nowhere(),
        login.display()
    );
    let ran = strom_with_node(&broker.address, &line, careless_node(folder.path())).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(&path)
        .arg("-C")
        .arg(folder.path())
        .status();
    assert!(unpacked.unwrap().success());
    let again = strom_with_node(&broker.address, &line, LocalNode::default()).await;
    assert!(
        again.code == ExitCode::Failed && again.err.contains("exists"),
        "{}",
        again.err
    );
    UnpackedBundle { ran, folder }
}

#[tokio::test]
async fn a_bundle_has_all_files_and_no_secrets() {
    let bundle = bundle("").await;
    for (name, text) in bundle.files() {
        for secret in [SECRET, "hide-and-seek"] {
            assert!(!text.contains(secret), "{name}: {text}");
        }
    }
    assert!(!bundle.ran.out.contains(SECRET) && !bundle.ran.err.contains(SECRET));
    let topics = bundle.file("topics.jsonl");
    for expected in [
        "\"topic\":\"orders\"",
        "\"min.insync.replicas\":\"1\"",
        "[0,1,",
        "(hidden)@example.com/x",
    ] {
        assert!(topics.contains(expected), "{expected}: {topics}");
    }
    assert!(
        bundle
            .file("configuration.jsonl")
            .contains("PLAINTEXT://kafka-1.example:9092")
    );
    assert!(bundle.file("machine.txt").contains("Max open files"));
    assert!(bundle.file("doctor.jsonl").contains("\"check\":\"bootstrap\""));
    assert!(bundle.file("nodes/1/metrics.txt.missing.txt").contains("refused"));
    let readme = bundle.file("README.txt");
    for (name, _) in bundle.files() {
        assert!(name == "README.txt" || readme.contains(&name), "{name}: {readme}");
    }
}

#[tokio::test]
async fn redact_names_removes_all_names() {
    let bundle = bundle(" --redact-names").await;
    for (name, text) in bundle.files() {
        for expected in ["orders", "alice", "kafka-1", "collector", SECRET] {
            assert!(!text.contains(expected), "{expected} in {name}: {text}");
        }
    }
    assert!(bundle.file("topics.jsonl").contains("\"topic\":\"topic-1\""));
    assert!(bundle.file("doctor.jsonl").contains("\"check\":\"replication\""));
}
