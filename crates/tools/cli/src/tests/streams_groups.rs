//! `strom group` with groups of Kafka Streams applications (KIP-1071).

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::*;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::golden::{self, check, mask_port};
use super::strom;
use crate::ExitCode;

/// The application `counts` reads `orders`, and stores its counts in a changelog.
fn answer(call: &Call) -> Answer {
    match call.key {
        ApiKey::DescribeGroups | ApiKey::ConsumerGroupDescribe | ApiKey::ShareGroupDescribe => {
            golden::group_not_found(call)
        }
        ApiKey::StreamsGroupDescribe => call.reply(&StreamsGroupDescribeResponse {
            groups: vec![group()],
            ..Default::default()
        }),
        _ => golden::answer(call),
    }
}

fn group() -> streams_group_describe_response::DescribedGroup {
    use streams_group_describe_response::{DescribedGroup, Subtopology, TopicInfo, Topology};
    let part = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["orders".into()],
        state_changelog_topics: vec![TopicInfo {
            name: "counts-store-changelog".into(),
            partitions: 2,
            ..Default::default()
        }],
        ..Default::default()
    };
    DescribedGroup {
        group_id: "counts".into(),
        group_state: "Stable".into(),
        group_epoch: 4,
        assignment_epoch: 4,
        topology: Some(Topology {
            epoch: 0,
            subtopologies: Some(vec![part]),
        }),
        members: vec![member("m-1", &[0], &[1]), member("m-2", &[1], &[0])],
        ..Default::default()
    }
}

fn member(id: &'static str, active: &[i32], standby: &[i32]) -> streams_group_describe_response::Member {
    use streams_group_describe_response::{Assignment, Member, TaskIds};
    let tasks = |partitions: &[i32]| {
        vec![TaskIds {
            subtopology_id: "0".into(),
            partitions: partitions.to_vec(),
        }]
    };
    let assignment = Assignment {
        active_tasks: tasks(active),
        standby_tasks: tasks(standby),
        ..Default::default()
    };
    Member {
        member_id: id.into(),
        client_id: "c".into(),
        client_host: "/10.0.0.1".into(),
        member_epoch: 4,
        process_id: "p".into(),
        assignment: assignment.clone(),
        target_assignment: assignment,
        ..Default::default()
    }
}

#[tokio::test]
async fn streams_groups_are_shown_with_tasks_and_topology() {
    let broker = FakeBroker::start(answer).await;
    let port = broker.address.rsplit(':').next().unwrap();
    for (name, line) in [
        ("group-describe-streams.table", "group describe counts"),
        ("group-describe-streams.json", "group describe counts -o json"),
        (
            "group-describe-streams-members.table",
            "group describe counts --members",
        ),
        (
            "group-describe-streams-topology.table",
            "group describe counts --topology",
        ),
    ] {
        let ran = strom(&broker.address, line, "").await;
        assert_eq!(ran.code, ExitCode::Ok, "{line}: {}", ran.err);
        check(name, &mask_port(&ran.out, port));
    }
}
