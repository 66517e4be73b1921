//! Members of the consumer protocol, with topics and configs that the broker passes to the core.

use std::sync::Arc;

use bytes::Bytes;
use strom_proto::v1::group_coordinator_server::GroupCoordinator;
use strom_proto::v1::{self, ConsumerGroupHeartbeatReply, metadata_record::Record};
use strom_types::{ErrorCode, TopicId};
use tonic::Request;
use uuid::Uuid;

use super::client::{Client, OK, code};
use super::node::{Lead, Node, partitions, remove_topic, topic, until};

fn id(n: u128) -> TopicId {
    TopicId(Uuid::from_u128(n))
}

/// A member, with the values from its last heartbeat reply.
struct Member {
    groups: crate::grpc::Groups,
    group: String,
    id: String,
    epoch: i32,
    assigned: Vec<(TopicId, Vec<i32>)>,
    /// The member's principal, for tests with ACLs.
    principal: Option<String>,
}

impl Member {
    fn new(node: &Node, group: &str, id: &str) -> Member {
        Member {
            groups: node.groups.clone(),
            group: group.into(),
            id: id.into(),
            epoch: 0,
            assigned: Vec::new(),
            principal: None,
        }
    }

    /// Sends a heartbeat with all fields, as clients do when they join and after changes.
    async fn heartbeat(&mut self, topics: &[&str], regex: Option<&str>) -> ConsumerGroupHeartbeatReply {
        let owned = self.assigned.iter().map(|(id, partitions)| v1::AssignedTopic {
            topic_id: Bytes::copy_from_slice(id.as_bytes()),
            topic_name: String::new(),
            partitions: partitions.clone(),
        });
        let request = v1::ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topics: Some(v1::SubscribedTopics {
                names: topics.iter().map(|topic| (*topic).into()).collect(),
            }),
            subscribed_topic_regex: regex.map(Into::into),
            owned_partitions: Some(v1::AssignedPartitions {
                topics: owned.collect(),
            }),
            client_id: "c".into(),
            client_host: "/h".into(),
            reader: self.principal.clone().map(|principal| v1::TopicReader {
                principal,
                host: "10.0.0.1".into(),
                open_without_rules: false,
                ..Default::default()
            }),
            ..Default::default()
        };
        let reply = self.groups.consumer_group_heartbeat(Request::new(request)).await;
        let reply = reply.unwrap().into_inner();
        if reply.error == OK {
            self.epoch = reply.member_epoch;
        }
        if let Some(assignment) = &reply.assignment {
            let topics = assignment.topics.iter();
            let topics = topics.map(|topic| {
                let id = TopicId::from_slice(&topic.topic_id).unwrap();
                (id, topic.partitions.clone())
            });
            self.assigned = topics.collect();
        }
        reply
    }

    /// Sends heartbeats until the member has the expected assignment.
    async fn expect_assignment(
        &mut self,
        topics: &[&str],
        regex: Option<&str>,
        expected: &[(TopicId, Vec<i32>)],
    ) {
        let member = tokio::sync::Mutex::new(self);
        until("the member has its partitions", || async {
            let mut member = member.lock().await;
            let reply = member.heartbeat(topics, regex).await;
            assert_eq!(reply.error, OK, "{:?}", reply.error_message);
            member.assigned == expected
        })
        .await;
    }
}

#[tokio::test]
async fn members_get_existing_and_new_topics() {
    let (node, _) = Node::in_memory();
    node.apply(vec![topic(id(1), "t")]);
    node.apply(partitions(id(1), 0..2));
    node.loaded().await;
    let mut named = Member::new(&node, "g", "m");
    named
        .expect_assignment(&["t"], None, &[(id(1), vec![0, 1])])
        .await;

    node.apply(partitions(id(1), 2..3));
    named
        .expect_assignment(&["t"], None, &[(id(1), vec![0, 1, 2])])
        .await;

    // A regular expression also matches topics that are created later.
    let mut matching = Member::new(&node, "h", "m");
    matching
        .expect_assignment(&[], Some("t.*"), &[(id(1), vec![0, 1, 2])])
        .await;
    let mut made = vec![topic(id(2), "t-2")];
    made.extend(partitions(id(2), 0..1));
    node.apply(made);
    let both = [(id(1), vec![0, 1, 2]), (id(2), vec![0])];
    matching.expect_assignment(&[], Some("t.*"), &both).await;
    node.apply(vec![remove_topic(id(1))]);
    matching
        .expect_assignment(&[], Some("t.*"), &[(id(2), vec![0])])
        .await;
    node.stop();
}

