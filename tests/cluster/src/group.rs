//! A group member on a raw connection, which sends only the requests that the test asks for.

use bytes::Bytes;
use strom_kafka_codec::messages::join_group_request::JoinGroupRequestProtocol;
use strom_kafka_codec::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use strom_kafka_codec::messages::sync_group_request::SyncGroupRequestAssignment;
use strom_kafka_codec::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, OffsetCommitRequest, SyncGroupRequest, SyncGroupResponse,
};

use crate::codes::{LEADER_NOT_AVAILABLE, MEMBER_ID_REQUIRED, NONE, UNKNOWN_MEMBER_ID};
use crate::raw::RawClient;

const JOIN_GROUP: i16 = 7;
const COORDINATOR_CODES: [i16; 4] = [14, 15, 16, LEADER_NOT_AVAILABLE];

/// A member of a classic consumer group, with the fields that its requests carry.
#[derive(Clone, Debug)]
pub struct Member {
    pub group: String,
    pub id: String,
    pub instance: Option<String>,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub generation: i32,
}

impl Member {
    pub fn new(group: &str) -> Self {
        Member {
            group: group.to_owned(),
            id: String::new(),
            instance: None,
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            generation: -1,
        }
    }

    pub fn join_request(&self) -> JoinGroupRequest {
        JoinGroupRequest {
            group_id: self.group.clone().into(),
            session_timeout_ms: self.session_timeout_ms,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            member_id: self.id.clone().into(),
            group_instance_id: self.instance.clone().map(Into::into),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: Bytes::from_static(b"m"),
            }],
            ..Default::default()
        }
    }

    /// Sends a JoinGroup request without waiting for the response, which may depend on other members.
    pub async fn send_join(&self, raw: &mut RawClient) {
        raw.send(JOIN_GROUP, &self.join_request()).await;
    }

    /// Receives the response to [`send_join`](Self::send_join).
    pub async fn joined(&mut self, raw: &mut RawClient) -> JoinGroupResponse {
        let (_, reply) = raw.receive::<JoinGroupResponse>(JOIN_GROUP).await;
        if reply.error_code == NONE {
            self.id = reply.member_id.to_string();
            self.generation = reply.generation_id;
        }
        reply
    }

    /// Joins the group: waits for a coordinator and repeats the request with the assigned member id.
    pub async fn join(&mut self, raw: &mut RawClient) -> JoinGroupResponse {
        let deadline = tokio::time::Instant::now() + crate::PATIENCE;
        loop {
            self.send_join(raw).await;
            let reply = self.joined(raw).await;
            match reply.error_code {
                MEMBER_ID_REQUIRED => self.id = reply.member_id.to_string(),
                code if COORDINATOR_CODES.contains(&code) => {
                    assert!(
                        tokio::time::Instant::now() < deadline,
                        "no coordinator: error {code}"
                    );
                    find_coordinator(raw, &self.group).await;
                }
                _ => return reply,
            }
        }
    }

    /// Sends a SyncGroup request. The leader of the generation passes the assignments.
    pub async fn sync(
        &self,
        raw: &mut RawClient,
        assignments: &[(&str, &'static [u8])],
    ) -> SyncGroupResponse {
        let assignments = assignments
            .iter()
            .map(|(id, assignment)| SyncGroupRequestAssignment {
                member_id: (*id).to_owned().into(),
                assignment: Bytes::from_static(assignment),
            });
        let request = SyncGroupRequest {
            group_id: self.group.clone().into(),
            generation_id: self.generation,
            member_id: self.id.clone().into(),
            group_instance_id: self.instance.clone().map(Into::into),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: assignments.collect(),
        };
        raw.call(5, &request).await
    }

    pub async fn heartbeat(&self, raw: &mut RawClient) -> i16 {
        let request = HeartbeatRequest {
            group_id: self.group.clone().into(),
            generation_id: self.generation,
            member_id: self.id.clone().into(),
            group_instance_id: self.instance.clone().map(Into::into),
        };
        raw.call(4, &request).await.error_code
    }

    /// Commits an offset for partition 0 and returns the error code.
    pub async fn commit(&self, raw: &mut RawClient, topic: &str, offset: i64, metadata: &str) -> i16 {
        self.commit_of(raw, (topic, 0), offset, metadata).await
    }

    pub async fn commit_of(&self, raw: &mut RawClient, of: (&str, i32), offset: i64, metadata: &str) -> i16 {
        let request = OffsetCommitRequest {
            group_id: self.group.clone().into(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.clone().into(),
            group_instance_id: self.instance.clone().map(Into::into),
            topics: vec![OffsetCommitRequestTopic {
                name: of.0.to_owned().into(),
                partitions: vec![OffsetCommitRequestPartition {
                    partition_index: of.1,
                    committed_offset: offset,
                    committed_metadata: Some(metadata.to_owned().into()),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let reply = raw.call(8, &request).await;
        let topic = reply.topics.first().expect("the topic's reply");
        topic
            .partitions
            .first()
            .expect("the partition's reply")
            .error_code
    }
}

/// Looks up a group's coordinator and returns the error code. This creates the offsets topic if it does not exist.
pub async fn find_coordinator(raw: &mut RawClient, group: &str) -> i16 {
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![group.to_owned().into()],
        ..Default::default()
    };
    let reply = raw.call(4, &request).await;
    reply.coordinators.first().expect("a coordinator").error_code
}

/// Waits until the group's coordinator accepts requests.
pub async fn wait_coordinator(raw: &mut RawClient, group: &str) {
    let deadline = tokio::time::Instant::now() + crate::PATIENCE;
    // The consumer protocol also needs the list of topics, which can reach the coordinator after the groups are loaded.
    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: group.to_owned().into(),
        member_id: "unknown".into(),
        member_epoch: 1,
        ..Default::default()
    };
    loop {
        let found = find_coordinator(raw, group).await;
        // A classic heartbeat gets no error while the coordinator is loading the group.
        let classic = Member::new(group).heartbeat(raw).await;
        let consumer = raw.call(1, &heartbeat).await.error_code;
        if found == NONE && classic == UNKNOWN_MEMBER_ID && !COORDINATOR_CODES.contains(&consumer) {
            return;
        }
        assert!(
            tokio::time::Instant::now() < deadline,
            "no coordinator: errors {found}, {classic} and {consumer}"
        );
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}
