//! How a leader handles followers that send a wrong identity, receive nothing, or violate the protocol.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use strom_broker_core::replication::wire::window_bytes;
use strom_broker_core::replication::{MESSAGE_BYTES, WATERMARKS_EVERY, WINDOW_BYTES};
use strom_proto::convert::error_code;
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::{
    FollowerHello, FollowerPosition, FollowerPositions, LeaderHead, follower_head::Message,
};
use strom_replication::Acks;
use strom_types::ErrorCode;

use super::cluster::{Settings, key};
use super::raw::{RawFollower, hello, position, without_broker_3};
use super::writing::Writer;

#[tokio::test(flavor = "multi_thread")]
async fn only_registered_followers_of_this_broker_are_served() {
    let cluster = without_broker_3(Settings::default()).await;
    let wrong = [
        (
            FollowerHello {
                cluster_id: "another".into(),
                ..hello()
            },
            ErrorCode::InconsistentClusterId,
            "belongs to cluster \"another\", and this one to \"the-cluster\"",
        ),
        (
            FollowerHello {
                leader_id: 2,
                ..hello()
            },
            ErrorCode::InvalidRequest,
            "wants to follow broker 2, but this is broker 1",
        ),
        (
            FollowerHello {
                broker_id: 1,
                ..hello()
            },
            ErrorCode::InvalidRequest,
            "cannot follow itself",
        ),
        (
            FollowerHello {
                broker_id: 8,
                ..hello()
            },
            ErrorCode::BrokerIdNotRegistered,
            "broker 8 is not registered",
        ),
        (
            FollowerHello {
                broker_epoch: 2,
                ..hello()
            },
            ErrorCode::BrokerNotAvailable,
            "does not know epoch 2 of broker 3 yet",
        ),
        (
            FollowerHello {
                broker_epoch: 0,
                ..hello()
            },
            ErrorCode::StaleBrokerEpoch,
            "sent epoch 0, but it is registered with epoch 1",
        ),
    ];
    for (hello, code, text) in wrong {
        let mut follower = RawFollower::open(&cluster).await;
        follower.send(Message::Hello(hello)).await;
        let (refused, message) = follower.refusal().await;
        assert_eq!(refused, code, "{message}");
        assert!(message.contains(text), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_metadata_asks_followers_to_retry() {
    let cluster = without_broker_3(Settings::default()).await;
    let mut follower = RawFollower::open(&cluster).await;
    cluster.node(1).forget_metadata();
    follower.send(Message::Hello(hello())).await;
    let (refused, message) = follower.refusal().await;
    assert_eq!(refused, ErrorCode::BrokerNotAvailable, "{message}");
    assert!(message.contains("no metadata yet"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_messages_end_only_their_stream() {
    let cluster = without_broker_3(Settings::default()).await;
    let good = position(key(0), 0);
    let broken = [
        FollowerPosition {
            topic_id: vec![1; 15].into(),
            ..good.clone()
        },
        FollowerPosition {
            partition: -1,
            ..good.clone()
        },
        FollowerPosition {
            fetch_offset: -1,
            ..good.clone()
        },
        FollowerPosition {
            fetch_offset: i64::MAX,
            ..good.clone()
        },
        FollowerPosition {
            durable_offset: 1,
            ..good.clone()
        },
        FollowerPosition {
            log_start_offset: 1,
            ..good.clone()
        },
        FollowerPosition {
            leader_epoch: i32::MIN,
            ..good.clone()
        },
    ];
    for position in broken {
        let mut follower = RawFollower::open(&cluster).await;
        follower.send(Message::Hello(hello())).await;
        let what = format!("{position:?}");
        follower.send_positions(vec![position], 0).await;
        assert_eq!(follower.refusal().await.0, ErrorCode::InvalidRequest, "{what}");
    }
    let mut twice = RawFollower::open(&cluster).await;
    twice.send(Message::Hello(hello())).await;
    twice.send(Message::Hello(hello())).await;
    assert_eq!(twice.refusal().await.0, ErrorCode::InvalidRequest);
    let mut mute = RawFollower::open(&cluster).await;
    mute.send(Message::Positions(FollowerPositions::default())).await;
    assert_eq!(mute.refusal().await.0, ErrorCode::InvalidRequest);
    let mut writer = Writer::new();
    writer
        .write(&cluster.partition(1, 0), Acks::Leader, b"x")
        .unwrap();
    writer.outcome().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn positions_that_cannot_be_served_are_answered_with_the_reason() {
    let cluster = without_broker_3(Settings::default()).await;
    let mut follower = RawFollower::open(&cluster).await;
    follower.send(Message::Hello(hello())).await;
    let of = |change: &dyn Fn(&mut FollowerPosition)| {
        let mut position = position(key(0), 0);
        change(&mut position);
        position
    };
    let cases = [
        (of(&|p| p.leader_epoch = 0), ErrorCode::FencedLeaderEpoch),
        (of(&|p| p.leader_epoch = 2), ErrorCode::UnknownLeaderEpoch),
        (of(&|p| p.partition = 77), ErrorCode::UnknownTopicOrPartition),
        (of(&|p| p.last_fetched_epoch = 9), ErrorCode::OffsetOutOfRange),
    ];
    for (position, code) in cases {
        follower.send_positions(vec![position.clone()], 0).await;
        let message = follower.next().await.unwrap();
        let [part] = &message.head.partitions[..] else {
            panic!("{message:?}");
        };
        assert_eq!(error_code(part.error), code);
        assert_eq!(
            (part.leader_epoch, part.base_offset),
            (position.leader_epoch, position.fetch_offset)
        );
    }
    // A log end that no leader has written: the logs diverge.
    follower
        .send_positions(vec![of(&|p| (p.fetch_offset, p.last_fetched_epoch) = (5, 1))], 0)
        .await;
    let message = follower.next().await.unwrap();
    let end = message.head.partitions[0].diverging_epoch.unwrap();
    assert_eq!((end.epoch, end.end_offset), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_acknowledges_nothing_gets_no_more_than_its_window() {
    let cluster = without_broker_3(Settings {
        partitions: 2,
        ..Settings::default()
    })
    .await;
    let mut follower = RawFollower::open(&cluster).await;
    follower.send(Message::Hello(hello())).await;
    let start = vec![position(key(0), 0), position(key(1), 0)];
    follower.send_positions(start, 0).await;
    let mut writer = Writer::new();
    for i in 0..40 {
        for partition in 0..2 {
            let leader = cluster.partition(1, partition);
            writer.write(&leader, Acks::Leader, &vec![i; 500_000]).unwrap();
            writer.outcome().await.unwrap();
        }
    }
    let size = |partition| cluster.partition(1, partition).log().size_bytes();
    let sizes = [size(0), size(1)];
    let limit = WINDOW_BYTES + 2 * u64::try_from(MESSAGE_BYTES).unwrap();
    let mut seen = [0u64, 0];
    let mut unacknowledged = 0;
    while seen != sizes {
        while unacknowledged < WINDOW_BYTES && seen != sizes {
            let message = follower.next().await.expect("the stream is still open");
            unacknowledged += window_bytes(&message);
            count(&message, &mut seen);
        }
        // Further messages would arrive now.
        for message in follower.drain(Duration::from_millis(20)).await {
            unacknowledged += window_bytes(&message);
            count(&message, &mut seen);
        }
        assert!(unacknowledged <= limit, "{unacknowledged} bytes are in flight");
        // The partitions take turns, even if the records of one are read from the disk.
        let slower = seen[0].min(seen[1]);
        assert!(
            slower > 1 << 20 || seen[0].max(seen[1]) < 2 * WINDOW_BYTES,
            "{seen:?}"
        );
        follower.send_positions(Vec::new(), unacknowledged / 2).await;
        unacknowledged -= unacknowledged / 2;
    }
}

fn count(message: &SplicedMessage<LeaderHead>, seen: &mut [u64; 2]) {
    for part in &message.head.partitions {
        seen[usize::try_from(part.partition).unwrap()] += u64::from(part.length);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_may_restart_at_an_earlier_offset() {
    // The high watermark stays, because the test's broker 3 acknowledges nothing.
    let cluster = without_broker_3(Settings::with_stable_isr()).await;
    let mut writer = Writer::new();
    writer
        .write(&cluster.partition(1, 0), Acks::Leader, b"x")
        .unwrap();
    writer.outcome().await.unwrap();
    let mut follower = RawFollower::open(&cluster).await;
    follower.send(Message::Hello(hello())).await;
    let mut payloads = Vec::new();
    for _ in 0..3 {
        follower.send_positions(vec![position(key(0), 0)], 0).await;
        loop {
            let message = follower.next().await.unwrap();
            if !message.payload.is_empty() {
                let [part] = &message.head.partitions[..] else {
                    panic!("a partition was sent twice: {message:?}");
                };
                assert_eq!(part.base_offset, 0);
                payloads.push(message.payload);
                break;
            }
        }
    }
    let more = follower.drain(2 * WATERMARKS_EVERY).await;
    assert!(more.is_empty(), "no watermark has moved: {more:?}");
    assert!(payloads.iter().all(|payload| *payload == payloads[0]));
}

#[tokio::test]
async fn thousands_of_positions_in_one_message_do_not_block_other_tasks() {
    const POSITIONS: usize = 5_000;
    let cluster = without_broker_3(Settings::default()).await;
    let mut follower = RawFollower::open(&cluster).await;
    follower.send(Message::Hello(hello())).await;
    let mut positions = vec![position(key(0), 0); POSITIONS];
    // This position is rejected after all others have been handled.
    positions.push(FollowerPosition::default());
    let turns = Arc::new(AtomicUsize::new(0));
    let counted = turns.clone();
    // Always ready. `yield_now` would wait until no other task is ready.
    let other_task = tokio::spawn(poll_fn(move |context| {
        counted.fetch_add(1, Ordering::Relaxed);
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
    follower.send_positions(positions, 0).await;
    follower.refusal().await;
    other_task.abort();
    let turns = turns.load(Ordering::Relaxed);
    assert!(turns >= POSITIONS / 100, "{turns} turns");
}
