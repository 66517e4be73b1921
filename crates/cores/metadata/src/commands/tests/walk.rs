//! Random sequences of commands. The invariants are checked after each command.

use super::super::{BrokerChange, Command};
use super::security::{acl, alteration, credential, exactly};
use crate::features::{SUPPORTED, TIERED_STORAGE_LEVEL};
use crate::image::{Delta, Image};
use crate::testing::{World, uuid_bytes};
use crate::v1;
use crate::v1::metadata_record::Record;
use bytes::Bytes;
use prost::Message;
use strom_datadriven::Random;
use strom_types::{BrokerId, Mono, TopicIdPartition};

const BROKERS: u64 = 4;

fn register(random: &mut Random, world: &World) -> Command {
    let id = 1 + random.below(BROKERS);
    let disk = if random.chance(15) {
        id + 10 * (1 + random.below(3))
    } else {
        id
    };
    let broker_id = i32::try_from(id).expect("small");
    let clean = world
        .image
        .broker(BrokerId(broker_id))
        .filter(|_| random.chance(50))
        .map_or(-1, |broker| broker.epoch.get());
    Command::RegisterBroker(v1::RegisterBrokerRequest {
        cluster_id: String::new(),
        broker_id,
        incarnation: uuid_bytes(u128::from(random.below(u64::MAX - 1)) + 1),
        rack: String::new(),
        endpoint: "h:1".into(),
        directories: vec![v1::LogDirectory {
            directory_id: uuid_bytes(u128::from(disk)),
            online: true,
            ..Default::default()
        }],
        previous_clean_epoch: clean,
        features: Some(SUPPORTED.to_proto()),
        ..Default::default()
    })
}

fn change_broker(random: &mut Random, world: &World) -> Option<Command> {
    let brokers: Vec<_> = world.image.brokers().collect();
    let at = usize::try_from(random.below(brokers.len().max(1) as u64)).ok()?;
    let broker = brokers.get(at)?;
    Some(Command::ChangeBroker(BrokerChange {
        broker: broker.id,
        epoch: broker.epoch,
        fenced: random.chance(40),
        in_controlled_shutdown: random.chance(10),
        disk_full: random.chance(50).then(|| random.chance(30)),
        offline_directories: broker
            .directories
            .iter()
            .filter(|_| random.chance(5))
            .map(|directory| directory.id)
            .collect(),
        directories: Vec::new(),
        features: None,
    }))
}

fn create(random: &mut Random, world: &World, step: u64) -> Command {
    let configs: &[(&str, &str)] = &[
        ("min.insync.replicas", "2"),
        ("unclean.leader.election.enable", "true"),
        ("strom.durability", "page_cache"),
    ];
    let chosen: Vec<_> = configs.iter().filter(|_| random.chance(40)).collect();
    let may_be_tiered = world.image.feature_level() >= TIERED_STORAGE_LEVEL;
    let tiered = (may_be_tiered && random.chance(40)).then_some(&("remote.storage.enable", "true"));
    let configs = chosen
        .into_iter()
        .chain(tiered)
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    let configs = configs.collect();
    Command::CreateTopics(v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: format!("t{}", random.below(6)),
            partitions: 1 + i32::try_from(random.below(4)).expect("small"),
            replication_factor: 1 + i32::try_from(random.below(4)).expect("small"),
            configs,
            topic_id: uuid_bytes(u128::from(step) + 1_000_000),
            ..Default::default()
        }],
        validate_only: random.chance(5),
    })
}

/// The first active broker has deleted the objects of one topic.
fn forget_removed_topic(world: &World) -> Option<Command> {
    let broker = world.image.live_brokers().next()?;
    let topic = world.image.removed_topics().next()?;
    Some(Command::ForgetRemovedTopics(v1::ForgetRemovedTopicsRequest {
        broker_id: broker.id.get(),
        broker_epoch: broker.epoch.get(),
        topic_ids: vec![Bytes::copy_from_slice(topic.id.as_bytes())],
    }))
}

fn some_partition(random: &mut Random, world: &World) -> Option<TopicIdPartition> {
    let all: Vec<_> = world.image.partitions().map(|(key, _)| key).collect();
    let at = random.below(all.len().max(1) as u64);
    all.get(usize::try_from(at).ok()?).copied()
}

