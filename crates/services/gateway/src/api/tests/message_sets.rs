//! Produce versions 0 to 2 and Fetch versions 0 to 3, which use message sets.

use std::time::Duration;

use bytes::Bytes;
use strom_kafka_codec::messages::{
    AlterConfigsRequest, ApiVersionsRequest, FetchResponse, alter_configs_request,
};
use strom_records::{
    Batch, BatchBuilder, Codec, Compression, ControlMarker, DownConversion, MAX_DECOMPRESSED_BYTES,
    MarkerKind, NewRecord, patch_in_place,
};
use strom_security::Principal;
use strom_settings::cores;
use strom_types::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId};
use tokio::time::{Instant, timeout};

use super::access::guarded;
use super::cluster::{Cluster, connection, connection_of};
use super::fetch::from;
use super::produce::produce;

pub(super) fn batch(base_offset: i64, codec: Codec, values: &[&[u8]]) -> Bytes {
    let mut batch = BatchBuilder::new()
        .base_offset(base_offset)
        .compression(Compression::of(codec));
    for value in values {
        let record = NewRecord {
            timestamp: 1_700_000_000_000,
            value: Some(value),
            ..Default::default()
        };
        batch.push(&record).unwrap();
    }
    batch.build().unwrap()
}

fn marker(offset: i64) -> Bytes {
    let kind = MarkerKind::Commit;
    let marker = ControlMarker {
        kind,
        coordinator_epoch: 0,
    };
    let marker = marker.build(ProducerId(7), ProducerEpoch(0), 0).unwrap();
    patch_in_place(marker[..].into(), offset, LeaderEpoch(5)).unwrap()
}

fn message_set(magic: i8, codec: Codec) -> Bytes {
    let rules = DownConversion {
        magic,
        from_offset: 0,
        max_bytes: usize::MAX,
    };
    let set = rules.convert(&batch(0, codec, &[b"a", b"b"])).unwrap();
    set.messages
}

#[tokio::test]
async fn produced_message_sets_reach_the_leader_as_batches() {
    let cluster = Cluster::with_topics().await;
    for version in 0..=2 {
        for codec in [Codec::None, Codec::Gzip, Codec::Lz4] {
            let set = message_set(i8::from(version == 2), codec);
            let reply = cluster.send(version, &produce("orders", set)).await;
            assert_eq!(reply.responses[0].partition_responses[0].error_code, 0);
            let batch = Batch::whole(cluster.data.produced_records()).unwrap();
            assert_eq!((batch.header.record_count, batch.header.codec()), (2, Ok(codec)));
        }
    }
    // Kafka accepts batches in these versions, too.
    let sent = batch(0, Codec::None, &[b"a"]);
    cluster.send(2, &produce("orders", sent.clone())).await;
    assert_eq!(cluster.data.produced_records(), sent);
}

#[tokio::test]
async fn invalid_message_sets_are_refused() {
    let cluster = Cluster::with_topics().await;
    let mut damaged = message_set(1, Codec::None).to_vec();
    damaged[20] ^= 1;
    let reply = cluster.send(2, &produce("orders", damaged.into())).await;
    let code = reply.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::CorruptMessage as i16);
    // Current versions have no message sets.
    assert!(cluster.data.produced().partitions.is_empty());
    let set = message_set(1, Codec::None);
    cluster.send(3, &produce("orders", set.clone())).await;
    assert_eq!(cluster.data.produced_records(), set, "the leader refuses it");
}

#[tokio::test]
async fn message_sets_that_cannot_be_written_are_not_converted() {
    let cluster = guarded(Vec::new()).await;
    // Other requests have all permits, so a conversion would wait.
    let mut others = Vec::new();
    for _ in 0..cores().div_ceil(2) {
        let mut other = cluster
            .gateway
            .message_conversion()
            .of_produce(cluster.gateway.memory());
        other.run(Bytes::new(), Ok).await.unwrap();
        others.push(other);
    }
    for (user, topic, partition, expected) in [
        ("nobody", "orders", 0, ErrorCode::TopicAuthorizationFailed),
        ("root", "missing", 0, ErrorCode::UnknownTopicOrPartition),
        ("root", "orders", 9, ErrorCode::UnknownTopicOrPartition),
        ("root", "__consumer_offsets", 0, ErrorCode::InvalidTopicException),
    ] {
        let client = connection_of(Principal::user(user), None);
        let mut request = produce(topic, message_set(1, Codec::Gzip));
        request.topic_data[0].partition_data[0].index = partition;
        let reply = timeout(Duration::from_secs(30), cluster.send_on(&client, 2, &request)).await;
        let code = reply.unwrap().responses[0].partition_responses[0].error_code;
        assert_eq!(code, expected as i16, "{user} writes to {topic}-{partition}");
    }
    drop(others);
}

