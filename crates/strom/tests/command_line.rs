//! The command line as shells and people use it.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::node::{Node, strom};

/// The words that bash offers to complete the last word of a line, with the completion script in a file.
fn completed(script: &Path, words: &[&str]) -> Vec<String> {
    let last = words.len() - 1;
    let call = r#"source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        _strom strom "${@: -1}" "${@: -2:1}"; printf '%s\n' "${COMPREPLY[@]}""#;
    let folder = Path::new(env!("CARGO_BIN_EXE_strom")).parent().expect("a folder");
    let path = std::env::var("PATH").expect("a path");
    let output = Command::new("bash")
        .env("PATH", format!("{}:{path}", folder.display()))
        .args(["--norc", "-c", call, "bash"])
        .arg(script)
        .args(words)
        .output()
        .expect("bash runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && stderr.is_empty(),
        "{words:?}: {stderr}"
    );
    let offered = String::from_utf8(output.stdout).expect("text");
    let offered: Vec<String> = offered.lines().map(str::to_owned).collect();
    assert!(
        offered.iter().all(|word| word.starts_with(words[last])),
        "{offered:?}"
    );
    offered
}

#[test]
fn bash_completes_services_commands_flags_and_values() {
    let folder = tempfile::tempdir().expect("a directory");
    let script = folder.path().join("strom.bash");
    fs::write(&script, strom(&["completion", "bash"]).stdout).expect("written");
    for (words, expected) in [
        (&["strom", "sta"][..], &["standalone"][..]),
        (&["strom", "topic", "del"], &["delete", "delete-records"]),
        (&["strom", "consume", "--from-b"], &["--from-beginning"]),
        (&["strom", "topic", "list", "--output", "j"], &["json"]),
        (&["strom", "topic", "list", "--output", "=", "j"], &["json"]),
        (&["strom", "completion", "po"], &["powershell"]),
    ] {
        assert_eq!(completed(&script, words), expected, "{words:?}");
    }
}

#[test]
fn every_shell_has_a_completion_script() {
    for (shell, part) in [
        ("bash", "complete -- "),
        ("zsh", "complete -- "),
        ("fish", "complete -- "),
        ("powershell", "delete-records"),
        ("elvish", "delete-records"),
    ] {
        let output = strom(&["completion", shell]);
        let script = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && script.contains(part), "{shell}");
    }
}

#[test]
fn the_help_has_headings_and_its_short_form_fits_on_a_screen() {
    let help = |flag| String::from_utf8(strom(&[flag]).stdout).expect("text");
    let (short, long) = (help("-h"), help("--help"));
    let rows: usize = short.lines().map(|line| line.len().div_ceil(80).max(1)).sum();
    assert!(
        rows < 24 && short.contains("\nAccess:      user, acl, quota\nServices:    standalone, "),
        "{short}"
    );
    for part in [
        "Data:\n  topic  ",
        "Manage users and their passwords",
        "\nExamples:\n",
    ] {
        assert!(long.contains(part), "{part}: {long}");
    }
}

#[test]
fn an_unknown_command_gets_suggestions_from_all_levels() {
    for (line, expected) in [
        ("doctor", "'strom cluster doctor'"),
        ("docter", "'strom cluster doctor'"),
        ("health", "'strom cluster health'"),
        ("restore orders", "'strom topic restore'"),
        ("lag", "'strom group list'"),
        ("group -b kafka:9092 seek", "'strom group reset'"),
        ("topic consume orders", "'strom consume'"),
        ("cluster info", "'strom broker list'"),
        ("prodce", "'produce'"),
        ("topic creat", "'create'"),
    ] {
        let output = strom(&line.split(' ').collect::<Vec<_>>());
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && stderr.contains(expected),
            "{line}: {stderr}"
        );
    }
}

const RIGHTS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                      super.users=User:ANONYMOUS\n";

const DECLARED: &str = "\
kind: KafkaTopic
metadata: {name: orders}
spec:
  partitions: 2
  config: {retention.ms: 86400000, cleanup.policy: [delete, compact]}
---
kind: KafkaTopic
metadata: {name: passing}
---
kind: KafkaUser
metadata: {name: alice}
spec:
  authentication: {type: scram-sha-512, passwordFile: alice.secret}
  authorization:
    type: simple
    acls:
      - resource: {type: topic, name: ord, patternType: prefix}
        operations: [Read, DescribeConfigs]
      - {type: deny, resource: {type: cluster}, operations: [Alter], host: 192.0.2.7}
  quotas: {producerByteRate: 1048576, requestPercentage: 12.5}
---
kind: KafkaQuota
spec: {clientId: <default>, quotas: {consumerByteRate: 1e6}}
";

#[test]
fn apply_makes_the_cluster_match_the_files_and_then_changes_nothing() {
    let node = Node::start(
        &["standalone", "--kafka", "127.0.0.1:0", "--console", "none"],
        RIGHTS,
        &[],
    );
    let bootstrap = node.kafka.to_string();
    let folder = tempfile::tempdir().expect("a directory");
    let path = |name: &str| folder.path().join(name).to_str().expect("text").to_owned();
    let run = |arguments: &[&str]| {
        let output = strom(&[&["apply", "-b", &bootstrap][..], arguments].concat());
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    // A change takes a moment to be visible on all nodes.
    let assert_unchanged = |arguments: &[&str]| {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let (code, shown, stderr) = run(&[arguments, &["--dry-run", "--exit-code"]].concat());
            if code == Some(0) {
                break assert!(shown.starts_with("nothing to change"), "{shown}");
            }
            assert!(Instant::now() < deadline, "{arguments:?}: {shown}{stderr}");
        }
    };
    let (declared, exported) = (path("declared.yaml"), path("exported"));
    fs::write(&declared, DECLARED).expect("written");
    let (code, _, stderr) = run(&["-f", &declared, "--yes"]);
    let cause = "declared.yaml:13: cannot read the password";
    assert!(code == Some(2) && stderr.contains(cause), "{stderr}");

    fs::write(path("alice.secret"), "correct horse\n").expect("written");
    let (code, shown, stderr) = run(&["-f", &declared, "--yes"]);
    assert_eq!(code, Some(0), "{stderr}");
    assert!(
        shown.ends_with("8 to create\n") && !shown.contains("horse"),
        "{shown}"
    );
    assert_unchanged(&["-f", &declared]);

    // An export declares the same resources.
    for format in ["yaml", "json"] {
        let (_, text, stderr) = run(&["--export", "-o", format]);
        assert!(text.contains("12.5"), "{text}{stderr}");
        fs::write(&exported, text).expect("written");
        assert_unchanged(&["-f", &exported, "--prune", "topics,configs,users,acls,quotas"]);
    }

    let one = r#"{"kind": "KafkaTopic", "metadata": {"name": "orders"}}"#;
    fs::write(&declared, one).expect("written");
    let (code, shown, stderr) = run(&["-f", &declared, "--prune", "topics", "--yes"]);
    assert_eq!(code, Some(0), "{stderr}");
    assert_eq!(shown, "- topic passing\n1 to delete\n");
}
