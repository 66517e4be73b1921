//! Leaders and followers of different versions on one stream. Both count the same bytes in the follower's window.

use bytes::Bytes;
use prost::Message as _;
use strom_broker_core::replication::wire::window_bytes;
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::{EpochEnd, LeaderHead, LeaderPartition, ServiceError, follower_head::Message};

use super::hostile_leaders::{part, records, with_raw_leader};
use super::raw::RawStream;

/// The message head of a later version, with a field that this version does not know.
#[derive(Clone, PartialEq, prost::Message)]
struct LaterHead {
    #[prost(message, repeated, tag = "1")]
    partitions: Vec<LeaderPartition>,
    #[prost(uint64, tag = "3")]
    sent_bytes: u64,
    #[prost(bytes = "bytes", tag = "1000")]
    unknown: Bytes,
}

/// The message head of the first release.
#[derive(Clone, PartialEq, prost::Message)]
struct FirstHead {
    #[prost(message, repeated, tag = "1")]
    partitions: Vec<FirstPartition>,
    #[prost(message, optional, tag = "2")]
    refused: Option<ServiceError>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct FirstPartition {
    #[prost(bytes = "bytes", tag = "1")]
    topic_id: Bytes,
    #[prost(int32, tag = "2")]
    partition: i32,
    #[prost(int32, tag = "3")]
    leader_epoch: i32,
    #[prost(int32, tag = "4")]
    error: i32,
    #[prost(int64, tag = "5")]
    high_watermark: i64,
    #[prost(int64, tag = "6")]
    log_start_offset: i64,
    #[prost(int64, tag = "7")]
    base_offset: i64,
    #[prost(message, optional, tag = "8")]
    diverging_epoch: Option<EpochEnd>,
    #[prost(int32, tag = "10")]
    last_fetched_epoch: i32,
    #[prost(uint32, tag = "9")]
    length: u32,
    #[prost(string, tag = "11")]
    traceparent: String,
}

/// The received bytes that the follower reports when it has reached `end`, as counted by the leader and by itself.
async fn received_bytes<H>(stream: &mut RawStream<H>, end: i64) -> (u64, u64) {
    let mut own = 0;
    loop {
        let Some(Message::Positions(positions)) = stream.next().await else {
            panic!("the stream ended");
        };
        own += positions.consumed_bytes;
        let at_end = |position: &strom_proto::v1::FollowerPosition| position.fetch_offset == end;
        if own > 0 && positions.partitions.iter().any(at_end) {
            return (positions.taken_bytes, own);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_that_the_follower_does_not_know_count_too() {
    let (_cluster, streams) = with_raw_leader::<LaterHead>().await;
    let (mut stream, _) = streams.next().await;
    let good = records(0, 1);
    let head = LaterHead {
        partitions: vec![part(&good)],
        sent_bytes: 1_000_123,
        unknown: vec![7; 1_000_000].into(),
    };
    stream.send(head, good).await;
    assert_eq!(received_bytes(&mut stream, 2).await.0, 1_000_123);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_of_the_first_release_gets_its_own_count() {
    let (_cluster, streams) = with_raw_leader::<LeaderHead>().await;
    let (mut stream, _) = streams.next().await;
    let good = records(0, 1);
    let head = LeaderHead {
        partitions: vec![part(&good)],
        ..Default::default()
    };
    let sent = head.encoded_len() + good.len();
    stream.send(head, good).await;
    assert_eq!(
        received_bytes(&mut stream, 2).await,
        (0, u64::try_from(sent).unwrap())
    );
}

#[test]
fn followers_of_the_first_release_count_what_the_leader_counts() {
    // Every field is listed, so that a new one does not compile without a decision whether it counts.
    let head = LeaderHead {
        partitions: vec![LeaderPartition {
            topic_id: Bytes::from_static(&[7; 16]),
            partition: 3,
            leader_epoch: 4,
            error: 5,
            high_watermark: 600,
            log_start_offset: 70,
            base_offset: 599,
            diverging_epoch: Some(EpochEnd {
                epoch: 3,
                end_offset: 500,
            }),
            last_fetched_epoch: 3,
            length: 4,
            traceparent: "00-1-2-01".into(),
            // Only tiered topics have them, which the first release cannot follow.
            producers: Bytes::new(),
            // The same holds for the topics of mirrors.
            kept_from: None,
        }],
        refused: Some(ServiceError::default()),
        sent_bytes: 1 << 40,
    };
    let known = FirstHead::decode(&head.encode_to_vec()[..]).unwrap();
    let counted = known.encoded_len() + 4;
    let message = SplicedMessage::new(head, Bytes::from_static(b"data"));
    assert_eq!(window_bytes(&message), u64::try_from(counted).unwrap());
}