#[tokio::test]
async fn message_sets_may_decompress_to_the_size_limit_of_their_topic() {
    let cluster = Cluster::with_topics().await;
    let rules = DownConversion {
        magic: 1,
        from_offset: 0,
        max_bytes: usize::MAX,
    };
    let large = batch(0, Codec::Lz4, &[&vec![0; MAX_DECOMPRESSED_BYTES]]);
    let set = rules.convert(&large).unwrap().messages;
    let code = async || {
        let reply = cluster.send(2, &produce("orders", set.clone())).await;
        reply.responses[0].partition_responses[0].error_code
    };
    assert_eq!(code().await, ErrorCode::MessageTooLarge as i16);
    let request = AlterConfigsRequest {
        resources: vec![alter_configs_request::AlterConfigsResource {
            resource_type: 2,
            resource_name: "orders".into(),
            configs: vec![alter_configs_request::AlterableConfig {
                name: "max.message.bytes".into(),
                value: Some("100000000".into()),
            }],
        }],
        validate_only: false,
    };
    assert_eq!(cluster.send(2, &request).await.responses[0].error_code, 0);
    assert_eq!(code().await, 0);
}

/// The offsets of uncompressed messages.
fn offsets(reply: &FetchResponse) -> Vec<i64> {
    let data = &reply.responses[0].partitions[0];
    assert_eq!(data.error_code, 0);
    let mut messages = &data.records.as_ref().unwrap()[..];
    let mut offsets = Vec::new();
    while !messages.is_empty() {
        offsets.push(i64::from_be_bytes(messages[..8].try_into().unwrap()));
        let size = u32::from_be_bytes(messages[8..12].try_into().unwrap());
        messages = &messages[12 + usize::try_from(size).unwrap()..];
    }
    offsets
}

#[tokio::test]
async fn fetched_batches_become_message_sets() {
    let cluster = Cluster::with_topics().await;
    cluster.data.set_batches(vec![
        batch(0, Codec::None, &[b"a", b"b", b"c"]),
        batch(3, Codec::None, &[b"d"]),
    ]);
    for version in 0..=3 {
        let reply = cluster.send(version, &from(1)).await;
        assert_eq!(offsets(&reply), [1, 2, 3], "version {version}");
        let records = reply.responses[0].partitions[0].records.clone().unwrap();
        assert_eq!(records[16], u8::from(version >= 2), "magic in version {version}");
        assert_eq!(offsets(&cluster.send(version, &from(4)).await), [0; 0]);
    }
    cluster.data.set_batches(vec![batch(0, Codec::Zstd, &[b"a"])]);
    let refused = cluster.send(2, &from(0)).await;
    let code = refused.responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::UnsupportedCompressionType as i16);
}

#[tokio::test]
async fn requests_in_removed_versions_are_counted() {
    let cluster = Cluster::with_topics().await;
    let software = ApiVersionsRequest {
        client_software_name: "sarama".into(),
        client_software_version: "1.62".into(),
        ..Default::default()
    };
    let (old, named) = (connection(None), connection(None));
    cluster.send_on(&named, 3, &software).await;
    for (client, version) in [(&old, 3), (&old, 3), (&named, 2), (&named, 4)] {
        cluster.send_on(client, version, &from(0)).await;
    }
    let counts = cluster.gateway.metrics().deprecated_requests();
    let expected = [
        (["Fetch", "2", "sarama", "1.62"], 1),
        (["Fetch", "3", "unknown", "unknown"], 2),
    ];
    assert_eq!(
        counts,
        expected.map(|(labels, count)| (labels.map(str::to_owned).to_vec(), count))
    );
}

/// Each reply of the brokers has one batch.
#[tokio::test]
async fn consumers_read_on_after_transaction_markers() {
    let cluster = Cluster::with_topics().await;
    let markers = (0..5)
        .map(marker)
        .chain([batch(5, Codec::None, &[b"a"]), marker(6)]);
    cluster.data.set_batches(markers.collect());
    let mut request = from(0);
    request.topics[0].partitions[0].partition_max_bytes = 1;
    assert_eq!(offsets(&cluster.send(3, &request).await), [5]);
    // There is nothing but a marker at the end, so the consumer waits.
    request.topics[0].partitions[0].fetch_offset = 6;
    request.max_wait_ms = 50;
    let begun = Instant::now();
    assert_eq!(offsets(&cluster.send(3, &request).await), [0; 0]);
    assert!(begun.elapsed() < Duration::from_secs(30));
}
