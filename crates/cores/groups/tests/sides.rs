//! The stored side of a group, for mirrors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use strom_groups::{
    Config, ConsumerGroupHeartbeat, DeliveryState, Event, JoinGroup, OffsetCommit, OffsetCommitPartition,
    Protocol, Reply, ShareGroupHeartbeat, ShareGroupRequest, ShareOffset, ShareStateBatch, SourceOffsetValue,
    StreamsGroupHeartbeat, StreamsTopology, Subtopology, TopicPartition,
};
use strom_types::GroupSide::{self, Here, Returned, Source};
use strom_types::{LeaderEpoch, Offset, RequestId, TopicId};

use crate::harness::Shell;
use crate::harness::consumer::Cluster;

type MakeEvent = fn(RequestId) -> Event;

const FINISHED: ShareStateBatch = ShareStateBatch {
    first_offset: 8,
    last_offset: 99,
    state: DeliveryState::Acknowledged,
    delivery_count: 2,
};

fn share(request: RequestId, action: ShareGroupRequest) -> Event {
    Event::ShareGroup {
        request,
        group_id: "g".to_owned(),
        action,
    }
}

fn commit(request: RequestId) -> Event {
    let partition = OffsetCommitPartition {
        topic: "t".to_owned(),
        topic_id: TopicId::ZERO,
        partition: 0,
        offset: 7,
        leader_epoch: LeaderEpoch::NONE,
        metadata: String::new(),
    };
    let commit = OffsetCommit {
        group_id: "g".to_owned(),
        generation: -1,
        partitions: vec![partition],
        retention_ms: -1,
        ..OffsetCommit::default()
    };
    Event::OffsetCommit(request, commit)
}

fn set_start_offset(request: RequestId) -> Event {
    let offset = ShareOffset {
        topic: "t".to_owned(),
        partition: 0,
        start_offset: 7,
        batches: vec![FINISHED],
    };
    share(request, ShareGroupRequest::AlterOffsets(vec![offset]))
}

fn join_classic(request: RequestId) -> Event {
    let protocol = Protocol {
        name: "sessioned".to_owned(),
        metadata: Bytes::new(),
    };
    let join = JoinGroup {
        group_id: "g".to_owned(),
        protocol_type: "connect".to_owned(),
        protocols: vec![protocol],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id_suffix: "m".to_owned(),
        ..JoinGroup::default()
    };
    Event::JoinGroup(request, join)
}

fn join_consumer(request: RequestId) -> Event {
    let heartbeat = ConsumerGroupHeartbeat {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        owned_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeat::default()
    };
    Event::ConsumerGroupHeartbeat(request, heartbeat)
}

fn join_share(request: RequestId) -> Event {
    let heartbeat = ShareGroupHeartbeat {
        member_id: "m".to_owned(),
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        ..ShareGroupHeartbeat::default()
    };
    share(request, ShareGroupRequest::Heartbeat(heartbeat))
}

fn join_streams(request: RequestId) -> Event {
    let subtopology = Subtopology {
        source_topics: BTreeSet::from(["t".into()]),
        ..Subtopology::default()
    };
    let heartbeat = StreamsGroupHeartbeat {
        group_id: "g".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 10_000,
        topology: Some(StreamsTopology {
            epoch: 0,
            subtopologies: BTreeMap::from([("0".into(), subtopology)]),
        }),
        owned_tasks: Some(BTreeSet::new()),
        process_id: Some("p".to_owned()),
        ..StreamsGroupHeartbeat::default()
    };
    Event::StreamsGroupHeartbeat(request, Box::new(heartbeat))
}

fn shell_with_topic() -> Shell {
    let (mut shell, mut cluster) = (Shell::new(Config::default()), Cluster::default());
    cluster.set("t", 1, &[]);
    shell.topics = cluster.topics;
    shell.tell_topics(&[]);
    shell
}

fn send(shell: &mut Shell, make_event: MakeEvent) {
    let request = shell.request();
    shell.step(make_event(request));
}

/// Checks the side and the offsets, also after a failover.
#[track_caller]
fn assert_stored(shell: &mut Shell, side: GroupSide) {
    shell.append_all();
    for _ in 0..2 {
        assert_eq!(shell.coordinator.side("g"), side);
        let progress = shell.coordinator.progress();
        let offsets: Vec<Offset> = progress[0]
            .committed
            .iter()
            .map(|committed| committed.2)
            .collect();
        assert_eq!(offsets, [7]);
        shell.reload();
        shell.append_all();
    }
}