#[tokio::test]
async fn only_the_first_heartbeat_waits_for_the_admission_of_the_group() {
    let (node, _) = Node::in_memory();
    node.loaded().await;
    let mut member = Member::new(&node, "g", "m");
    let waits = ErrorCode::CoordinatorLoadInProgress;
    *node.admission.refuses_with.lock() = Some(waits);
    assert_eq!(member.heartbeat(&["t"], None).await.error, code(waits));
    *node.admission.refuses_with.lock() = None;
    assert_eq!(member.heartbeat(&["t"], None).await.error, OK);
    *node.admission.refuses_with.lock() = Some(waits);
    assert_eq!(member.heartbeat(&["t"], None).await.error, OK);
    node.stop();
}

fn may_describe(principal: &str, topic: &str) -> v1::AclBinding {
    v1::AclBinding {
        resource_type: 2,
        resource_name: topic.into(),
        pattern_type: 3,
        principal: principal.into(),
        host: "*".into(),
        operation: 8,
        permission: 3,
    }
}

#[tokio::test]
async fn a_pattern_matches_only_topics_that_the_client_may_describe() {
    let (node, _) = Node::in_memory();
    let mut made = vec![
        topic(id(1), "t-open"),
        topic(id(2), "t-hidden"),
        Record::Acl(may_describe("User:alice", "t-open")),
    ];
    made.extend(partitions(id(1), 0..1));
    made.extend(partitions(id(2), 0..1));
    node.apply(made);
    node.loaded().await;
    let mut everybody = Member::new(&node, "g", "m");
    let both = [(id(1), vec![0]), (id(2), vec![0])];
    everybody.expect_assignment(&[], Some("t.*"), &both).await;
    let mut alice = Member::new(&node, "h", "m");
    alice.principal = Some("User:alice".into());
    alice.expect_assignment(&[], Some("t.*"), &both[..1]).await;

    // Later ACL changes apply, too.
    let other = may_describe("User:alice", "t-hidden");
    node.apply(vec![Record::Acl(other.clone())]);
    alice.expect_assignment(&[], Some("t.*"), &both).await;
    node.apply(vec![Record::RemoveAcl(other)]);
    alice.expect_assignment(&[], Some("t.*"), &both[..1]).await;
    node.stop();
}

#[tokio::test]
async fn a_new_coordinator_gets_the_topics_and_configs() {
    let disk = strom_log::FaultStorage::default();
    let node = Node::start(Arc::new(disk), super::node::data(), Lead::elsewhere(1));
    let mut made = vec![
        topic(id(1), "t"),
        set(GROUP, "g", "consumer.heartbeat.interval.ms", "7000"),
    ];
    made.extend(partitions(id(1), 0..1));
    node.apply(made);
    node.lead(Lead::alone(2));
    node.loaded().await;
    let mut member = Member::new(&node, "g", "m");
    member.expect_assignment(&["t"], None, &[(id(1), vec![0])]).await;
    assert_eq!(member.heartbeat(&["t"], None).await.heartbeat_interval_ms, 7000);
    node.stop();
}

const GROUP: v1::ConfigResourceType = v1::ConfigResourceType::Group;

fn set(of: v1::ConfigResourceType, name: &str, key: &str, value: &str) -> Record {
    Record::Config(v1::ConfigRecord {
        resource_type: of.into(),
        resource_name: name.into(),
        key: key.into(),
        value: Some(value.into()).filter(|value: &String| !value.is_empty()),
    })
}

