//! Invalid heartbeats and too many members in the consumer protocol (KIP-848).

use strom_cluster::codes::*;
use strom_cluster::group::wait_coordinator;
use strom_kafka_codec::messages::ConsumerGroupHeartbeatRequest;

use crate::target::Target;

/// The heartbeat of a member that joins.
fn joining() -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "new".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["healthy".into()]),
        topic_partitions: Some(vec![]),
        ..Default::default()
    }
}

#[tokio::test]
async fn invalid_heartbeats_are_rejected() {
    let mut target = Target::start().await;
    let mut raw = target.known().await;
    wait_coordinator(&mut raw, "new").await;
    assert_eq!(raw.call(1, &joining()).await.error_code, NONE);
    let changed = |change: fn(&mut ConsumerGroupHeartbeatRequest)| {
        let mut request = joining();
        change(&mut request);
        request
    };
    for (name, request, expected) in [
        (
            "an epoch from the future",
            changed(|beat| beat.member_epoch = i32::MAX),
            FENCED_MEMBER_EPOCH,
        ),
        (
            "an invalid epoch",
            changed(|beat| beat.member_epoch = -7),
            INVALID_REQUEST,
        ),
        (
            "an unknown member",
            changed(|beat| {
                beat.member_id = "unknown".into();
                beat.member_epoch = 1;
            }),
            UNKNOWN_MEMBER_ID,
        ),
        (
            "a regular expression with many simultaneous states",
            changed(|beat| beat.subscribed_topic_regex = Some("a*".repeat(16_000).into())),
            INVALID_REGULAR_EXPRESSION,
        ),
        (
            "a regular expression that becomes large when compiled",
            changed(|beat| beat.subscribed_topic_regex = Some("((a{100}){100}){100}".into())),
            INVALID_REGULAR_EXPRESSION,
        ),
        (
            "10 MB of topic names",
            changed(|beat| {
                let topics = (0..50_000).map(|n| format!("{n:0200}").into());
                beat.subscribed_topic_names = Some(topics.collect());
            }),
            INVALID_REQUEST,
        ),
    ] {
        target
            .survives(name, async {
                assert_eq!(raw.call(1, &request).await.error_code, expected, "{name}");
            })
            .await;
    }
    let mut goes_on = joining();
    goes_on.member_epoch = 1;
    assert_eq!(
        raw.call(1, &goes_on).await.error_code,
        NONE,
        "the group still works"
    );
}

#[tokio::test]
async fn a_thousand_abandoned_members() {
    let mut target = Target::start().await;
    let mut raw = target.known().await;
    wait_coordinator(&mut raw, "new").await;
    target
        .survives("1,000 abandoned members", async {
            for n in 0..1_000 {
                let member = ConsumerGroupHeartbeatRequest {
                    member_id: format!("m-{n}").into(),
                    ..joining()
                };
                assert_eq!(raw.call(1, &member).await.error_code, NONE, "member {n}");
            }
        })
        .await;
}
