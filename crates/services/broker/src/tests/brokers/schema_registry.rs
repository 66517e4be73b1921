//! The topic of the schema registry accepts only conditional appends.

use bytes::Bytes;
use strom_config::SCHEMA_REGISTRY;
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::splice::{self, SplicedMessage, SplicedStream};
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::{self, ProduceHead, ProducePartition, ProducePartitionReply, ProduceReplyHead};
use strom_types::{BrokerId, ErrorCode, Offset};
use tonic::metadata::MetadataMap;

use super::cluster::{Cluster, Settings, key};
use super::compacted::keyed;
use super::writing::batch;

fn registry_cluster() -> Cluster {
    Cluster::start(Settings {
        topic_configs: vec![(SCHEMA_REGISTRY, "true"), ("cleanup.policy", "compact")],
        ..Settings::with_stable_isr()
    })
}

async fn produce(
    cluster: &Cluster,
    records: Bytes,
    expected_offset: Option<Offset>,
) -> ProducePartitionReply {
    let head = ProduceHead {
        acks: -1,
        timeout_ms: 20_000,
        partitions: vec![ProducePartition {
            topic_id: topic_id_bytes(key(0).topic_id),
            partition: 0,
            length: u32::try_from(records.len()).unwrap(),
            expected_offset,
        }],
        ..Default::default()
    };
    let transport = cluster.node(2).peers.data(BrokerId(1), "local:broker-1").unwrap();
    let (sender, body) = splice::channel(1 << 20);
    let path = "/strom.v1.BrokerData/Produce";
    let opened = splice::open(transport, path, MetadataMap::new(), body, 1 << 20).await;
    let mut replies: SplicedStream<ProduceReplyHead> = opened.unwrap();
    sender.send(SplicedMessage::new(head, records)).await.unwrap();
    replies.next().await.unwrap().unwrap().head.partitions.remove(0)
}

async fn append_at(cluster: &Cluster, offset: Offset) -> ErrorCode {
    error_code(
        produce(cluster, keyed(b"key", Some(b"schema")), Some(offset))
            .await
            .error,
    )
}

/// Makes the topic a mirror whose partition has this state.
pub(super) fn mirror(cluster: &Cluster, forwards_writes: bool, state: v1::mirror_partition::State) {
    let mirror = Record::Mirror(v1::MirrorRecord {
        name: "old".into(),
        forwards_writes,
        ..Default::default()
    });
    let topic = Record::MirrorTopic(v1::MirrorTopicRecord {
        topic_id: topic_id_bytes(key(0).topic_id),
        name: "t".into(),
        mirror: "old".into(),
        partitions: vec![v1::MirrorPartition {
            state: state.into(),
            ..Default::default()
        }],
        ..Default::default()
    });
    cluster.commit(|_| (vec![mirror, topic], ()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_appends_at_the_same_offset_succeeds() {
    let cluster = registry_cluster();
    let outcomes = <[ErrorCode; 2]>::from(tokio::join!(append_at(&cluster, 0), append_at(&cluster, 0)));
    assert!(outcomes.contains(&ErrorCode::None), "{outcomes:?}");
    assert!(outcomes.contains(&ErrorCode::OffsetOutOfRange), "{outcomes:?}");
    assert_eq!(append_at(&cluster, 2).await, ErrorCode::OffsetOutOfRange);
    assert_eq!(append_at(&cluster, 1).await, ErrorCode::None);
    assert_eq!(cluster.partition(1, 0).log().log_end_offset(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_and_the_registry_never_share_a_topic() {
    let cluster = registry_cluster();
    let refused = produce(&cluster, batch(&[b"without a key"]), None).await;
    assert_eq!(error_code(refused.error), ErrorCode::InvalidTopicException);
    assert!(refused.error_message.contains(SCHEMA_REGISTRY), "{refused:?}");

    cluster.configure(Some("t"), SCHEMA_REGISTRY, "false");
    assert_eq!(append_at(&cluster, 0).await, ErrorCode::PolicyViolation);
    assert_eq!(produce(&cluster, keyed(b"key", None), None).await.error, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_refuses_conditional_appends_until_it_is_promoted() {
    use v1::mirror_partition::State::{Copying, Promoted};
    for forwards_writes in [false, true] {
        let cluster = registry_cluster();
        mirror(&cluster, forwards_writes, Copying);
        assert_eq!(append_at(&cluster, 0).await, ErrorCode::PolicyViolation);
        let deleted = cluster.partition(1, 0).delete_records(0).map(drop);
        assert_eq!(deleted, Err(ErrorCode::PolicyViolation));
        mirror(&cluster, forwards_writes, Promoted);
        assert_eq!(append_at(&cluster, 0).await, ErrorCode::None);
    }
}
