//! Tests of controllers and log directories that return from old copies, and of safe mode.

use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::safe_mode::Cause;
use strom_types::MetadataPosition;

use super::*;
use crate::commands::BrokerChange;
use crate::features::{SAFE_MODE_LEVEL, STROM_VERSION, SUPPORTED};
use crate::image::Delta;
use crate::testing::World;

/// A controller process with its own random number.
fn started(image: &Image, random: u64) -> Node {
    let mut core = ControllerCore::new(CoreConfig {
        random,
        ..CoreConfig::default()
    });
    core.became_leader(image.clone(), "unused", SAFE_MODE_LEVEL, at(0));
    let image = image.clone();
    let mut node = Node { core, image };
    node.commit_all(0);
    node
}

fn cluster() -> Node {
    started(&World::with_active(&[1, 2]).at_level(SAFE_MODE_LEVEL).image, 100)
}

fn stored(position: Option<MetadataPosition>) -> Vec<v1::DirectoryPosition> {
    Vec::from_iter(position.map(|position| v1::DirectoryPosition {
        directory_id: uuid_bytes(1),
        position: Some(position.into()),
    }))
}

fn submit(node: &mut Node, command: Command) -> Result<Reply, v1::ServiceError> {
    node.core.enqueue(command, RequestId(99)).unwrap();
    node.commit_all(1).remove(0).reply
}

/// Broker 1 starts again. Returns whether its directory is an old copy.
fn register(node: &mut Node, position: Option<MetadataPosition>) -> Result<bool, i32> {
    let request = registration(&node.image, position);
    match submit(node, Command::RegisterBroker(request)) {
        Ok(Reply::RegisterBroker(reply)) => Ok(!reply.outdated_directory_ids.is_empty()),
        other => Err(other.unwrap_err().code),
    }
}

fn registration(image: &Image, position: Option<MetadataPosition>) -> v1::RegisterBrokerRequest {
    v1::RegisterBrokerRequest {
        broker_id: 1,
        incarnation: uuid_bytes(image.index.get().into()),
        endpoint: "h:1".into(),
        directories: vec![v1::LogDirectory {
            directory_id: uuid_bytes(1),
            online: true,
            ..Default::default()
        }],
        features: Some(SUPPORTED.to_proto()),
        directory_positions: stored(position),
        ..Default::default()
    }
}

fn cause(node: &Node) -> Option<Cause> {
    node.image.safeguards.safe_mode.map(|safe_mode| safe_mode.cause())
}

/// The controllers after their return to a copy, and the position that they have lost.
fn rolled_back() -> (Node, Option<MetadataPosition>) {
    let mut node = cluster();
    let copy = node.image.clone();
    node.create("new", 7, &[1]);
    node.commit_all(0);
    let mut failed_over = started(&node.image, 300);
    assert_eq!(register(&mut failed_over, node.image.position()), Ok(false));
    assert_eq!(cause(&failed_over), None);
    (started(&copy, 200), node.image.position())
}

#[test]
fn a_reply_names_the_position_of_its_change() {
    let mut node = cluster();
    node.create("new", 7, &[1]);
    let Ok(Reply::CreateTopics(reply)) = node.commit_all(0).remove(0).reply else {
        panic!("the topic is created");
    };
    assert_eq!(reply.position, Some(node.image.position().unwrap().into()));
}

#[test]
fn a_broker_that_has_seen_lost_entries_cannot_register() {
    let (mut node, lost) = rolled_back();
    assert_eq!(register(&mut node, lost), Err(ErrorCode::PolicyViolation as i32));
    assert_eq!(cause(&node), Some(Cause::LostMetadata));
    assert_eq!(
        Image::from_records(node.image.index, node.image.to_records()).unwrap(),
        node.image
    );
}

#[test]
fn no_broker_registers_once_entries_are_known_to_be_lost() {
    let (mut node, lost) = rolled_back();
    node.heartbeat(2, 1, |request| request.position = lost.map(Into::into));
    node.commit_all(1);
    assert_eq!(register(&mut node, None), Err(ErrorCode::PolicyViolation as i32));
}

