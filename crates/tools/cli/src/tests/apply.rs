//! `strom apply` with a scripted broker.

use std::fs;
use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use strom_kafka_codec::messages::*;
use tempfile::TempDir;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::{CommandResult, golden, parse, run_with, strom};
use crate::ExitCode;

type ReceivedChanges = Arc<Mutex<Vec<(ApiKey, bool)>>>;

/// The cluster of the golden files, which records changes and whether they were only validated.
async fn broker() -> (FakeBroker, ReceivedChanges) {
    let seen = ReceivedChanges::default();
    let log = Arc::clone(&seen);
    let broker = FakeBroker::start(move |call| {
        let (checked, answer) = change(call);
        if let Some(checked) = checked {
            log.lock().unwrap().push((call.key, checked));
        }
        answer
    })
    .await;
    (broker, seen)
}

fn change(call: &Call) -> (Option<bool>, Answer) {
    match call.key {
        ApiKey::CreateTopics => {
            let request: CreateTopicsRequest = call.read();
            let results = request.topics.iter().map(|topic| {
                let is_wrong = topic.configs.iter().any(|config| config.name == "retension.ms");
                CreatableTopicResult {
                    name: topic.name.clone(),
                    error_code: if is_wrong { 40 } else { 0 },
                    error_message: is_wrong.then(|| "Unknown topic config name: retension.ms".into()),
                    ..Default::default()
                }
            });
            let response = CreateTopicsResponse {
                topics: results.collect(),
                ..Default::default()
            };
            (Some(request.validate_only), call.reply(&response))
        }
        ApiKey::IncrementalAlterConfigs => {
            let request: IncrementalAlterConfigsRequest = call.read();
            (
                Some(request.validate_only),
                call.reply(&IncrementalAlterConfigsResponse::default()),
            )
        }
        ApiKey::DescribeConfigs => (None, call.reply(&retention_of_orders())),
        _ => (None, golden::answer(call)),
    }
}