#[tokio::test]
async fn group_configs_can_be_changed_dynamically() {
    let (node, _) = Node::in_memory();
    let mut made = vec![topic(id(1), "t")];
    made.extend(partitions(id(1), 0..1));
    node.apply(made);
    node.loaded().await;
    let mut member = Member::new(&node, "g", "m");
    member.expect_assignment(&["t"], None, &[(id(1), vec![0])]).await;
    for (value, expected) in [("8000", 8000), ("", 5000)] {
        node.apply(vec![set(GROUP, "g", "consumer.heartbeat.interval.ms", value)]);
        let member = tokio::sync::Mutex::new(&mut member);
        until("the member gets the new interval", || async {
            member
                .lock()
                .await
                .heartbeat(&["t"], None)
                .await
                .heartbeat_interval_ms
                == expected
        })
        .await;
    }
    node.stop();
}

#[tokio::test]
async fn only_members_in_the_current_epoch_can_use_offsets() {
    let (node, _) = Node::in_memory();
    let mut made = vec![topic(id(1), "t")];
    made.extend(partitions(id(1), 0..1));
    node.apply(made);
    node.loaded().await;
    let mut member = Member::new(&node, "g", "m");
    member.expect_assignment(&["t"], None, &[(id(1), vec![0])]).await;
    let fetch = async |member_id: Option<&str>, member_epoch| {
        let request = v1::OffsetFetchRequest {
            group_id: "g".into(),
            member_id: member_id.map(Into::into),
            member_epoch,
            all: true,
            ..Default::default()
        };
        let reply = node.groups.offset_fetch(Request::new(request)).await;
        reply.unwrap().into_inner().error
    };
    assert_eq!(fetch(None, -1).await, OK, "an admin client");
    assert_eq!(fetch(Some("m"), member.epoch).await, OK);
    assert_eq!(
        fetch(Some("m"), member.epoch + 1).await,
        code(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        fetch(Some("other"), member.epoch).await,
        code(ErrorCode::UnknownMemberId)
    );
    assert_eq!(
        Client::new(&node.groups, "g").commit("t", 1).await,
        code(ErrorCode::UnknownMemberId),
        "only members can commit while there are any"
    );
    let described = describe(&node, &["g", "none"]).await;
    assert_eq!(
        (
            &*described[0].state,
            described[0].members.len(),
            described[1].error
        ),
        ("Stable", 1, code(ErrorCode::GroupIdNotFound))
    );
    node.stop();
}

/// A classic consumer joins an empty group of the consumer protocol, while the log rejects appends.
#[tokio::test]
async fn a_failed_protocol_change_does_not_block_other_requests() {
    let (node, _) = Node::in_memory();
    node.apply(vec![topic(id(1), "t")]);
    node.apply(partitions(id(1), 0..1));
    node.loaded().await;
    let mut member = Member::new(&node, "g", "m");
    member.expect_assignment(&["t"], None, &[(id(1), vec![0])]).await;
    member.epoch = -1;
    assert_eq!(member.heartbeat(&["t"], None).await.error, OK);
    let with_min_isr = |min_isr, partition_epoch| Lead {
        min_isr,
        partition_epoch,
        ..Lead::alone(1)
    };
    node.lead(with_min_isr(2, 11));
    let client = Client::new(&node.groups, "g");
    assert_eq!(
        client.join("", 30_000).await.error,
        code(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(client.committed("t").await, Ok(-1), "other requests are served");
    node.lead(with_min_isr(1, 12));
    assert_eq!(client.join("", 30_000).await.error, OK);
    node.stop();
}

async fn describe(node: &Node, groups: &[&str]) -> Vec<v1::ConsumerGroupDescription> {
    let request = v1::DescribeGroupsRequest {
        group_ids: groups.iter().map(|group| (*group).into()).collect(),
    };
    let reply = node.groups.describe_consumer_groups(Request::new(request)).await;
    reply.unwrap().into_inner().groups
}