#[test]
fn the_disk_of_another_cluster_begins_no_safe_mode() {
    let (mut node, lost) = rolled_back();
    let mut request = registration(&node.image, lost);
    request.cluster_id = "another".into();
    let refusal = submit(&mut node, Command::RegisterBroker(request)).unwrap_err();
    assert_eq!(
        (refusal.code, cause(&node)),
        (ErrorCode::InconsistentClusterId as i32, None)
    );
}

#[test]
fn a_running_broker_that_has_seen_lost_entries_gets_no_lease() {
    let (mut node, lost) = rolled_back();
    let reply = node.heartbeat(1, 1, |request| request.position = lost.map(Into::into));
    assert!(reply.is_ahead && reply.fenced && reply.deposed_at.is_none());
    node.commit_all(1);
    assert_eq!(cause(&node), Some(Cause::LostMetadata));
}

#[test]
fn the_replicas_of_an_old_copy_of_a_directory_cannot_lead() {
    for is_old in [false, true] {
        let mut node = cluster();
        let old = node.image.position();
        node.heartbeat(1, 0, |request| request.directory_positions = stored(old));
        node.create("only", 7, &[1]);
        node.commit_all(0);
        let new = node.image.position();
        node.heartbeat(1, 0, |request| request.directory_positions = stored(new));
        assert_eq!(register(&mut node, if is_old { old } else { new }), Ok(is_old));
        node.heartbeat(1, 1, |_| {});
        node.commit_all(1);
        let (_, state) = node.image.partitions().next().unwrap();
        assert_eq!((state.leader.is_none(), cause(&node)), (is_old, None));
    }
}

#[test]
fn a_downgrade_waits_for_the_end_of_safe_mode_and_leaves_no_new_records() {
    let mut node = cluster();
    let downgrade = || Command::UpdateFeatures {
        request: v1::UpdateFeaturesRequest {
            updates: vec![v1::FeatureUpdate {
                name: STROM_VERSION.into(),
                level: SAFE_MODE_LEVEL - 1,
                upgrade_type: v1::feature_update::UpgradeType::SafeDowngrade.into(),
            }],
            validate_only: false,
        },
        controllers: Vec::new(),
    };
    let switch = |is_on| Command::AlterSafeMode(v1::AlterSafeModeRequest { is_on });
    submit(&mut node, switch(true)).unwrap();
    assert!(
        submit(&mut node, downgrade())
            .unwrap_err()
            .message
            .contains("safe mode")
    );
    submit(&mut node, switch(false)).unwrap();
    submit(&mut node, downgrade()).unwrap();
    assert_eq!(node.image.safeguards, Default::default());
    assert!(submit(&mut node, switch(true)).is_err());
}

#[test]
fn a_snapshot_without_a_lineage_deletes_no_logs_but_a_downgrade_does() {
    let mut node = cluster();
    let mut copy = node.image.clone();
    node.create("new", 7, &[1]);
    node.commit_all(0);
    let (seen, next) = (node.image.clone(), MetadataOffset(node.image.index.get() + 1));
    (copy.index, copy.safeguards) = (next, Default::default());
    assert!(Delta::between(&seen, &copy).lost.is_some());
    copy.safeguards.lineage.begin(9, next, false);
    assert!(Delta::between(&seen, &copy).lost.is_some(), "upgraded again");

    let entry = |records: Vec<Record>| v1::MetadataBatch {
        records: Vec::from_iter(
            records
                .into_iter()
                .map(|one| v1::MetadataRecord { record: Some(one) }),
        ),
        ..Default::default()
    };
    let downgrade = Record::Feature(v1::FeatureRecord {
        name: STROM_VERSION.into(),
        level: SAFE_MODE_LEVEL - 1,
        level_in_use: 0,
    });
    let mut downgraded = seen.clone();
    downgraded.apply(next, &entry(vec![downgrade.clone()])).unwrap();
    assert!(
        Delta::between(&seen, &downgraded).lost.is_none(),
        "a missed downgrade"
    );
    let topic_id = strom_proto::convert::topic_id_bytes(seen.topic_by_name("new").unwrap().id);
    let deletion = Record::RemoveTopic(v1::RemoveTopicRecord { topic_id });
    let mut watched = seen;
    let delta = watched.apply(next, &entry(vec![downgrade, deletion])).unwrap();
    assert!(delta.lost.is_none() && delta.removed_topics.len() == 1);
}

