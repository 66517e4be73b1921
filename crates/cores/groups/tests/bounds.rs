//! Requests that are too large or too many are refused and leave no state behind.

use bytes::Bytes;
use strom_groups::{
    Config, ConsumerGroupHeartbeat, Event, GroupFilter, JoinGroup, LeaveGroup, LeavingMember, Protocol, Reply,
};
use strom_types::ErrorCode;

use crate::harness::consumer::Cluster;
use crate::harness::{Shell, subscription};

fn join_request(group: &str, index: usize, metadata: Bytes) -> JoinGroup {
    JoinGroup {
        group_id: group.to_owned(),
        client_id: "c".to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol {
            name: "range".to_owned(),
            metadata,
        }],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id_suffix: index.to_string(),
        ..JoinGroup::default()
    }
}

/// The error in the reply. `None` if the request is parked.
fn join(shell: &mut Shell, group: &str, index: usize, metadata: Bytes) -> Option<ErrorCode> {
    let request = shell.request();
    let join = join_request(group, index, metadata);
    shell.step(Event::JoinGroup(request, join));
    match shell.replies.pop() {
        Some((_, Reply::JoinGroup(reply))) => Some(reply.error),
        _ => None,
    }
}

#[test]
fn ten_thousand_members_meet_group_max_size() {
    let mut shell = Shell::new(Config {
        group_max_size: 1_000,
        ..Config::default()
    });
    let metadata = subscription(&["t"]);
    let refused = (0..10_000)
        .filter_map(|index| join(&mut shell, "g", index, metadata.clone()))
        .inspect(|error| assert_eq!(*error, ErrorCode::GroupMaxSizeReached))
        .count();
    assert_eq!(refused, 9_000);
    assert_eq!(shell.coordinator.describe("g").members.len(), 1_000);
}

#[test]
fn a_consumer_of_thousands_of_topics_may_join() {
    let names: Vec<String> = (0..4_000).map(|n| format!("{n:040}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut shell = Shell::new(Config::default());
    let mut request = join_request("g", 0, subscription(&names));
    let assignors = ["range", "cooperative-sticky"].map(|name| Protocol {
        name: name.to_owned(),
        ..request.protocols[0].clone()
    });
    request.protocols = assignors.into();
    let id = shell.request();
    shell.step(Event::JoinGroup(id, request));
    assert_eq!(shell.coordinator.describe("g").members.len(), 1);

    shell.topics = Cluster::default().topics;
    shell.tell_topics(&[]);
    let heartbeat = ConsumerGroupHeartbeat {
        group_id: "h".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(names.iter().map(|name| (*name).to_owned()).collect()),
        subscribed_topic_regex: Some(names.join("|")),
        owned_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeat::default()
    };
    let id = shell.request();
    shell.step(Event::ConsumerGroupHeartbeat(id, heartbeat));
    shell.append_all();
    assert_eq!(shell.coordinator.describe_consumer_group("h").members.len(), 1);
}

#[test]
fn too_much_metadata_leaves_no_group_behind() {
    let mut shell = Shell::new(Config::default());
    let huge = Bytes::from(vec![0; 10 << 20]);
    for index in 0..100 {
        let group = format!("g{index}");
        assert_eq!(
            join(&mut shell, &group, index, huge.clone()),
            Some(ErrorCode::InvalidRequest)
        );
    }
    assert_eq!(shell.coordinator.list(&GroupFilter::default()), []);
}

#[test]
fn member_bytes_of_all_groups_are_bounded() {
    let mut config = Config::default();
    config.limits.all_members_bytes_max = 1 << 20;
    let mut shell = Shell::new(config);
    let large = Bytes::from(vec![0; 200 << 10]);
    let refused = (0..100).filter_map(|index| join(&mut shell, &format!("g{index}"), index, large.clone()));
    assert_eq!(refused.count(), 95);
    assert_eq!(shell.coordinator.list(&GroupFilter::default()).len(), 5);
}

#[test]
fn removed_members_no_longer_count() {
    let mut config = Config::default();
    config.limits.all_members_bytes_max = 1 << 20;
    config.limits.all_members_max = 2;
    let mut shell = Shell::new(config);
    for index in 0..50 {
        // The group grows, its member restarts with its instance id, and leaves.
        for (size, suffix) in [(100 << 10, 2 * index), (200 << 10, 2 * index + 1)] {
            let request = shell.request();
            let static_join = JoinGroup {
                group_instance_id: Some("i".to_owned()),
                ..join_request("g", suffix, Bytes::from(vec![0; size]))
            };
            shell.step(Event::JoinGroup(request, static_join));
        }
        assert_eq!(shell.coordinator.describe("g").members.len(), 1);
        let request = shell.request();
        let leave = LeaveGroup {
            group_id: "g".to_owned(),
            members: vec![LeavingMember {
                group_instance_id: Some("i".to_owned()),
                ..LeavingMember::default()
            }],
        };
        shell.step(Event::LeaveGroup(request, leave));
        assert_eq!(shell.coordinator.describe("g").members, []);
        shell.replies.clear();
    }
    assert_eq!(join(&mut shell, "h", 0, Bytes::from(vec![0; 200 << 10])), None);
}

#[test]
fn ten_thousand_consumers_meet_group_consumer_max_size() {
    let mut config = Config::default();
    config.consumer.max_size = 1_000;
    let mut shell = Shell::new(config);
    let mut cluster = Cluster::default();
    cluster.set("t", 3, &[]);
    shell.topics = cluster.topics;
    shell.tell_topics(&[]);
    for index in 0..10_000 {
        let request = shell.request();
        let heartbeat = ConsumerGroupHeartbeat {
            group_id: "g".to_owned(),
            member_id: format!("m{index}"),
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            owned_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeat::default()
        };
        shell.step(Event::ConsumerGroupHeartbeat(request, heartbeat));
    }
    shell.append_all();
    let errors = shell.replies.iter().map(|(_, reply)| match reply {
        Reply::ConsumerGroupHeartbeat(reply) => reply.error,
        reply => panic!("{reply:?}"),
    });
    let refused = errors
        .filter(|error| *error == ErrorCode::GroupMaxSizeReached)
        .count();
    assert_eq!((shell.replies.len(), refused), (10_000, 9_000));
    assert_eq!(
        shell.coordinator.describe_consumer_group("g").members.len(),
        1_000
    );
}