#[test]
fn an_empty_group_is_handed_back_with_its_offsets() {
    let types: [(MakeEvent, MakeEvent); 3] = [
        (commit, join_classic),
        (commit, join_consumer),
        (set_start_offset, join_share),
    ];
    let hand_back: MakeEvent = |_| Event::HandBack("g".to_owned());
    for (copy, join) in types {
        let mut shell = shell_with_topic();
        send(&mut shell, copy);
        assert!(!shell.coordinator.has_members("g"), "a pending copy is no member");
        assert_stored(&mut shell, Source);
        for _ in 0..2 {
            send(&mut shell, join);
            shell.append_all();
            send(&mut shell, hand_back);
            assert!(shell.coordinator.has_members("g"));
            // The member's session expires.
            shell.advance(Duration::from_secs(60));
            assert_stored(&mut shell, Here);
            send(&mut shell, copy);
            assert_stored(&mut shell, Here);
            send(&mut shell, hand_back);
            assert_stored(&mut shell, Returned);
            send(&mut shell, copy);
            assert_stored(&mut shell, Returned);
        }
    }
}

#[test]
fn only_a_member_of_the_group_shows_that_it_runs() {
    for join in [join_consumer, join_share] {
        let mut shell = shell_with_topic();
        send(&mut shell, join);
        shell.append_all();
        shell.reload();
        shell.append_all();
        let sessions = [("g", "m"), ("g", "new"), ("f", "m")];
        let sessions = sessions.map(|(group, member)| shell.coordinator.has_session(group, member));
        assert_eq!(sessions, [true, false, false]);
        send(&mut shell, join_classic);
        shell.append_all();
        assert_eq!(shell.coordinator.last_heartbeat("g"), None);
        send(&mut shell, join);
        assert!(shell.coordinator.last_heartbeat("g").is_some());
    }
}

#[test]
fn members_of_all_types_are_removed() {
    let types: [(MakeEvent, MakeEvent); 4] = [
        (commit, join_classic),
        (commit, join_consumer),
        (commit, join_streams),
        (set_start_offset, join_share),
    ];
    for (copy, join) in types {
        let mut shell = shell_with_topic();
        for event in [copy, join] {
            send(&mut shell, event);
            shell.append_all();
        }
        assert!(shell.coordinator.has_members("g"));
        shell.step(Event::RemoveMembers("g".to_owned()));
        shell.append_all();
        assert!(!shell.coordinator.has_members("g") && !shell.coordinator.has_session("g", "m"));
        // The initial delay of a rebalance ends.
        shell.advance(Duration::from_secs(60));
        shell.append_all();
        shell.step(Event::HandBack("g".to_owned()));
        assert_stored(&mut shell, Returned);
    }
}

#[test]
fn copied_ranges_are_stored_and_can_be_read_without_fencing_the_leader() {
    let mut shell = shell_with_topic();
    send(&mut shell, set_start_offset);
    shell.append_all();
    shell.reload();
    let partition = shell.coordinator.describe_share_offsets("g").unwrap()[0].partition;
    for leader in [LeaderEpoch(3), LeaderEpoch::NONE] {
        let request = shell.request();
        shell.step(share(
            request,
            ShareGroupRequest::ReadStates(vec![(partition, leader)]),
        ));
        shell.append_all();
        let Some(Reply::ShareStates(Ok(states))) = shell.reply(request) else {
            panic!("the states are not returned");
        };
        let state = states[0].as_ref().unwrap();
        assert_eq!(state.batches, [FINISHED]);
        assert_eq!(state.leader_epoch, LeaderEpoch(3));
    }
}

#[test]
fn offsets_of_the_source_last_as_long_as_their_group() {
    let store: MakeEvent = |_| {
        let (topic, partition) = ("t".to_owned(), 0);
        let value = SourceOffsetValue {
            offset: 5,
            is_superseded: false,
        };
        Event::StoreSourceOffsets("g".to_owned(), vec![(TopicPartition { topic, partition }, value)])
    };
    let mut shell = shell_with_topic();
    for event in [commit, store] {
        send(&mut shell, event);
        shell.append_all();
    }
    shell.reload();
    assert_eq!(shell.coordinator.source_offsets("g")[0].1.offset, 5);
    send(&mut shell, store);
    assert!(shell.in_flight.is_empty(), "nothing has changed");
    send(&mut shell, |request| {
        Event::DeleteGroups(request, vec!["g".to_owned()])
    });
    shell.append_all();
    shell.advance(Duration::from_secs(3_600));
    shell.append_all();
    send(&mut shell, commit);
    shell.append_all();
    assert!(shell.coordinator.source_offsets("g").is_empty());
}
