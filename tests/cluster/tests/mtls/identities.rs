//! Authorization by certificate: a service may call only the methods of its role, and a broker may act only for itself.

use strom_cluster::raw::RawClient;
use strom_cluster::requests::{batch, create_topic};
use strom_grpc_client::{Peers, ProduceClient, StreamLimits};
use strom_proto::splice::{self, Payload, SplicedMessage};
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_proto::v1::follower_head::Message;
use strom_proto::v1::{
    AllocateProducerIdsRequest, AlterConfigsRequest, AlterConfigsResource, AlterPartitionRequest,
    BrokerHeartbeatRequest, ConfigResourceType, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeQuorumRequest, FetchHead, FetchRequestHead, FollowerHead, FollowerHello,
    LeaderHead, NewTopic, ProduceHead, ProducePartition, RegisterBrokerRequest, UnregisterBrokerRequest,
};
use strom_testkit::{Cluster, Member};
use strom_types::{BrokerId, ErrorCode, Identity};
use tonic::metadata::MetadataMap;
use tonic::{Code, Response, Status};

use super::callers::{controller, peers};
use super::{builder, refused, rejection_logs};

const BROKER: Identity = Identity::Broker(BrokerId(1));
const DEAD_LETTERS: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

fn assert_denied<T: std::fmt::Debug>(what: &str, outcome: Result<Response<T>, Status>) {
    assert_eq!(outcome.unwrap_err().code(), Code::PermissionDenied, "{what}");
}

#[tokio::test]
async fn each_role_may_call_only_its_own_methods() {
    let cluster = builder().start().await;
    let member = Member::Controller(0);

    let mut gateway = controller(&cluster, &peers(&cluster, &[Identity::Gateway]));
    gateway.describe_quorum(DescribeQuorumRequest {}).await.unwrap();
    let alter = AlterPartitionRequest::default();
    assert_denied("AlterPartition", gateway.alter_partition(alter.clone()).await);
    assert_denied("AlterPartition", gateway.alter_partition(alter).await);
    let register = RegisterBrokerRequest::default();
    assert_denied("RegisterBroker", gateway.register_broker(register).await);
    assert_eq!(refused(&cluster, member, "role"), 3.0);
    assert_eq!(
        rejection_logs(&cluster).len(),
        2,
        "one line for each method: {:#?}",
        rejection_logs(&cluster)
    );

    let broker_peers = peers(&cluster, &[BROKER]);
    let mut broker = controller(&cluster, &broker_peers);
    let delete = DeleteTopicsRequest::default();
    assert_denied("DeleteTopics", broker.delete_topics(delete).await);
    let unregister = UnregisterBrokerRequest { broker_id: 0 };
    assert_denied("UnregisterBroker", broker.unregister_broker(unregister).await);

    let address = cluster.internal_address(Member::Broker(0));
    let mut control = BrokerControlClient::new(broker_peers.control(BrokerId(0), &address).unwrap());
    let delete = DeleteRecordsRequest::default();
    assert_denied("DeleteRecords", control.delete_records(delete).await);
    let (_sender, body) = splice::channel::<FetchRequestHead>(1024);
    let transport = broker_peers.data(BrokerId(0), &address).unwrap();
    let path = "/strom.v1.BrokerData/Fetch";
    let fetch = splice::open::<_, _, FetchHead>(transport, path, MetadataMap::new(), body, 1024).await;
    assert_eq!(fetch.err().unwrap().code(), Code::PermissionDenied);
    assert_eq!(refused(&cluster, Member::Broker(0), "role"), 2.0);
}

#[tokio::test]
async fn a_broker_may_change_only_the_configs_of_groups() {
    let cluster = builder().start().await;
    let mut broker = controller(&cluster, &peers(&cluster, &[BROKER]));
    let request = |types: &[ConfigResourceType]| {
        let resources = types.iter().map(|&resource_type| AlterConfigsResource {
            resource_type: resource_type.into(),
            resource_name: "0".to_owned(),
            ..Default::default()
        });
        AlterConfigsRequest {
            resources: resources.collect(),
            validate_only: false,
        }
    };
    let group = ConfigResourceType::Group;
    assert!(broker.alter_configs(request(&[group])).await.is_ok());
    for other in [ConfigResourceType::Topic, ConfigResourceType::Broker] {
        assert_denied(
            "AlterConfigs",
            broker.alter_configs(request(&[group, other])).await,
        );
    }
}