fn alter_partition(random: &mut Random, world: &World) -> Option<Command> {
    let key = some_partition(random, world)?;
    let state = world.image.partition(key)?;
    let leader = state.leader?;
    let member = |id: &BrokerId| v1::IsrMember {
        broker_id: id.get(),
        broker_epoch: world.image.broker(*id).map_or(-1, |broker| broker.epoch.get()),
    };
    let isr = state
        .replicas
        .iter()
        .filter(|id| **id == leader || random.chance(60));
    Some(Command::AlterPartition(v1::AlterPartitionRequest {
        broker_id: leader.get(),
        broker_epoch: world.epoch(leader.get()).get(),
        partitions: vec![v1::AlterPartition {
            topic_id: Bytes::copy_from_slice(key.topic_id.as_bytes()),
            partition: key.partition,
            leader_epoch: state.leader_epoch.get(),
            partition_epoch: state.partition_epoch.get(),
            new_isr: isr.map(member).collect(),
            recovery_state: 0,
        }],
    }))
}

fn reassign(random: &mut Random, world: &World) -> Option<Command> {
    let key = some_partition(random, world)?;
    let mut brokers: Vec<i32> = world.image.brokers().map(|broker| broker.id.get()).collect();
    brokers.retain(|_| random.chance(60));
    if random.chance(50) {
        brokers.reverse();
    }
    Some(Command::AlterPartitionReassignments(
        v1::AlterPartitionReassignmentsRequest {
            partitions: vec![v1::PartitionReassignment {
                topic: world.image.topic(key.topic_id)?.name.to_string(),
                partition: key.partition,
                replicas: brokers,
                cancel: random.chance(20),
            }],
            keep_replication_factor: random.chance(10),
        },
    ))
}

fn set(key: &str, value: String) -> v1::ConfigOp {
    v1::ConfigOp {
        key: key.into(),
        kind: 0,
        value: Some(value),
    }
}

fn topic_command(random: &mut Random) -> Command {
    let name = format!("t{}", random.below(6));
    match random.below(4) {
        0 => Command::DeleteTopics(v1::DeleteTopicsRequest {
            topics: vec![v1::TopicName {
                name,
                topic_id: Bytes::new(),
            }],
        }),
        1 => Command::CreatePartitions(v1::CreatePartitionsRequest {
            topics: vec![v1::NewPartitions {
                name,
                count: 1 + i32::try_from(random.below(6)).expect("small"),
                assignments: vec![],
            }],
            validate_only: false,
        }),
        2 => Command::ElectLeaders(v1::ElectLeadersRequest {
            unclean: random.chance(30),
            partitions: vec![],
            all: true,
        }),
        _ => {
            let everywhere = random.chance(30);
            let resource_type = if everywhere {
                v1::ConfigResourceType::Broker
            } else {
                v1::ConfigResourceType::Topic
            };
            Command::AlterConfigs(v1::AlterConfigsRequest {
                resources: vec![v1::AlterConfigsResource {
                    resource_type: resource_type.into(),
                    resource_name: if everywhere { String::new() } else { name },
                    ops: vec![if random.chance(70) {
                        set("min.insync.replicas", (1 + random.below(3)).to_string())
                    } else {
                        set("unclean.leader.election.enable", random.chance(50).to_string())
                    }],
                    replace_all: false,
                }],
                validate_only: false,
            })
        }
    }
}

/// A command for few rules and users, so that some of them already exist.
fn security_command(random: &mut Random) -> Command {
    let user = format!("user{}", random.below(3));
    match random.below(5) {
        0 | 1 => {
            let operation = 3 + i32::try_from(random.below(2)).expect("small");
            let acl = acl(&format!("User:{user}"), operation, "t1");
            if random.chance(60) {
                Command::CreateAcls(v1::CreateAclsRequest { acls: vec![acl] })
            } else {
                let filters = vec![exactly(&acl)];
                Command::DeleteAcls(v1::DeleteAclsRequest { filters })
            }
        }
        2 => {
            let credential = credential(&user, 1 + i32::try_from(random.below(2)).expect("small"), 4096);
            let gone = v1::RemoveScramCredentialRecord {
                user,
                mechanism: credential.mechanism,
            };
            let upsert = random.chance(60);
            Command::AlterUserScramCredentials(v1::AlterUserScramCredentialsRequest {
                deletions: if upsert { vec![] } else { vec![gone] },
                upsertions: if upsert { vec![credential] } else { vec![] },
            })
        }
        _ => {
            let value = random.chance(60).then(|| 1.0 + random.below(3) as f64);
            Command::AlterClientQuotas(v1::AlterClientQuotasRequest {
                entries: vec![alteration(
                    &[("user", Some(user.as_str()))],
                    &[("consumer_byte_rate", value)],
                )],
                validate_only: random.chance(10),
            })
        }
    }
}

