//! Typing mistakes and wrong addresses are explained.

use std::time::Instant;

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::delete_topics_response::DeletableTopicResult;
use strom_kafka_codec::messages::describe_configs_response::DescribeConfigsResult;
use strom_kafka_codec::messages::{DeleteTopicsResponse, DescribeConfigsResponse};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::fake_broker::{Answer, FakeBroker};
use super::golden::answer;
use super::{parse_words, strom, strom_at_terminal};
use crate::ExitCode;

#[tokio::test]
async fn similar_names_are_suggested() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DeleteTopics => call.reply(&DeleteTopicsResponse {
            responses: vec![DeletableTopicResult {
                name: Some("ordrs".into()),
                error_code: 3,
                ..Default::default()
            }],
            ..Default::default()
        }),
        ApiKey::DescribeConfigs => call.reply(&DescribeConfigsResponse {
            results: vec![DescribeConfigsResult {
                error_code: 3,
                resource_type: 2,
                resource_name: "ordrs".into(),
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => answer(call),
    })
    .await;
    for line in [
        "topic describe ordrs",
        "topic delete ordrs --yes",
        "consume ordrs",
        "produce ordrs",
        "config describe --topic ordrs",
    ] {
        let ran = strom(&broker.address, line, "").await;
        assert_eq!(ran.code, ExitCode::Failed, "{line}: {}", ran.err);
        assert!(ran.err.contains("did you mean orders?"), "{line}: {}", ran.err);
    }
    let ran = strom_at_terminal(&broker.address, "topic delete ordrs", "y\n").await;
    assert!(
        ran.err.contains("did you mean orders?") && !ran.err.contains("[y/N]"),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn an_http_port_is_recognized() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 1024]).await;
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        }
    });
    let ran = strom(&address, "topic list", "").await;
    assert_eq!(ran.code, ExitCode::Failed);
    assert!(
        ran.err.contains("is an HTTP port") && ran.err.contains("9092"),
        "{}",
        ran.err
    );
}

/// Kafka closes the connection if a client sends another request before it logs in.
#[tokio::test]
async fn a_missing_login_is_recognized_at_once() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => call.basics(&[]),
        _ => Answer::Hangup,
    })
    .await;
    let begun = Instant::now();
    for line in ["topic list", "topic create a", "group list", "cluster health"] {
        let ran = strom(&broker.address, line, "").await;
        assert_ne!(ran.code, ExitCode::Ok, "{line}");
        let shown = ran.out + &ran.err;
        assert!(shown.contains("require a login"), "{line}: {shown}");
    }
    assert!(
        begun.elapsed().as_secs() < 25,
        "each command has a timeout of 30 s"
    );
}

#[test]
fn commands_that_ask_no_question_accept_yes() {
    for line in [
        "topic create a",
        "topic restore a",
        "acl add --allow-principal User:a --topic a",
        "mirror create a",
        "mirror alter a --standby true",
        "produce a",
        "bench produce",
        "bench latency",
    ] {
        for flag in ["--yes", "-y"] {
            assert!(parse_words(&format!("{line} {flag}")).is_ok(), "{line} {flag}");
        }
    }
}