fn retention_of_orders() -> DescribeConfigsResponse {
    let own = DescribeConfigsResourceResult {
        name: "retention.ms".into(),
        value: Some("86400000".into()),
        config_source: 1,
        ..Default::default()
    };
    DescribeConfigsResponse {
        results: vec![DescribeConfigsResult {
            resource_name: "orders".into(),
            configs: vec![own],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn file(text: &str) -> (TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("topics.yaml");
    fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap().to_owned();
    (folder, path)
}

const TOPICS: &str = "\
kind: KafkaTopic
metadata: {name: orders}
spec: {config: {retention.ms: 5}}
---
kind: KafkaTopic
metadata: {name: new}
";

async fn apply(broker: &FakeBroker, rest: &str) -> CommandResult {
    strom(&broker.address, &format!("apply {rest}"), "").await
}

#[tokio::test]
async fn changes_are_shown_and_validated_before_they_are_made() {
    let (broker, seen) = broker().await;
    let (_folder, path) = file(TOPICS);
    let dry = apply(&broker, &format!("-f {path} --dry-run")).await;
    assert_eq!(dry.code, ExitCode::Ok, "{}", dry.err);
    assert!(dry.out.contains("retention.ms: 86400000 → 5"), "{}", dry.out);
    assert!(dry.out.ends_with("1 to create, 1 to change\n"), "{}", dry.out);
    let differs = apply(&broker, &format!("-f {path} --dry-run --exit-code")).await;
    assert_eq!((differs.code, differs.err.as_str()), (ExitCode::Failed, ""));
    let unasked = apply(&broker, &format!("-f {path}")).await;
    assert!(
        unasked.code == ExitCode::Usage && unasked.err.contains("--yes"),
        "{}",
        unasked.err
    );
    assert!(seen.lock().unwrap().drain(..).all(|(_, checked)| checked));

    let done = apply(&broker, &format!("-f {path} --yes -o json")).await;
    assert_eq!(done.code, ExitCode::Ok, "{}", done.err);
    assert_eq!(
        done.out.matches("\"result\": \"done\"").count(),
        2,
        "{}",
        done.out
    );
    let changed = seen
        .lock()
        .unwrap()
        .iter()
        .filter(|(_, checked)| !checked)
        .count();
    assert_eq!(changed, 2);
}

#[tokio::test]
async fn a_rejected_change_prevents_all_changes() {
    let (broker, seen) = broker().await;
    let text = format!(
        "{TOPICS}spec:\n  partitions: 1\n  config:\n    cleanup.policy: delete\n    retension.ms: 1\n"
    );
    let (_folder, path) = file(&text);
    let refused = apply(&broker, &format!("-f {path} --yes")).await;
    assert_eq!(refused.code, ExitCode::Usage);
    assert!(
        refused.err.contains("topics.yaml:11: topic new: INVALID_CONFIG"),
        "{}",
        refused.err
    );
    assert!(refused.err.contains("nothing was changed"), "{}", refused.err);
    assert!(seen.lock().unwrap().iter().all(|(_, checked)| *checked));
}

#[tokio::test]
async fn a_config_that_the_cluster_does_not_report_is_no_difference() {
    let (broker, _) = broker().await;
    let (_folder, path) = file(
        "kind: KafkaTopic\nmetadata: {name: orders}\nspec: {config: {message.format.version: 2.8-IV1}}\n",
    );
    let ran = apply(&broker, &format!("-f {path} --dry-run --exit-code")).await;
    assert_eq!(ran.code, ExitCode::Ok, "{}{}", ran.out, ran.err);
}

#[tokio::test]
async fn files_without_declarations_are_rejected() {
    let (broker, _) = broker().await;
    let (folder, _path) = file("# nothing\n");
    let folder = folder.path().to_str().unwrap();
    for (rest, expected) in [
        (
            format!("-f {folder} --yes"),
            "the files declare no topic, user or quota",
        ),
        (format!("-f {folder}/none.yaml --yes"), "cannot read"),
        (format!("-f {folder} --dry-run --exit-code"), "declare no topic"),
    ] {
        let ran = apply(&broker, &rest).await;
        assert!(
            ran.code != ExitCode::Ok && ran.err.contains(expected),
            "{rest}: {}",
            ran.err
        );
    }
}

#[tokio::test]
async fn files_are_read_in_different_encodings() {
    let (broker, _) = broker().await;
    let (_folder, path) = file("");
    let text = format!("# f\u{fc}r alle\n{TOPICS}").replace('\n', "\r\n");
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin_1: Vec<u8> = text.chars().map(|letter| u8::try_from(letter).unwrap()).collect();
    for (bytes, is_guessed) in [
        ([b"\xff\xfe", &utf_16[..]].concat(), false),
        (text.into_bytes(), false),
        (latin_1, true),
    ] {
        fs::write(&path, bytes).unwrap();
        let ran = apply(&broker, &format!("-f {path} --dry-run")).await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert!(ran.out.ends_with("1 to create, 1 to change\n"), "{}", ran.out);
        assert_eq!(ran.err.contains("read as ISO-8859-1"), is_guessed, "{}", ran.err);
    }
}

fn new_topics(count: usize, partitions: i32) -> String {
    let topic = |number| {
        format!("---\nkind: KafkaTopic\nmetadata: {{name: t{number}}}\nspec: {{partitions: {partitions}}}\n")
    };
    (0..count).map(topic).collect()
}

#[tokio::test]
async fn topics_are_validated_and_created_in_batches() {
    for (count, partitions, batches) in [(250, 1, 3), (5, 400, 3)] {
        let (broker, _) = broker().await;
        let (_folder, path) = file(&new_topics(count, partitions));
        let ran = apply(&broker, &format!("-f {path} --yes -o json")).await;
        assert_eq!(ran.out.matches("\"done\"").count(), count, "{}", ran.err);
        assert_eq!(broker.count(ApiKey::CreateTopics), 2 * batches);
    }
}

#[tokio::test]
async fn a_rejected_topic_of_a_batch_is_reported_with_its_line() {
    let (broker, seen) = broker().await;
    let wrong = "kind: KafkaTopic\nmetadata: {name: wrong}\nspec: {config: {retension.ms: 1}}\n";
    let (_folder, path) = file(&format!("{wrong}{}", new_topics(5, 1)));
    let ran = apply(&broker, &format!("-f {path} --yes")).await;
    assert!(
        ran.err.contains("topics.yaml:3: topic wrong: INVALID_CONFIG"),
        "{}",
        ran.err
    );
    assert_eq!(*seen.lock().unwrap(), [(ApiKey::CreateTopics, true); 2]);
}

#[tokio::test]
async fn a_batch_is_not_repeated_if_its_response_is_lost() {
    let broker = FakeBroker::start(|call| match change(call) {
        (Some(false), _) => Answer::Hangup,
        (_, answer) => answer,
    })
    .await;
    let (_folder, path) = file(&new_topics(3, 1));
    let ran = apply(&broker, &format!("-f {path} --yes")).await;
    assert_eq!(ran.code, ExitCode::Failed);
    assert_eq!(ran.err.matches("it is unknown whether").count(), 3, "{}", ran.err);
    assert_eq!(broker.count(ApiKey::CreateTopics), 2);
}

#[tokio::test]
async fn a_plan_has_units_on_a_terminal() {
    let (broker, _) = broker().await;
    let (_folder, path) = file(&TOPICS.replace("ms: 5", "ms: 7d"));
    let verb = parse(&broker.address, &format!("apply -f {path} --dry-run"));
    let ran = run_with(verb, "", None, |output| output.on_terminal(80)).await;
    assert!(
        ran.out.contains("retention.ms: 86400000 (1d) → 604800000 (7d)"),
        "{}",
        ran.out
    );
}