/// Brokers report the markers in their stores. Returns the committed id.
fn vote(node: &mut Node, votes: &[(i32, u128)]) -> Option<u128> {
    for &(broker, id) in votes {
        node.heartbeat(broker, 0, |request| request.store_id = uuid_bytes(id));
    }
    node.commit_all(0);
    node.image.safeguards.store_id.map(|id| id.as_u128())
}

#[test]
fn the_object_store_is_the_one_of_most_registered_brokers() {
    let mut node = started(
        &World::with_active(&[1, 2, 3]).at_level(SAFE_MODE_LEVEL).image,
        100,
    );
    assert_eq!(vote(&mut node, &[(1, 7)]), None);
    assert_eq!(vote(&mut node, &[(2, 8)]), None);
    assert_eq!(vote(&mut node, &[(3, 8)]), Some(8));
    assert_eq!(vote(&mut node, &[(2, 7)]), Some(7));
    let snapshot = Image::from_records(node.image.index, node.image.to_records());
    assert_eq!(snapshot.unwrap(), node.image);
}

#[test]
fn a_cluster_with_tiered_topics_never_leaves_its_object_store() {
    let mut world = World::with_active(&[1, 2]).at_level(SAFE_MODE_LEVEL);
    let enabled = ("remote.log.storage.system.enable".into(), "true".into());
    world.settings.static_configs.extend([enabled]);
    world.create("tiered", &[&[1]], &[("remote.storage.enable", "true")]);
    let mut node = started(&world.image, 100);
    assert_eq!(vote(&mut node, &[(1, 7), (2, 7)]), Some(7));
    assert_eq!(vote(&mut node, &[(1, 8), (2, 8)]), Some(7));
}

/// A cluster whose last restore point is the one that is returned.
fn backed_up_cluster() -> (Node, v1::FoundRestorePoint) {
    let mut node = cluster();
    vote(&mut node, &[(1, 7), (2, 7)]);
    let record = Some(v1::metadata_record::Record::RestorePoint(Default::default()));
    let batch = v1::MetadataBatch {
        records: vec![v1::MetadataRecord { record }],
        ..Default::default()
    };
    node.commit(&batch, 0);
    let point = found(node.image.index.get(), node.image.position());
    (node, point)
}

fn found(index: u64, position: Option<MetadataPosition>) -> v1::FoundRestorePoint {
    v1::FoundRestorePoint {
        id: Some(v1::StoredRestorePoint {
            index,
            ..Default::default()
        }),
        position: position.map(Into::into),
    }
}

fn report_point(node: &mut Node, point: v1::FoundRestorePoint) {
    node.heartbeat(1, 0, |request| {
        (request.store_id, request.other_run) = (uuid_bytes(7), Some(point));
    });
    node.commit_all(0);
}