fn command(random: &mut Random, world: &World, step: u64) -> Option<Command> {
    match random.below(100) {
        0..15 => Some(register(random, world)),
        15..45 => change_broker(random, world),
        45..55 => Some(create(random, world, step)),
        55..75 => alter_partition(random, world),
        75..80 => reassign(random, world),
        80..82 => Some(Command::UnregisterBroker(v1::UnregisterBrokerRequest {
            broker_id: 1 + i32::try_from(random.below(BROKERS)).expect("small"),
        })),
        82..84 => Some(Command::RebalanceLeaders),
        84..86 => some_partition(random, world).and_then(|key| {
            let broker = world.image.broker(world.image.partition(key)?.leader?)?;
            Some(Command::DropDamaged {
                broker: broker.id,
                epoch: broker.epoch,
                replicas: vec![crate::DamagedReplica {
                    key,
                    last_epoch: world.image.partition(key)?.leader_epoch,
                    is_usable: key.partition % 2 == 1,
                }],
            })
        }),
        86..89 => Some(security_command(random)),
        89..91 => forget_removed_topic(world),
        _ => Some(topic_command(random)),
    }
}

fn check(before: &Image, world: &World, delta: &Delta, what: &str) {
    let image = &world.image;
    for (key, state) in image.partitions() {
        assert_eq!(state.check(), Ok(()), "{key} {what}");
        for id in &state.isr {
            let broker = image
                .broker(*id)
                .unwrap_or_else(|| panic!("{key} {what}: {id} is unknown"));
            assert!(
                broker.is_active(),
                "{key} {what}: {id} is out of service but in the ISR"
            );
        }
        assert_eq!(state.leader.is_none(), state.isr.is_empty(), "{key} {what}");
        if let Some(old) = before.partition(key) {
            assert!(state.leader_epoch >= old.leader_epoch && state.partition_epoch >= old.partition_epoch);
            if state != old {
                assert_eq!(
                    state.partition_epoch.get(),
                    old.partition_epoch.get() + 1,
                    "{key} {what}"
                );
                assert!(delta.partitions.contains(&key), "{key} {what}");
            }
            let removed = old.replicas.iter().any(|id| !state.replicas.contains(id));
            if state.leader != old.leader || removed {
                assert_eq!(
                    state.leader_epoch.get(),
                    old.leader_epoch.get() + 1,
                    "{key} {what}"
                );
            }
            if !state.recovering || old.recovering {
                let was = |id: &BrokerId| old.isr.contains(id) || old.elr.contains(id);
                assert!(
                    state.elr.iter().all(was),
                    "{key} {what}: only eligible replicas stay eligible"
                );
            }
        } else if state.is_below_min_isr() {
            let all_may_lead = state.replicas.iter().all(|id| state.may_lead(*id));
            assert!(all_may_lead, "{key} {what}: nothing is committed yet");
        } else {
            assert!(state.elr.is_empty(), "{key} {what}: the ISR commits alone");
        }
    }
    for removed in image.removed_topics() {
        assert!(
            image.topic(removed.id).is_none(),
            "{what}: {} exists",
            removed.name
        );
    }
    let count: usize = image.topics().map(|topic| topic.partitions.len()).sum();
    assert_eq!(image.partition_count(), count);
    let again = Image::from_records(image.index, image.to_records()).expect("rebuilds");
    assert_eq!(&again, image, "{what}");
    assert_eq!(&Delta::between(before, &again), delta, "{what}");
    assert_eq!(&Delta::between(before, image), delta, "{what}");
}

