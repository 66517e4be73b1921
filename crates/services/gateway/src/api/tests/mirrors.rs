//! Mirrors: changes go to the controllers, and descriptions combine the metadata with the replies of all brokers.

use strom_kafka_codec::messages::*;
use strom_metadata::{MIRROR_CHECKS_LEVEL, MIRRORS_LEVEL, STANDBY_MIRRORS_LEVEL};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::alter_mirror_request::Action;
use strom_proto::v1::broker_mirrors_server::BrokerMirrors;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::mirror_partition::State;
use strom_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::broker::FakeBroker;
use super::cluster::{Cluster, record, topic_id};

#[tonic::async_trait]
impl BrokerMirrors for FakeBroker {
    /// Broker 1 has copied partition 0 of `orders`, and broker 2 partition 1.
    async fn describe_mirror(
        &self,
        _: Request<v1::DescribeMirrorRequest>,
    ) -> Result<Response<v1::DescribeMirrorReply>, Status> {
        self.called("describe_mirror")?;
        let status = v1::MirrorPartitionStatus {
            topic_id: topic_id_bytes(topic_id(1)),
            partition: self.id.get() - 1,
            source_end_offset: 70,
            end_offset: 60 + i64::from(self.id.get()),
            detail: "waits".into(),
            ..Default::default()
        };
        Ok(Response::new(v1::DescribeMirrorReply {
            partitions: vec![status],
            problems: Vec::new(),
            groups: vec![v1::MirrorGroupStatus {
                group: format!("group-{}", 9 - self.id.get()),
                is_here: true,
                waits_for: String::new(),
                group_type: "share".into(),
                is_on_both_sides: self.id.get() == 1,
            }],
        }))
    }

    async fn check_source(
        &self,
        request: Request<v1::CheckSourceRequest>,
    ) -> Result<Response<v1::CheckSourceReply>, Status> {
        self.called("check_source")?;
        let mut reply = v1::CheckSourceReply::default();
        match request.into_inner().mirror.as_str() {
            "forgotten" if self.id.get() == 2 => reply.problem = "cannot read the file".into(),
            "old" => reply.source_user = "strom".into(),
            "users" => reply.source_user = format!("user-{}", self.id),
            "split" => reply.source_cluster_id = format!("cluster-{}", self.id),
            _ => {}
        }
        Ok(Response::new(reply))
    }
}

fn alter(action: Action, topics: &[&'static str]) -> AlterMirrorRequest {
    AlterMirrorRequest {
        mirror: "old".into(),
        action: i8::try_from(action as i32).unwrap(),
        topics: topics.iter().map(|&topic| topic.into()).collect(),
        timeout_ms: 5_000,
        ..Default::default()
    }
}

async fn mirrored() -> Cluster {
    let cluster = Cluster::with_topics().await.at_level(MIRRORS_LEVEL).await;
    let created = cluster.send(0, &alter(Action::Create, &["ord.*"])).await;
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
    let failed = v1::MirrorPartition {
        state: State::Failed.into(),
        reason: "unclean election".into(),
        ..Default::default()
    };
    let topic = v1::MirrorTopicRecord {
        topic_id: topic_id_bytes(topic_id(1)),
        name: "orders".into(),
        mirror: "old".into(),
        partitions: vec![Default::default(), failed],
        ..Default::default()
    };
    let at = cluster
        .controller
        .commit(vec![record(Record::MirrorTopic(topic))]);
    cluster.wait_for(at).await;
    cluster
}

#[tokio::test]
async fn the_replies_of_all_brokers_are_combined() {
    let cluster = mirrored().await;
    let described = cluster.send(0, &DescribeMirrorsRequest::default()).await;
    let [mirror] = described.mirrors.as_slice() else {
        panic!("{described:?}");
    };
    assert_eq!(
        (mirror.name.as_str(), mirror.topics.as_slice()),
        ("old", &["ord.*".into()][..])
    );
    let partitions = mirror.mirror_topics[0].partitions.iter();
    let partitions: Vec<_> = partitions
        .map(|one| (one.state, one.end_offset, one.detail.as_str()))
        .collect();
    assert_eq!(
        partitions,
        [(0, 61, "waits"), (4, 62, "unclean election"), (0, -1, "")]
    );
    let groups = mirror.mirror_groups.iter();
    let groups = groups.map(|one| {
        (
            one.group_id.as_str(),
            one.group_type.as_deref(),
            one.is_on_both_sides,
        )
    });
    assert_eq!(
        Vec::from_iter(groups),
        [
            ("group-7", Some("share"), false),
            ("group-8", Some("share"), true)
        ]
    );

    cluster.script_brokers(|script| script.status = Some(Status::unavailable("gone")));
    let described = cluster.send(0, &DescribeMirrorsRequest::default()).await;
    let problems = described.mirrors[0]
        .problems
        .iter()
        .map(|problem| (problem.broker_id, problem.is_unanswered));
    assert_eq!(Vec::from_iter(problems), [(1, true), (2, true)]);
}

#[tokio::test]
async fn a_standby_is_created_and_changed() {
    let cluster = Cluster::with_topics().await.at_level(STANDBY_MIRRORS_LEVEL).await;
    for (action, is_standby) in [(Action::CreateStandby, true), (Action::ClearStandby, false)] {
        let changed = cluster.send(0, &alter(action, &["ord.*"])).await;
        assert_eq!(changed.error_code, 0, "{:?}", changed.error_message);
        let described = cluster.send(0, &DescribeMirrorsRequest::default()).await;
        assert_eq!(described.mirrors[0].is_standby, is_standby);
    }
}

#[tokio::test]
async fn errors_of_the_controllers_reach_the_client() {
    let cluster = mirrored().await;
    let refused = cluster.send(0, &alter(Action::Promote, &["clicks"])).await;
    assert_eq!(refused.error_code, ErrorCode::UnknownTopicOrPartition as i16);
    assert!(refused.error_message.is_some());
    let failed = cluster.send(0, &alter(Action::Promote, &["orders"])).await;
    assert_eq!(failed.error_code, ErrorCode::InvalidRequest as i16);
    let missing = DescribeMirrorsRequest {
        mirrors: Some(vec!["new".into()]),
    };
    let missing = cluster.send(0, &missing).await;
    assert_eq!(missing.error_code, ErrorCode::ResourceNotFound as i16);
}

#[tokio::test]
async fn each_broker_must_reach_the_same_source() {
    let cluster = Cluster::with_topics().await.at_level(MIRROR_CHECKS_LEVEL).await;
    for (mirror, problem) in [
        ("old", None),
        ("users", None),
        (
            "forgotten",
            Some("Broker 2 cannot use the source cluster: cannot read the file"),
        ),
        ("split", Some("different clusters")),
        ("../old", Some("The name of a mirror")),
    ] {
        let request = AlterMirrorRequest {
            mirror: mirror.into(),
            ..alter(Action::CheckSource, &[])
        };
        let checked = cluster.send(0, &request).await;
        assert_eq!(checked.error_code == 0, problem.is_none(), "{checked:?}");
        assert_eq!(
            checked.source_user.as_deref(),
            (mirror == "old").then_some("strom")
        );
        let message = checked.error_message.as_deref().unwrap_or_default();
        assert!(message.contains(problem.unwrap_or_default()), "{message}");
    }
}
