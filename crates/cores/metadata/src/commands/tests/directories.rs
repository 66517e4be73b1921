//! Tests of brokers with several log directories.

use strom_types::{BrokerId, DirectoryIndex, ErrorCode, Mono, TopicId, TopicIdPartition};
use uuid::Uuid;

use super::super::{BrokerChange, Command, Reply};
use super::refusal;
use crate::features::{BULK_PARTITION_CHANGES, SEVERAL_LOG_DIRS, SUPPORTED};
use crate::image::LogDirectory;
use crate::testing::{TestBroker, World, ids, uuid_bytes};
use crate::v1;

/// Index and id of a directory.
type Disk = (u32, u128);

fn registration(id: i32, incarnation: u128, disks: &[Disk]) -> v1::RegisterBrokerRequest {
    let mut directories = disks.iter().map(|(index, id)| v1::LogDirectory {
        directory_id: uuid_bytes(*id),
        online: true,
        index: *index,
        ..Default::default()
    });
    v1::RegisterBrokerRequest {
        broker_id: id,
        incarnation: uuid_bytes(incarnation),
        endpoint: "h:1".into(),
        directories: directories.next().into_iter().collect(),
        more_directories: directories.collect(),
        previous_clean_epoch: -1,
        features: Some(SUPPORTED.to_proto()),
        ..Default::default()
    }
}

fn change(world: &mut World, id: i32, directories: &[LogDirectory]) {
    let change = BrokerChange {
        fenced: false,
        directories: directories.to_vec(),
        ..BrokerChange::fence(BrokerId(id), world.epoch(id))
    };
    world.run(Command::ChangeBroker(change)).expect("changes");
}

fn disk(id: u128) -> LogDirectory {
    LogDirectory {
        id: Uuid::from_u128(id),
        index: DirectoryIndex::FIRST,
        online: true,
        full: false,
        cordoned: false,
    }
}

/// Brokers 1 and 2 with one directory each; broker 1 then gets a second one, with the id 11.
fn with_second_disk() -> World {
    let mut world = World::with_active(&[1, 2]).at_level(SEVERAL_LOG_DIRS);
    world.create("old", &[&[1, 2], &[1, 2]], &[]);
    restart(&mut world, 1, 500, &[(0, 1), (1, 11)]);
    world
}

fn restart(world: &mut World, id: i32, incarnation: u128, disks: &[Disk]) {
    world
        .run(Command::RegisterBroker(registration(id, incarnation, disks)))
        .expect("registers");
    change(world, id, &[]);
}

fn rejoin(world: &mut World, topic: TopicId, partition: i32, isr: &[i32]) {
    let state = world.partition(topic, partition);
    let request = v1::AlterPartitionRequest {
        broker_id: state.leader.expect("a leader").get(),
        broker_epoch: world.epoch(state.leader.expect("a leader").get()).get(),
        partitions: vec![v1::AlterPartition {
            topic_id: bytes::Bytes::copy_from_slice(topic.as_bytes()),
            partition,
            leader_epoch: state.leader_epoch.get(),
            partition_epoch: state.partition_epoch.get(),
            new_isr: isr
                .iter()
                .map(|id| v1::IsrMember {
                    broker_id: *id,
                    broker_epoch: world.epoch(*id).get(),
                })
                .collect(),
            ..Default::default()
        }],
    };
    match world.run(Command::AlterPartition(request)) {
        Ok(Reply::AlterPartition(reply)) => assert_eq!(reply.results[0].error, 0),
        other => panic!("{other:?}"),
    }
}

fn directories(world: &World, topic: TopicId, broker: i32) -> Vec<u16> {
    let topic = world.image.topic(topic).expect("exists");
    let states = topic.partitions.values();
    states
        .map(|state| state.directory_of(BrokerId(broker)).get())
        .collect()
}

#[test]
fn new_replicas_use_the_directory_with_the_fewest() {
    let mut world = with_second_disk();
    let replicas: &[&[i32]] = &[&[1, 2][..]; 4];
    let t = world.create("t", replicas, &[]);
    assert_eq!(
        directories(&world, t, 1),
        [1, 1, 0, 1],
        "directory 0 already has two replicas"
    );
    assert_eq!(directories(&world, t, 2), [0, 0, 0, 0]);
    assert_eq!(world.image.level_in_use(), SEVERAL_LOG_DIRS);

    let full = LogDirectory {
        full: true,
        ..disk(11)
    };
    change(&mut world, 1, &[full]);
    let u = world.create("u", &replicas[..2], &[]);
    assert_eq!(directories(&world, u, 1), [0, 0]);
    let cordoned = LogDirectory {
        cordoned: true,
        ..disk(1)
    };
    change(&mut world, 1, &[cordoned]);
    let v = world.create("v", &replicas[..2], &[]);
    assert_eq!(
        directories(&world, v, 1),
        [1, 1],
        "a full directory is preferred to a cordoned one"
    );
}

#[test]
fn partitions_of_brokers_with_one_directory_store_no_directories() {
    let mut world = World::with_active(&[1, 2]).at_level(SEVERAL_LOG_DIRS);
    let t = world.create("t", &[&[1, 2]], &[]);
    assert!(world.partition(t, 0).directories.is_empty());
    assert_eq!(world.image.level_in_use(), 1);
}

#[test]
fn several_directories_need_their_feature_level() {
    let mut world = World::with_active(&[1]).at_level(BULK_PARTITION_CHANGES);
    let request = registration(1, 500, &[(0, 1), (1, 11)]);
    let refused = world
        .run(Command::RegisterBroker(request))
        .expect_err("too early");
    assert!(refused.message.contains("strom.version 3"), "{}", refused.message);
}