/// Runs random commands. Returns the image and the number of completed reassignments.
fn walk(seed: u64, steps: u64, level: i32) -> (Image, usize) {
    let mut random = Random(seed);
    let mut world = World::with_active(&[1, 2, 3]).at_level(level);
    let tiered_storage = ("remote.log.storage.system.enable".into(), "true".into());
    world.settings.static_configs.extend([tiered_storage]);
    let mut moved = 0;
    for step in 0..steps {
        world.now = Mono(world.now.0 + random.below(3_000_000_000));
        let Some(command) = command(&mut random, &world, step) else {
            continue;
        };
        let what = format!("seed {seed} step {step}: {command:?}");
        let outcome = world.evaluate(command.clone());
        let before = world.image.clone();
        let mut applied = before.clone();
        let batch = v1::MetadataBatch {
            records: outcome.records,
            timestamp_ms: 0,
            previous: None,
        };
        let delta = applied
            .apply(strom_types::MetadataOffset(before.index.get() + 1), &batch)
            .unwrap_or_else(|error| panic!("{what}: {error}"));
        drop(world.run(command));
        check(&before, &world, &delta, &what);
        let ends = |key: &&TopicIdPartition| {
            let is_moving =
                |image: &Image| image.partition(**key).is_some_and(|state| state.is_reassigning());
            is_moving(&before) && !is_moving(&world.image)
        };
        moved += delta.partitions.iter().filter(ends).count();
    }
    (world.image, moved)
}

#[test]
fn random_walks_keep_the_invariants() {
    let (mut partitions, mut moved) = (0, 0);
    for seed in 0..40 {
        for level in SUPPORTED.min..=SUPPORTED.max {
            let (image, completed) = walk(seed, 250, level);
            partitions += image.partition_count();
            moved += completed;
        }
    }
    assert!(
        partitions > 40 && moved > 10,
        "the walks did {partitions}, {moved}"
    );
    assert_eq!(walk(7, 250, 2), walk(7, 250, 2), "the same seed, the same image");
}

/// The encoded records of the image, without its feature level.
fn bytes_of(image: &Image) -> Vec<Vec<u8>> {
    image
        .to_records()
        .filter(|record| !matches!(record.record, Some(Record::Feature(_))))
        .map(|record| record.encode_to_vec())
        .collect()
}

/// Whether the command needs a level above 2, so that both clusters reject it.
fn needs_later_level(command: &Command) -> bool {
    matches!(
        command,
        Command::AlterPartitionReassignments(_)
            | Command::CreateAcls(_)
            | Command::DeleteAcls(_)
            | Command::AlterUserScramCredentials(_)
            | Command::AlterClientQuotas(_)
    )
}

#[test]
fn the_record_of_an_event_equals_the_records_of_its_partitions() {
    let mut events = 0;
    for seed in 0..60 {
        let mut random = Random(seed);
        let mut explicit = World::with_active(&[1, 2, 3]).at_level(1);
        let mut derived = World::with_active(&[1, 2, 3]).at_level(2);
        for step in 0..200 {
            explicit.now = Mono(explicit.now.0 + random.below(3_000_000_000));
            derived.now = explicit.now;
            let Some(command) = command(&mut random, &explicit, step) else {
                continue;
            };
            if needs_later_level(&command) {
                continue;
            }
            let what = format!("seed {seed} step {step}: {command:?}");
            let (before, derived_before) = (explicit.image.clone(), derived.image.clone());
            let (one, other) = (
                explicit.evaluate(command.clone()),
                derived.evaluate(command.clone()),
            );
            assert_eq!(one.unclean, other.unclean, "{what}");
            events += other
                .records
                .iter()
                .filter(|record| matches!(record.record, Some(Record::BulkPartitionChange(_))))
                .count();
            assert_eq!(explicit.run(command.clone()), derived.run(command), "{what}");
            assert_eq!(explicit.image.index, derived.image.index, "{what}");
            assert_eq!(bytes_of(&explicit.image), bytes_of(&derived.image), "{what}");
            assert_eq!(
                Delta::between(&before, &explicit.image),
                Delta::between(&derived_before, &derived.image),
                "{what}"
            );
        }
    }
    assert!(events > 1000, "only {events} events");
}
