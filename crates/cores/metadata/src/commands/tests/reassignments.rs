//! Tests of reassignments.

use strom_types::{BrokerId, DirectoryIndex, ErrorCode, TopicId};
use uuid::Uuid;

use super::super::{BrokerChange, Command, Reply};
use super::{code, refusal};
use crate::features::{REASSIGNMENT_LEVEL, SEVERAL_LOG_DIRS};
use crate::image::{BrokerImage, LogDirectory};
use crate::testing::{TestBroker, World, ids};
use crate::v1;

fn world(brokers: &[i32]) -> World {
    World::with_active(brokers).at_level(REASSIGNMENT_LEVEL)
}

fn to(topic: &str, partition: i32, replicas: &[i32]) -> v1::PartitionReassignment {
    v1::PartitionReassignment {
        topic: topic.into(),
        partition,
        replicas: replicas.to_vec(),
        cancel: false,
    }
}

fn cancel(topic: &str, partition: i32) -> v1::PartitionReassignment {
    v1::PartitionReassignment {
        cancel: true,
        ..to(topic, partition, &[])
    }
}

fn command(partitions: Vec<v1::PartitionReassignment>) -> Command {
    Command::AlterPartitionReassignments(v1::AlterPartitionReassignmentsRequest {
        partitions,
        keep_replication_factor: false,
    })
}