#[tokio::test]
async fn a_broker_may_create_only_dead_letter_topics() {
    let cluster = builder().start().await;
    let mut broker = controller(&cluster, &peers(&cluster, &[BROKER]));
    let request = |name: &str, configs: &[(&str, &str)]| {
        let configs = configs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            configs: configs.collect(),
            ..Default::default()
        };
        CreateTopicsRequest {
            topics: vec![topic],
            validate_only: true,
        }
    };
    assert!(
        broker
            .create_topics(request("dlq.jobs", &[DEAD_LETTERS]))
            .await
            .is_ok()
    );
    for other in [
        request("orders", &[]),
        request("dlq.jobs", &[DEAD_LETTERS, ("retention.ms", "1")]),
        request("__transaction_state", &[DEAD_LETTERS]),
    ] {
        assert_denied("CreateTopics", broker.create_topics(other).await);
    }
}

#[tokio::test]
async fn a_broker_may_produce_only_to_dead_letter_topics() {
    let cluster = builder().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let orders = create_topic(&mut raw, "orders", 1, &[]).await;
    let letters = create_topic(&mut raw, "dlq.jobs", 1, &[DEAD_LETTERS]).await;
    let address = cluster.internal_address(Member::Broker(0));
    let producer = ProduceClient::new(
        peers(&cluster, &[BROKER]),
        BrokerId(0),
        address,
        StreamLimits::default(),
    );
    for (topic, expected) in [
        (orders, ErrorCode::ClusterAuthorizationFailed),
        (letters, ErrorCode::None),
    ] {
        let records = batch(&["x"]);
        let head = ProduceHead {
            acks: -1,
            timeout_ms: 30_000,
            partitions: vec![ProducePartition {
                expected_offset: None,
                topic_id: topic.as_bytes().to_vec().into(),
                partition: 0,
                length: u32::try_from(records.len()).unwrap(),
            }],
            ..Default::default()
        };
        let stream = producer.stream().await.unwrap();
        let call = stream.submit(head, records.into()).await.unwrap();
        let reply = call.await.unwrap().unwrap();
        assert_eq!(reply.partitions[0].error, expected as i32);
    }
    assert_eq!(refused(&cluster, Member::Broker(0), "role"), 1.0);
}

#[tokio::test]
async fn a_broker_cannot_act_for_another() {
    let cluster = builder().brokers(2).start().await;
    let peers = peers(&cluster, &[BROKER]);
    let mut caller = controller(&cluster, &peers);
    let register = RegisterBrokerRequest {
        broker_id: 0,
        ..Default::default()
    };
    assert_denied("RegisterBroker", caller.register_broker(register).await);
    let alter = AlterPartitionRequest {
        broker_id: 0,
        ..Default::default()
    };
    assert_denied("AlterPartition", caller.alter_partition(alter).await);
    let allocate = AllocateProducerIdsRequest {
        broker_id: 0,
        ..Default::default()
    };
    assert_denied(
        "AllocateProducerIds",
        caller.allocate_producer_ids(allocate).await,
    );
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: 0,
        ..Default::default()
    };
    let beats = caller.broker_heartbeat(tokio_stream::iter([heartbeat])).await;
    let status = beats.unwrap().into_inner().message().await.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    assert_eq!(refused(&cluster, Member::Controller(0), "broker"), 4.0);

    let leader = hello(&cluster, &peers, 0, 2).await;
    let refusal = leader.refused.unwrap();
    assert_eq!(
        refusal.code,
        ErrorCode::ClusterAuthorizationFailed as i32,
        "{refusal:?}"
    );
    assert_eq!(refused(&cluster, Member::Broker(0), "broker"), 1.0);
    assert_eq!(
        rejection_logs(&cluster).len(),
        5,
        "{:#?}",
        rejection_logs(&cluster)
    );
}

/// Opens a replication stream to broker `leader` as broker `follower`, and returns the first reply.
async fn hello(cluster: &Cluster, peers: &Peers, leader: i32, follower: i32) -> LeaderHead {
    let address = cluster.internal_address(Member::Broker(0));
    let transport = peers.data(BrokerId(0), &address).unwrap();
    let (sender, body) = splice::channel(1024);
    let hello = FollowerHello {
        broker_id: follower,
        leader_id: leader,
        ..Default::default()
    };
    let head = FollowerHead {
        message: Some(Message::Hello(hello)),
    };
    sender
        .send(SplicedMessage::new(head, Payload::new()))
        .await
        .unwrap();
    let path = "/strom.v1.Replication/Replicate";
    let mut replies = splice::open::<_, _, LeaderHead>(transport, path, MetadataMap::new(), body, 1 << 20)
        .await
        .unwrap();
    replies.next().await.unwrap().unwrap().head
}