#[test]
fn a_backup_that_is_ahead_of_the_metadata_begins_safe_mode_and_is_closed_for_good() {
    let (node, own) = backed_up_cluster();
    let mut node = started(&node.image, 200);
    report_point(&mut node, own);
    assert_eq!(cause(&node), None, "the broker's metadata was behind");
    let later = found(own.id.unwrap().index + 1, None);
    report_point(&mut node, later);
    assert_eq!(
        (cause(&node), node.image.safeguards.other_run),
        (Some(Cause::NewerBackup), later.id)
    );
    let snapshot = Image::from_records(node.image.index, node.image.to_records());
    assert_eq!(snapshot.unwrap(), node.image);
    submit(
        &mut node,
        Command::AlterSafeMode(v1::AlterSafeModeRequest { is_on: false }),
    )
    .unwrap();
    report_point(&mut node, later);
    assert_eq!((cause(&node), node.image.safeguards.other_run), (None, later.id));
    assert_eq!(vote(&mut node, &[(1, 8), (2, 8)]), Some(8));
    assert_eq!(node.image.safeguards.other_run, None);
}

#[test]
fn a_manifest_of_another_run_begins_safe_mode_until_a_recovery() {
    let mut node = cluster();
    vote(&mut node, &[(1, 7), (2, 7)]);
    let manifest = |position: MetadataPosition| v1::FoundRestorePoint {
        id: None,
        position: Some(position.into()),
    };
    let own = node.image.position().unwrap();
    report_point(&mut node, manifest(own));
    assert_eq!(cause(&node), None, "the broker's metadata was behind");
    let other = MetadataPosition { leadership: 5, ..own };
    report_point(&mut node, manifest(other));
    assert_eq!(
        (cause(&node), node.image.safeguards.other_run),
        (Some(Cause::NewerManifest), None)
    );
    node.image
        .safeguards
        .lineage
        .begin(9, own.index.in_next_timeline(), false);
    assert!(!node.image.refuses_manifest(other));
}

#[test]
fn a_restore_point_with_a_used_index_is_recognized_by_its_position() {
    let (mut node, own) = backed_up_cluster();
    let index = node.image.index;
    assert!(!node.image.lacks_restore_point(&own));
    let other = found(index.get(), Some(MetadataPosition { leadership: 5, index }));
    assert!(node.image.lacks_restore_point(&other));
    node.image.index = index.in_next_timeline();
    node.image.safeguards.lineage.begin(9, node.image.index, false);
    for given_up in [other, found(index.get() + 50, None)] {
        assert!(!node.image.lacks_restore_point(&given_up));
    }
}

#[test]
fn an_automatic_unclean_election_waits_for_the_end_of_safe_mode() {
    let mut world = World::with_active(&[1, 2]).at_level(SAFE_MODE_LEVEL);
    let topic = world.create("loose", &[&[1, 2]], &[("unclean.leader.election.enable", "true")]);
    let switch = |is_on| Command::AlterSafeMode(v1::AlterSafeModeRequest { is_on });
    world.run(switch(true)).unwrap();
    for (id, fenced) in [(2, true), (1, true), (2, false)] {
        let change = BrokerChange {
            fenced,
            ..BrokerChange::fence(BrokerId(id), world.epoch(id))
        };
        world.run(Command::ChangeBroker(change)).unwrap();
    }
    world.compare_logs(topic, &[(2, 5)]);
    assert_eq!(world.state(topic, 0), (-1, vec![], vec![1]));
    world.run(switch(false)).unwrap();
    world.compare_logs(topic, &[(2, 5)]);
    assert_eq!(world.state(topic, 0), (2, vec![2], vec![]));
}

#[test]
fn the_controller_forgets_a_trashed_topic_by_the_cluster_time() {
    let mut world = World::with_active(&[1]).at_level(SAFE_MODE_LEVEL);
    let time = Record::ClusterTime(v1::ClusterTimeRecord::default());
    let trashed = Record::TrashedTopic(v1::TrashedTopicRecord {
        topic_id: uuid_bytes(7),
        retention_ms: 1_500,
        ..Default::default()
    });
    for record in [Some(time), Some(trashed)] {
        world.image.apply_one(&v1::MetadataRecord { record }).unwrap();
    }
    let mut node = started(&world.image, 100);
    for (ms, trashed) in [(1_000, 1), (2_000, 0)] {
        node.commit_all(ms);
        assert_eq!(node.image.trashed_topics().count(), trashed);
    }
}