fn run(world: &mut World, command: Command) -> Vec<ErrorCode> {
    match world.run(command) {
        Ok(Reply::AlterPartitionReassignments(reply)) => {
            let errors = reply.results.iter().map(|result| result.error.as_ref());
            errors.map(code).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn propose(world: &mut World, topic: TopicId, isr: &[i32]) {
    let state = world.partition(topic, 0);
    let leader = state.leader.expect("a leader").get();
    let member = |id: &i32| v1::IsrMember {
        broker_id: *id,
        broker_epoch: world.epoch(*id).get(),
    };
    let request = v1::AlterPartitionRequest {
        broker_id: leader,
        broker_epoch: world.epoch(leader).get(),
        partitions: vec![v1::AlterPartition {
            topic_id: bytes::Bytes::copy_from_slice(topic.as_bytes()),
            partition: 0,
            leader_epoch: state.leader_epoch.get(),
            partition_epoch: state.partition_epoch.get(),
            new_isr: isr.iter().map(member).collect(),
            ..Default::default()
        }],
    };
    match world.run(Command::AlterPartition(request)) {
        Ok(Reply::AlterPartition(reply)) => assert_eq!(reply.results[0].error, 0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_partition_has_its_own_result() {
    use ErrorCode::{InvalidReplicaAssignment, NoReassignmentInProgress, None, UnknownTopicOrPartition};
    let brokers = [
        TestBroker::active(1),
        TestBroker::active(2),
        TestBroker::active(3),
        TestBroker::fenced(4),
        TestBroker::active(5).cordoned(),
    ];
    let mut world = World::new(&brokers).at_level(REASSIGNMENT_LEVEL);
    let t = world.create("t", &[&[1], &[1]], &[]);
    let u = world.create("u", &[&[1, 4]], &[]);
    let asked = vec![
        (to("no", 0, &[2]), UnknownTopicOrPartition),
        (to("t", 7, &[2]), UnknownTopicOrPartition),
        (to("t", 0, &[]), InvalidReplicaAssignment),
        (to("t", 0, &[2, 2]), InvalidReplicaAssignment),
        (to("t", 0, &[9]), InvalidReplicaAssignment),
        (to("t", 0, &[-1]), InvalidReplicaAssignment),
        (to("t", 0, &[4]), InvalidReplicaAssignment),
        (to("t", 0, &[5]), InvalidReplicaAssignment),
        (cancel("t", 0), NoReassignmentInProgress),
        (to("t", 0, &[2, 3]), None),
        (to("u", 0, &[4, 2]), None),
    ];
    let (requests, want): (Vec<_>, Vec<_>) = asked.into_iter().unzip();
    assert_eq!(run(&mut world, command(requests)), want);
    assert_eq!(world.partition(t, 0).replicas, ids(&[2, 3, 1]));
    assert_eq!(world.partition(t, 1).replicas, ids(&[1]));
    assert_eq!(
        world.partition(u, 0).replicas,
        ids(&[4, 2, 1]),
        "a fenced broker may keep its replica"
    );
    assert_eq!(world.image.level_in_use(), REASSIGNMENT_LEVEL);
}

#[test]
fn a_full_disk_gets_no_new_replica() {
    let mut world = world(&[1, 2]);
    world.create("t", &[&[1]], &[]);
    let full = BrokerChange {
        fenced: false,
        disk_full: Some(true),
        ..BrokerChange::fence(BrokerId(2), world.epoch(2))
    };
    world.run(Command::ChangeBroker(full)).expect("changes");
    let refused = run(&mut world, command(vec![to("t", 0, &[2])]));
    assert_eq!(refused, [ErrorCode::InvalidReplicaAssignment]);
}

#[test]
fn the_replication_factor_is_kept_on_request() {
    let mut world = world(&[1, 2, 3]);
    world.create("t", &[&[1, 2]], &[]);
    let mut ask = |replicas: &[i32]| {
        let request = v1::AlterPartitionReassignmentsRequest {
            partitions: vec![to("t", 0, replicas)],
            keep_replication_factor: true,
        };
        run(&mut world, Command::AlterPartitionReassignments(request))
    };
    assert_eq!(ask(&[1]), [ErrorCode::InvalidReplicationFactor]);
    assert_eq!(ask(&[3, 1]), [ErrorCode::None]);
    assert_eq!(ask(&[1, 2, 3]), [ErrorCode::InvalidReplicationFactor]);
}

#[test]
fn reassignments_need_their_feature_level() {
    let mut world = World::with_active(&[1, 2]).at_level(SEVERAL_LOG_DIRS);
    world.create("t", &[&[1]], &[]);
    let before = world.image.clone();
    let refused = world.run(command(vec![to("t", 0, &[2])])).expect_err("too old");
    assert!(
        refused.message.contains("strom features upgrade"),
        "{}",
        refused.message
    );
    assert_eq!(refusal(Err(refused)), ErrorCode::UnsupportedVersion);
    assert_eq!(world.image, before);
}

#[test]
fn an_isr_change_of_the_leader_completes_a_reassignment() {
    let mut world = world(&[1, 2, 3]);
    let t = world.create("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    assert_eq!(
        run(&mut world, command(vec![to("t", 0, &[3, 2])])),
        [ErrorCode::None]
    );
    propose(&mut world, t, &[1, 2, 3]);
    assert_eq!(world.state(t, 0), (3, vec![2, 3], vec![]));
    assert_eq!(world.partition(t, 0).replicas, ids(&[3, 2]));
    assert!(!world.partition(t, 0).is_reassigning());
    // New partitions get the target replication factor.
    assert_eq!(
        run(&mut world, command(vec![to("t", 0, &[1])])),
        [ErrorCode::None]
    );
    let grow = v1::CreatePartitionsRequest {
        topics: vec![v1::NewPartitions {
            name: "t".into(),
            count: 2,
            assignments: vec![],
        }],
        validate_only: false,
    };
    world.run(Command::CreatePartitions(grow)).expect("grows");
    assert_eq!(world.partition(t, 1).replicas.len(), 1);
}

#[test]
fn brokers_may_fail_during_a_reassignment() {
    let mut world = world(&[1, 2, 3]);
    let t = world.create("t", &[&[1]], &[]);
    run(&mut world, command(vec![to("t", 0, &[2, 3])]));
    let fence = |world: &mut World, id, fenced| {
        let change = BrokerChange {
            fenced,
            ..BrokerChange::fence(BrokerId(id), world.epoch(id))
        };
        world.run(Command::ChangeBroker(change)).expect("changes");
    };
    fence(&mut world, 3, true);
    propose(&mut world, t, &[1, 2]);
    assert!(world.partition(t, 0).is_reassigning());
    fence(&mut world, 1, true);
    assert_eq!(world.state(t, 0), (2, vec![2], vec![]));
    fence(&mut world, 3, false);
    propose(&mut world, t, &[2, 3]);
    assert_eq!(world.partition(t, 0).replicas, ids(&[2, 3]));
    fence(&mut world, 1, false);
    assert_eq!(world.state(t, 0), (2, vec![2, 3], vec![]));
}

#[test]
fn new_replicas_use_the_directory_with_the_fewest() {
    let mut world = world(&[1, 2]);
    world.create("old", &[&[2]], &[]);
    let t = world.create("t", &[&[1], &[1]], &[]);
    let disk = |index: u16| LogDirectory {
        id: Uuid::from_u128(2 + 10 * u128::from(index)),
        index: DirectoryIndex(index),
        online: true,
        full: false,
        cordoned: false,
    };
    let mut broker = BrokerImage::clone(world.image.broker(BrokerId(2)).expect("registered"));
    broker.directories = vec![disk(0), disk(1)];
    let record = v1::metadata_record::Record::BrokerState(broker.to_state_record());
    let record = v1::MetadataRecord { record: Some(record) };
    world.image.apply_one(&record).expect("a second disk");
    run(&mut world, command(vec![to("t", 0, &[2]), to("t", 1, &[2, 1])]));
    let of = |partition| world.partition(t, partition).directory_of(BrokerId(2)).get();
    assert_eq!((of(0), of(1)), (1, 0));
}

#[test]
fn deleting_a_topic_ends_its_reassignment() {
    let mut world = world(&[1, 2]);
    world.create("t", &[&[1]], &[]);
    run(&mut world, command(vec![to("t", 0, &[2])]));
    let delete = v1::DeleteTopicsRequest {
        topics: vec![v1::TopicName {
            name: "t".into(),
            topic_id: bytes::Bytes::new(),
        }],
    };
    world.run(Command::DeleteTopics(delete)).expect("deletes");
    let refused = run(&mut world, command(vec![cancel("t", 0)]));
    assert_eq!(refused, [ErrorCode::UnknownTopicOrPartition]);
}
