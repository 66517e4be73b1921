//! `strom group redrive` sends each dead letter back once, also if runs are interrupted or compete.

use serde_json::{Value, json};
use strom_cli::ExitCode;
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, until};
use strom_records::{BatchBuilder, Codec, Compression, NewRecord};
use strom_testkit::{Cluster, ClusterBuilder};
use tokio::time::Instant;

use super::{Consumer, GROUP_RESOURCE, REJECT, progress};
use crate::command_line::{strom, succeeds};

const RUN: &str = "group redrive workers --yes";

/// Creates the topic `dlq.jobs` for the group `workers`.
async fn start(builder: ClusterBuilder, isolation_level: &str) -> (Cluster, RawClient) {
    let cluster = builder.start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(
        &mut raw,
        "dlq.jobs",
        1,
        &[("errors.deadletterqueue.group.enable", "true")],
    )
    .await;
    for (key, value) in [
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", isolation_level),
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
    ] {
        assert_eq!(
            alter_config(&mut raw, (GROUP_RESOURCE, "workers"), key, value).await,
            NONE
        );
    }
    (cluster, raw)
}

/// Creates a topic that the group reads.
async fn create_queue(cluster: &Cluster, raw: &mut RawClient, topic: &str, configs: &[(&str, &str)]) {
    create_topic(raw, topic, 1, configs).await;
    let line = format!("group reset workers --share --topic {topic} --to-earliest --yes");
    Box::pin(succeeds(cluster, &line)).await;
}

async fn report(cluster: &Cluster, line: &str) -> Value {
    let text = Box::pin(succeeds(cluster, &format!("{line} -o json --quiet"))).await;
    serde_json::from_str(&text).unwrap()
}

/// Writes letters as Kafka does, for offsets in partition 0 of a topic. An empty value means that there is no copy.
async fn write_letters(raw: &mut RawClient, group: &str, topic: &str, letters: &[(i64, &str)]) {
    let mut batch = BatchBuilder::new().compression(Compression::of(Codec::Gzip));
    for (offset, value) in letters {
        let offset = offset.to_string();
        let headers = [
            ("__dlq.errors.topic", topic),
            ("__dlq.errors.partition", "0"),
            ("__dlq.errors.offset", offset.as_str()),
            ("__dlq.errors.group", group),
        ];
        let headers = headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let record = NewRecord {
            timestamp: now_ms(),
            key: None,
            value: (!value.is_empty()).then_some(value.as_bytes()),
            headers: &headers,
        };
        batch.push(&record).unwrap();
    }
    assert_eq!(
        produce(raw, "dlq.jobs", 0, batch.build().unwrap())
            .await
            .error_code,
        NONE
    );
}

/// The values in partition 0, including those of aborted transactions.
async fn values(raw: &mut RawClient, topic: &str) -> Vec<String> {
    let values = read_all(raw, topic, 0, 0)
        .await
        .into_iter()
        .map(|(_, value)| value);
    // The values of transaction markers begin with their version, 0.
    values.filter(|value| !value.starts_with('\0')).collect()
}