#[test]
fn a_failed_directory_takes_only_its_replicas_down() {
    let mut world = with_second_disk();
    let t = world.create("t", &[&[1, 2], &[1, 2], &[1, 2]], &[]);
    assert_eq!(directories(&world, t, 1), [1, 1, 0]);
    let failed = LogDirectory {
        online: false,
        ..disk(11)
    };
    change(&mut world, 1, &[failed]);
    assert_eq!(world.state(t, 0), (2, vec![2], vec![]));
    assert_eq!(world.state(t, 1), (2, vec![2], vec![]));
    assert_eq!(world.state(t, 2), (1, vec![1, 2], vec![]));
    change(&mut world, 1, &[disk(11)]);
    let broker = world.image.broker(BrokerId(1)).expect("registered");
    assert!(
        !broker.directories[1].online,
        "it stays offline until the broker restarts"
    );
    world.run(Command::RebalanceLeaders).expect("rebalances");
    assert_eq!(world.state(t, 0).0, 2);
}

#[test]
fn a_directory_that_is_missing_at_a_start_keeps_its_replicas() {
    let mut world = with_second_disk();
    let t = world.create("t", &[&[1], &[1]], &[]);
    assert_eq!(directories(&world, t, 1), [1, 1]);
    let mut request = registration(1, 501, &[(0, 1), (1, 11)]);
    request.more_directories[0].online = false;
    world.run(Command::RegisterBroker(request)).expect("registers");
    change(&mut world, 1, &[]);
    assert_eq!(world.state(t, 0).0, -1);
    restart(&mut world, 1, 502, &[(0, 1), (1, 11)]);
    assert_eq!(
        world.state(t, 0),
        (1, vec![1], vec![]),
        "the replicas are available again"
    );
}

#[test]
fn a_replaced_disk_loses_only_its_own_replicas() {
    let mut world = with_second_disk();
    let t = world.create("t", &[&[1, 2], &[1, 2], &[1, 2]], &[("min.insync.replicas", "2")]);
    let sole = world.create("sole", &[&[1]], &[]);
    assert_eq!(directories(&world, t, 1), [1, 1, 0]);
    assert_eq!(directories(&world, sole, 1), [1]);
    restart(&mut world, 1, 501, &[(0, 1), (1, 12)]);
    assert_eq!(world.partition(t, 0).started_empty, ids(&[1]));
    assert_eq!(world.partition(t, 2).started_empty, ids(&[]));
    assert_eq!(
        world.state(sole, 0).0,
        -1,
        "an empty log must not replace the old one"
    );
    rejoin(&mut world, t, 0, &[2, 1]);
    assert_eq!(world.partition(t, 0).started_empty, ids(&[]));
}

#[test]
fn a_directory_with_replicas_cannot_be_removed() {
    let mut world = with_second_disk();
    let t = world.create("t", &[&[1, 2]], &[]);
    assert_eq!(directories(&world, t, 1), [1]);
    let without = || Command::RegisterBroker(registration(1, 501, &[(0, 1)]));
    assert_eq!(refusal(world.run(without())), ErrorCode::InvalidRegistration);
    let request = v1::AssignReplicasToDirsRequest {
        broker_id: 1,
        broker_epoch: world.epoch(1).get(),
        replicas: vec![v1::ReplicaDirectory {
            topic_id: bytes::Bytes::copy_from_slice(t.as_bytes()),
            partition: 0,
            directory_index: 0,
        }],
    };
    let before = world.partition(t, 0).clone();
    world
        .run(Command::AssignReplicasToDirs(request.clone()))
        .expect("moves");
    let after = world.partition(t, 0);
    assert!(after.directories.is_empty());
    assert_eq!(
        (after.leader, after.leader_epoch),
        (before.leader, before.leader_epoch)
    );
    assert!(after.partition_epoch > before.partition_epoch);
    world.run(without()).expect("the directory is empty");

    let gone = v1::AssignReplicasToDirsRequest {
        broker_epoch: world.epoch(1).get(),
        replicas: vec![v1::ReplicaDirectory {
            directory_index: 1,
            ..request.replicas[0].clone()
        }],
        ..request
    };
    let refused = refusal(world.run(Command::AssignReplicasToDirs(gone)));
    assert_eq!(refused, ErrorCode::LogDirNotFound);
}

#[test]
fn replicas_of_missing_disks_start_empty_in_the_first_directory() {
    let mut world = with_second_disk();
    let t = world.create("t", &[&[1, 2]], &[]);
    assert_eq!(directories(&world, t, 1), [1]);
    world.now = Mono(7_000_000_000);
    restart(&mut world, 1, 501, &[(0, 99)]);
    let state = world
        .image
        .partition(TopicIdPartition::new(t, 0))
        .expect("exists");
    assert_eq!(
        (state.directory_of(BrokerId(1)).get(), &state.started_empty),
        (0, &ids(&[1]))
    );
}

#[test]
fn an_image_with_directories_can_be_rebuilt_from_its_records() {
    let mut world = with_second_disk();
    world.create("t", &[&[1, 2], &[2, 1]], &[]);
    let again =
        crate::Image::from_records(world.image.index, world.image.to_records()).expect("good records");
    assert_eq!(again, world.image);
}

#[test]
fn registrations_with_duplicate_directories_are_rejected() {
    let mut world = World::new(&[TestBroker::active(1)]).at_level(SEVERAL_LOG_DIRS);
    for disks in [&[(0, 1), (0, 11)][..], &[(0, 1), (1, 1)], &[(0, 1), (65_535, 11)]] {
        let request = Command::RegisterBroker(registration(1, 500, disks));
        assert_eq!(
            refusal(world.run(request)),
            ErrorCode::InvalidRegistration,
            "{disks:?}"
        );
    }
}
