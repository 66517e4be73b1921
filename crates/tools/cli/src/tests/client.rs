//! Versions, routing, retries, deadlines and exit codes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::{ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse};
use strom_types::ErrorCode;

use super::fake_broker::{Answer, Call, FakeBroker, api_versions};
use super::strom;
use crate::ExitCode;
use crate::kafka::{Client, ClientSecurity, Deadline, Options};

fn created(call: &Call, code: ErrorCode) -> Answer {
    let request: CreateTopicsRequest = call.read();
    call.reply(&CreateTopicsResponse {
        topics: vec![CreatableTopicResult {
            name: request.topics[0].name.clone(),
            error_code: code.kafka_code().unwrap(),
            num_partitions: 3,
            replication_factor: 1,
            ..Default::default()
        }],
        ..Default::default()
    })
}

#[tokio::test]
async fn api_versions_is_retried_with_version_0_for_an_old_server() {
    let broker = FakeBroker::start(|call| match call.key {
        // KIP-511: the error is in version 0 for every requested version.
        ApiKey::ApiVersions if call.version > 0 => call.reply_as(
            0,
            &ApiVersionsResponse {
                error_code: 35,
                ..Default::default()
            },
        ),
        ApiKey::Metadata => {
            assert_eq!(call.version, 5);
            call.basics(&[("orders", 1)])
        }
        ApiKey::ApiVersions => {
            let mut old = api_versions();
            old.api_keys
                .retain(|api| api.api_key != ApiKey::ListPartitionReassignments.as_i16());
            old.api_keys
                .iter_mut()
                .filter(|api| api.api_key == 3)
                .for_each(|api| api.max_version = 5);
            call.reply(&old)
        }
        other => panic!("{other}"),
    })
    .await;
    let ran = strom(&broker.address, "topic list --names", "").await;
    assert_eq!(
        (ran.code, ran.out.as_str()),
        (ExitCode::Ok, "orders\n"),
        "{}",
        ran.err
    );
    assert_eq!(broker.count(ApiKey::ApiVersions), 2);
}

#[tokio::test]
async fn an_unsupported_api_is_named() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => {
            let mut without = api_versions();
            without
                .api_keys
                .retain(|api| api.api_key != ApiKey::DescribeQuorum.as_i16());
            call.reply(&without)
        }
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&broker.address, "quorum status", "").await;
    assert_eq!(ran.code, ExitCode::Failed);
    assert!(
        ran.err
            .contains("does not serve DescribeQuorum, strom supports 0-2"),
        "{}",
        ran.err
    );
    assert!(ran.err.contains("strom api-versions"), "{}", ran.err);
}

#[tokio::test]
async fn a_failed_request_fails_the_whole_command() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::ApiVersions => {
            let mut without = api_versions();
            without
                .api_keys
                .retain(|api| api.api_key != ApiKey::DeleteRecords.as_i16());
            call.reply(&without)
        }
        _ => call.basics(&[("orders", 3)]),
    })
    .await;
    let line = "topic delete-records orders --before-offset 5 --yes";
    let ran = strom(&broker.address, line, "").await;
    assert_eq!(
        (ran.code, ran.out.as_str()),
        (ExitCode::Failed, ""),
        "{}",
        ran.err
    );
    assert!(ran.err.contains("does not serve DeleteRecords"), "{}", ran.err);
}

#[tokio::test]
async fn a_deletion_of_records_that_times_out_must_be_repeated() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DeleteRecords => Answer::Silence,
        _ => call.basics(&[("orders", 1)]),
    })
    .await;
    let line = "topic delete-records orders --before-offset 5 --yes --timeout 2s";
    let ran = strom(&broker.address, line, "").await;
    assert_eq!(ran.code, ExitCode::Timeout, "{}", ran.err);
    assert!(ran.err.contains("repeat the command"), "{}", ran.err);
}

#[tokio::test]
async fn retriable_errors_are_retried() {
    let mut refusals = 2;
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::CreateTopics if refusals > 0 => {
            refusals -= 1;
            created(call, ErrorCode::NotController)
        }
        ApiKey::CreateTopics => created(call, ErrorCode::None),
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&broker.address, "topic create orders", "").await;
    assert_eq!(
        (ran.code, broker.count(ApiKey::CreateTopics)),
        (ExitCode::Ok, 3),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn a_change_whose_reply_is_lost_is_not_repeated() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::CreateTopics => Answer::Hangup,
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&broker.address, "topic create orders", "").await;
    assert_eq!(
        (ran.code, broker.count(ApiKey::CreateTopics)),
        (ExitCode::Failed, 1)
    );
    assert!(ran.err.contains("unknown whether this happened"), "{}", ran.err);
}