/// Rejects the next records, which must have these offsets, and waits for their dead letters.
async fn reject(cluster: &Cluster, member: &mut Consumer, first: i64, last: i64) {
    let deadline = Instant::now() + PATIENCE;
    while member
        .fetch(None)
        .await
        .is_none_or(|data| data.acquired_records.is_empty())
    {
        assert!(Instant::now() < deadline, "no record is delivered");
    }
    let rejected = member.fetch(Some((first, last, REJECT))).await.unwrap();
    assert_eq!(rejected.acknowledge_error_code, NONE);
    until("the records are archived", || async {
        (progress(cluster).await?.0 > last).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_records_are_sent_back_once_for_each_failure() {
    let (cluster, mut raw) = start(Cluster::builder(), "read_uncommitted").await;
    let id = create_topic(&mut raw, "jobs", 1, &[]).await;
    produce_values(&mut raw, "jobs", 0, &["a", "b"]).await;
    let mut member = Consumer::join(&cluster, "jobs", id).await;
    reject(&cluster, &mut member, 0, 1).await;
    write_letters(&mut raw, "others", "jobs", &[(0, "")]).await;
    Box::pin(succeeds(
        &cluster,
        "group reset billing --topic jobs --to-latest --yes",
    ))
    .await;

    let preview = report(&cluster, "group redrive workers").await;
    assert_eq!(
        (&preview["records"], &preview["other_records"]),
        (&json!(2), &json!(1))
    );
    assert_eq!(
        preview["notes"][0],
        "All other consumers of jobs get these records again. These groups read it: billing."
    );
    assert_eq!(values(&mut raw, "jobs").await, ["a", "b"]);
    assert_eq!(report(&cluster, RUN).await["records"], 2);
    assert_eq!(report(&cluster, RUN).await["records"], 0);
    let resent = records_of(&fetch(&mut raw, "jobs", 0, 2).await).remove(0);
    assert_eq!(
        (resent.key.unwrap().to_vec(), resent.headers.len()),
        (b"k".to_vec(), 0)
    );

    // A late second letter for a record is not sent, but the records that fail again are.
    write_letters(&mut raw, "workers", "jobs", &[(1, "")]).await;
    reject(&cluster, &mut member, 2, 3).await;
    let again = report(&cluster, RUN).await;
    assert_eq!((&again["records"], &again["duplicates"]), (&json!(2), &json!(1)));
    assert_eq!(values(&mut raw, "jobs").await, ["a", "b", "a", "b", "a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_are_skipped_only_on_request() {
    let (cluster, mut raw) = start(Cluster::builder(), "read_uncommitted").await;
    create_queue(&cluster, &mut raw, "jobs", &[]).await;
    produce_values(&mut raw, "jobs", 0, &["a", "b"]).await;
    write_letters(&mut raw, "workers", "jobs", &[(1, ""), (0, ""), (9, "")]).await;
    create_topic(&mut raw, "salaries", 1, &[]).await;
    write_letters(&mut raw, "workers", "salaries", &[(0, "forged")]).await;
    assert_eq!(delete_records(&mut raw, "jobs", 0, 1).await, (1, NONE));
    let (code, text) = Box::pin(strom(&cluster, RUN)).await;
    assert_eq!(code, ExitCode::Failed, "{text}");
    assert!(
        text.contains("3 dead letters cannot be sent back, so nothing was sent"),
        "{text}"
    );
    let skipped = report(&cluster, &format!("{RUN} --skip-unsendable")).await;
    assert_eq!(skipped["records"], 1);
    assert_eq!(skipped["unsendable"][0]["reason"], "record_deleted");
    assert_eq!(skipped["unsendable"][1]["reason"], "topic_recreated");
    assert_eq!(skipped["unsendable"][2]["reason"], "topic_not_read");
    assert_eq!(report(&cluster, RUN).await["unsendable"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_records_are_sent_again_only_if_the_group_cannot_read_them() {
    for (isolation_level, expected) in [
        ("read_uncommitted", vec!["a"]),
        ("read_committed", vec!["a", "a"]),
    ] {
        let builder = Cluster::builder()
            .setting(
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            )
            .setting("allow.everyone.if.no.acl.found", "true")
            .allow_log("the cluster has no ACLs");
        let (cluster, mut raw) = start(builder, isolation_level).await;
        for (topic, value) in [("first", "a"), ("second", "b")] {
            create_queue(&cluster, &mut raw, topic, &[]).await;
            write_letters(&mut raw, "workers", topic, &[(0, value)]).await;
        }
        let denial = "--deny-principal User:ANONYMOUS --operation Write --topic second";
        for rule in [
            "--allow-principal User:ANONYMOUS --topic second --operation All",
            denial,
        ] {
            Box::pin(succeeds(&cluster, &format!("acl add {rule}"))).await;
        }
        // A missing right is not the letter's fault, so the letter is not skipped.
        let (code, text) = Box::pin(strom(&cluster, &format!("{RUN} --skip-unsendable"))).await;
        assert!(
            code == ExitCode::Failed && text.contains("TOPIC_AUTHORIZATION_FAILED"),
            "{text}"
        );
        assert_eq!(values(&mut raw, "first").await, ["a"]);

        Box::pin(succeeds(&cluster, &format!("acl remove {denial} --yes"))).await;
        until("the broker accepts the record", || async {
            (Box::pin(strom(&cluster, RUN)).await.0 == ExitCode::Ok).then_some(())
        })
        .await;
        let mut first = values(&mut raw, "first").await;
        // Each failed attempt leaves an aborted record for read_committed.
        first.truncate(2);
        assert_eq!(first, expected);
        assert_eq!(values(&mut raw, "second").await, ["b"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_and_competing_runs_send_each_record_once() {
    let (cluster, mut raw) = start(Cluster::builder(), "read_uncommitted").await;
    create_queue(&cluster, &mut raw, "jobs", &[]).await;
    let expected: Vec<String> = (0..4500).map(|number| format!("job {number}")).collect();
    let letters: Vec<(i64, &str)> = (100_000..).zip(expected.iter().map(String::as_str)).collect();
    write_letters(&mut raw, "workers", "jobs", &letters).await;
    let first_records = async { while list_offset(&mut raw, "jobs", 0, -1).await.offset == 0 {} };
    tokio::select! {
        (code, text) = Box::pin(strom(&cluster, RUN)) => assert_eq!(code, ExitCode::Ok, "{text}"),
        () = first_records => {}
    }
    let (one, other) = tokio::join!(Box::pin(strom(&cluster, RUN)), Box::pin(strom(&cluster, RUN)));
    assert!(
        one.0 == ExitCode::Ok || other.0 == ExitCode::Ok,
        "{one:?} {other:?}"
    );
    assert_eq!(report(&cluster, RUN).await["records"], 0);
    assert!(values(&mut raw, "jobs").await == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_the_topic_refuses_is_named_or_skipped() {
    let (cluster, mut raw) = start(Cluster::builder(), "read_uncommitted").await;
    // Only the broker notices that a record is too large without its compression.
    let strict = [
        ("compression.type", "uncompressed"),
        ("max.message.bytes", "1000"),
    ];
    create_queue(&cluster, &mut raw, "jobs", &strict).await;
    let large = "x".repeat(5000);
    let letters = [(100, "a"), (101, large.as_str()), (102, "b")];
    write_letters(&mut raw, "workers", "jobs", &letters).await;
    let (code, text) = Box::pin(strom(&cluster, RUN)).await;
    assert_eq!(code, ExitCode::Failed, "{text}");
    assert!(
        text.contains("at offset 1 of dlq.jobs") && text.contains("MESSAGE_TOO_LARGE"),
        "{text}"
    );
    let skipped = report(&cluster, &format!("{RUN} --skip-unsendable")).await;
    assert_eq!(skipped["records"], 1);
    assert_eq!(skipped["unsendable"][0]["reason"], "record_refused");
    assert_eq!(report(&cluster, RUN).await["records"], 0);
    assert_eq!(values(&mut raw, "jobs").await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_dead_letter_topic_repeats_no_letter_and_skips_none() {
    let (cluster, mut raw) = start(Cluster::builder(), "read_uncommitted").await;
    create_queue(&cluster, &mut raw, "jobs", &[]).await;
    write_letters(&mut raw, "workers", "jobs", &[(100, "a"), (101, "b")]).await;
    assert_eq!(report(&cluster, RUN).await["records"], 2);

    // As after a failover, the copy lacks a letter that the progress has passed, and a new one gets its offset.
    let former = describe_topic(&mut raw, "dlq.jobs", false)
        .await
        .topic_id
        .to_string();
    assert_eq!(delete_topic(&mut raw, "dlq.jobs").await, NONE);
    create_topic(&mut raw, "dlq.jobs", 1, &[("strom.former.topic.ids", &former)]).await;
    write_letters(&mut raw, "workers", "jobs", &[(100, "a"), (102, "c")]).await;
    assert_eq!(report(&cluster, RUN).await["records"], 1);
    assert_eq!(values(&mut raw, "jobs").await, ["a", "b", "c"]);
}
