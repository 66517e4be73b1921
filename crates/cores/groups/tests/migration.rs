//! Upgrades of classic groups to newer protocols that are refused or interrupted.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use strom_groups::{
    Config, ConsumerGroupHeartbeat, Coordinator, Event, GroupState, JoinGroup, LeaveGroup, LeavingMember,
    MemberAssignment, OffsetCommit, OffsetCommitPartition, Protocol, Reply, StreamsGroupHeartbeat, SyncGroup,
};
use strom_types::{ErrorCode, LeaderEpoch, TopicId};

use crate::harness::consumer::Cluster;
use crate::harness::{Shell, assignment, replay, streams, subscription};

/// A coordinator with a stable group `g` of one classic member, to which the assignor with this name has assigned
/// `assigned`.
fn with_classic_group(assignor: &str, assigned: Bytes) -> Shell {
    let mut shell = Shell::new(Config {
        group_initial_rebalance_delay_ms: 0,
        ..Config::default()
    });
    let mut cluster = Cluster::default();
    cluster.set("t", 4, &[]);
    shell.topics = cluster.topics;
    shell.tell_topics(&[]);
    let request = shell.request();
    let join = JoinGroup {
        group_id: "g".to_owned(),
        client_id: "c".to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol {
            name: assignor.to_owned(),
            metadata: subscription(&["t"]),
        }],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id_suffix: "1".to_owned(),
        ..JoinGroup::default()
    };
    shell.step(Event::JoinGroup(request, join));
    shell.advance(Duration::from_millis(5));
    let request = shell.request();
    let sync = SyncGroup {
        group_id: "g".to_owned(),
        member_id: "c-1".to_owned(),
        generation: 1,
        assignments: vec![MemberAssignment {
            member_id: "c-1".to_owned(),
            assignment: assigned,
        }],
        ..SyncGroup::default()
    };
    shell.step(Event::SyncGroup(request, sync));
    shell.append_all();
    assert_eq!(shell.coordinator.describe("g").state, GroupState::Stable);
    shell
}

/// A consumer joins the group. Its request waits for the log unless it is refused.
fn join_consumer(shell: &mut Shell) {
    shell.replies.clear();
    let request = shell.request();
    let heartbeat = ConsumerGroupHeartbeat {
        group_id: "g".to_owned(),
        member_id: "n".to_owned(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        owned_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeat::default()
    };
    shell.step(Event::ConsumerGroupHeartbeat(request, heartbeat));
}

#[test]
fn user_data_of_custom_assignors_prevents_an_upgrade() {
    let plain = assignment(&[("t", vec![0, 1, 2, 3])].into());
    let with_user_data = Bytes::from([&plain[..plain.len() - 4], b"\0\0\0\x05tasks"].concat());
    for (assignor, assigned, expected) in [
        ("stream", &with_user_data, ErrorCode::GroupIdNotFound),
        ("stream", &plain, ErrorCode::None),
        ("cooperative-sticky", &with_user_data, ErrorCode::None),
    ] {
        let mut shell = with_classic_group(assignor, assigned.clone());
        join_consumer(&mut shell);
        shell.append_all();
        let [(_, Reply::ConsumerGroupHeartbeat(reply))] = &*shell.replies else {
            panic!("{:?}", shell.replies);
        };
        assert_eq!(reply.error, expected, "{assignor}: {:?}", reply.error_message);
    }
}

/// The records may be split over several batches, and a failover may keep only the first ones.
#[test]
fn a_partly_written_upgrade_does_not_lower_epochs() {
    let mut shell = with_classic_group("range", assignment(&[("t", vec![0, 1, 2, 3])].into()));
    join_consumer(&mut shell);
    let (_, records) = shell.in_flight.pop_front().expect("the upgrade");
    for written in 0..=records.len() {
        let mut coordinator = Coordinator::new(shell.config.clone());
        replay(&shell.log, &mut coordinator);
        replay(&records[..written], &mut coordinator);
        coordinator.loaded(shell.now, shell.wall(), &mut Vec::new());
        let group = coordinator.describe_consumer_group("g");
        let mut epochs = group.members.iter().map(|member| member.member_epoch);
        assert!(
            epochs.all(|epoch| epoch <= group.group_epoch),
            "{written}: {group:#?}"
        );
    }
}

/// A Streams application has run for longer than offsets are kept, and stops. Its first member with the new protocol is
/// refused.
#[test]
fn a_refused_upgrade_keeps_the_offsets_of_an_application() {
    let mut shell = with_classic_group("range", assignment(&[("t", vec![0, 1, 2, 3])].into()));
    let request = shell.request();
    let offset = OffsetCommitPartition {
        topic: "t".to_owned(),
        topic_id: TopicId::ZERO,
        partition: 0,
        offset: 7,
        leader_epoch: LeaderEpoch::NONE,
        metadata: String::new(),
    };
    let commit = OffsetCommit {
        group_id: "g".to_owned(),
        member_id: "c-1".to_owned(),
        generation: 1,
        partitions: vec![offset],
        retention_ms: -1,
        ..OffsetCommit::default()
    };
    shell.step(Event::OffsetCommit(request, commit));
    shell.append_all();
    shell.now = shell.now + Duration::from_secs(8 * 86_400);
    let request = shell.request();
    let leave = LeaveGroup {
        group_id: "g".to_owned(),
        members: vec![LeavingMember {
            member_id: "c-1".to_owned(),
            ..LeavingMember::default()
        }],
    };
    shell.step(Event::LeaveGroup(request, leave));
    shell.append_all();

    let request = shell.request();
    let heartbeat = StreamsGroupHeartbeat {
        group_id: "g".to_owned(),
        member_id: "s".to_owned(),
        rebalance_timeout_ms: 10_000,
        process_id: Some("p".to_owned()),
        owned_tasks: Some(BTreeSet::new()),
        topology: Some(streams::topology("0:t/1:+c", 0)),
        ..StreamsGroupHeartbeat::default()
    };
    shell.step(Event::StreamsGroupHeartbeat(request, Box::new(heartbeat)));
    shell.append_all();
    let Some(Reply::StreamsGroupHeartbeat(reply)) = shell.reply(request) else {
        panic!("{:?}", shell.replies);
    };
    assert_eq!(reply.error, ErrorCode::StreamsInvalidTopology);
    shell.advance(Duration::from_secs(3_600));
    shell.append_all();
    assert_eq!(shell.coordinator.fetch_all_offsets("g", false).len(), 1);
}