#[tokio::test]
async fn a_read_whose_reply_is_lost_is_repeated() {
    let mut hangups = 1;
    let broker = FakeBroker::start(move |call| match call.key {
        ApiKey::Metadata if hangups > 0 => {
            hangups -= 1;
            Answer::Hangup
        }
        _ => call.basics(&[("orders", 1)]),
    })
    .await;
    let ran = strom(&broker.address, "topic list --names", "").await;
    assert_eq!(
        (ran.code, ran.out.as_str()),
        (ExitCode::Ok, "orders\n"),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn a_timeout_has_its_own_exit_code() {
    let silent = FakeBroker::start(|call| match call.key {
        ApiKey::CreateTopics => Answer::Silence,
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&silent.address, "topic create orders --timeout 1s", "").await;
    assert_eq!(ran.code, ExitCode::Timeout);
    assert!(ran.err.contains("gave up after"), "{}", ran.err);

    let refusing = FakeBroker::start(|call| match call.key {
        ApiKey::CreateTopics => created(call, ErrorCode::NotController),
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&refusing.address, "topic create orders --timeout 1s", "").await;
    assert_eq!(ran.code, ExitCode::Timeout);
    assert!(
        ran.err.contains("last: topic orders: NOT_CONTROLLER"),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn a_refused_connection_fails_immediately() {
    // A free port, on which nothing listens.
    let port = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let ran = strom(&format!("127.0.0.1:{port}"), "topic list", "").await;
    assert_eq!(ran.code, ExitCode::Failed);
    assert!(ran.err.contains("no bootstrap server answers"), "{}", ran.err);
    assert!(ran.err.contains("try: check the address"), "{}", ran.err);
    assert!(ran.err.contains("/readyz on its admin port"), "{}", ran.err);
}

#[tokio::test]
async fn a_hanging_bootstrap_server_leaves_time_for_the_next_one() {
    let silent = FakeBroker::start(|_| Answer::Silence).await;
    let broker = FakeBroker::start(|call| call.basics(&[("orders", 1)])).await;
    let both = format!("{},{}", silent.address, broker.address);
    let ran = strom(&both, "topic list --timeout 10s", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(ran.out.contains("orders"), "{}", ran.out);
}

#[tokio::test]
async fn a_server_that_starts_to_hang_is_replaced_by_the_next_one() {
    let hangs = Arc::new(AtomicBool::new(false));
    let is_hanging = Arc::clone(&hangs);
    let first = FakeBroker::start(move |call| match is_hanging.load(Ordering::Relaxed) {
        true => Answer::Silence,
        false => call.basics(&[("orders", 1)]),
    })
    .await;
    let second = FakeBroker::start(|call| call.basics(&[("orders", 1)])).await;
    let client = Client::new(Options {
        bootstrap: format!("{},{}", first.address, second.address).parse().unwrap(),
        client_id: "test".to_owned(),
        security: ClientSecurity::default(),
        timeout: Duration::from_secs(60),
    });
    client.topic("orders").await.unwrap();
    assert_eq!(second.count(ApiKey::Metadata), 0);
    hangs.store(true, Ordering::Relaxed);
    client.topic("orders").await.unwrap();
    let asked = first.count(ApiKey::Metadata);
    client.topic("orders").await.unwrap();
    assert_eq!(second.count(ApiKey::Metadata), 2);
    assert_eq!(first.count(ApiKey::Metadata), asked, "it is not asked again");
}

#[tokio::test]
async fn a_request_does_not_wait_behind_one_that_has_timed_out() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::Metadata => Answer::Silence,
        _ => call.basics(&[]),
    })
    .await;
    let client = Client::new(Options {
        bootstrap: broker.address.parse().unwrap(),
        client_id: "test".to_owned(),
        security: ClientSecurity::default(),
        timeout: Duration::from_secs(60),
    });
    let first = client.any(client.deadline()).await.unwrap();
    let unanswered = client.metadata_once(None, Deadline::after(Duration::ZERO)).await;
    assert!(unanswered.unwrap_err().is_timeout());
    let second = client.any(client.deadline()).await.unwrap();
    assert!(!Arc::ptr_eq(&first, &second));
}

#[tokio::test]
async fn an_invalid_reply_is_an_error() {
    for garbage in [
        &b"HTTP/1.1 400 Bad Request\r\n\r\n"[..],
        b"\0\0\0\x04\0\0\0\0",
        b"\x7f\xff\xff\xff",
        b"\xff\xff\xff\xff",
    ] {
        let broker = FakeBroker::start(move |_| Answer::Reply(Bytes::from_static(garbage))).await;
        let ran = strom(&broker.address, "topic list --timeout 300ms", "").await;
        assert_ne!(ran.code, ExitCode::Ok, "{garbage:?}");
        assert!(ran.err.starts_with("error: "), "{}", ran.err);
    }
}

#[tokio::test]
async fn deleting_without_a_terminal_requires_yes() {
    let broker = FakeBroker::start(|call| call.basics(&[])).await;
    for line in ["topic delete orders", "group delete readers"] {
        let ran = strom(&broker.address, line, "").await;
        assert_eq!(ran.code, ExitCode::Usage);
        assert!(ran.err.contains("--yes"), "{}", ran.err);
    }
    assert_eq!(
        broker.count(ApiKey::DeleteTopics) + broker.count(ApiKey::DeleteGroups),
        0
    );
}

#[tokio::test]
async fn one_failure_is_reported_and_does_not_stop_the_others() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::CreateTopics => {
            let request: CreateTopicsRequest = call.read();
            let taken = request.topics[0].name == "taken";
            created(
                call,
                if taken {
                    ErrorCode::TopicAlreadyExists
                } else {
                    ErrorCode::None
                },
            )
        }
        _ => call.basics(&[]),
    })
    .await;
    let ran = strom(&broker.address, "topic create a taken b", "").await;
    assert_eq!(ran.code, ExitCode::Failed);
    assert!(
        ran.err.contains("topic taken: TOPIC_ALREADY_EXISTS") && ran.err.contains("1 of 3 failed"),
        "{}",
        ran.err
    );
    assert_eq!(
        ran.out.lines().filter(|line| line.contains("created")).count(),
        2,
        "{}",
        ran.out
    );
}
