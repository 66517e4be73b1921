//! Tests of the plan of a recovery.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1::partition_risk::Kind;
use strom_types::{LeaderEpoch, TopicId, TopicIdPartition};

use super::*;
use crate::image::{ConfigResource, PartitionState};
use crate::testing::{World, ids, topic_id, uuid_bytes};

fn orders() -> TopicId {
    topic_id(5000)
}

fn with(image: &Image, record: Record) -> Image {
    let batch = v1::MetadataBatch {
        records: vec![v1::MetadataRecord { record: Some(record) }],
        ..Default::default()
    };
    let mut next = image.clone();
    next.apply(MetadataOffset(image.index.get() + 1), &batch).unwrap();
    next
}

fn led_by(image: &Image, id: u64) -> Image {
    with(image, Record::Leadership(v1::LeadershipRecord { id }))
}

/// Broker 1 leads the only partition of "orders" in epoch 5.
fn cluster(isr: &[i32]) -> Image {
    let mut world = World::with_active(&[1, 2, 3]).at_level(SAFE_MODE_LEVEL);
    world.create("orders", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    let state = PartitionState {
        isr: ids(isr),
        leader_epoch: LeaderEpoch(5),
        ..world.partition(orders(), 0).clone()
    };
    let record = Record::Partition(state.to_record(TopicIdPartition::new(orders(), 0)));
    with(&led_by(&world.image, 7), record)
}

fn log(topic: TopicId, partition: i32, last_epoch: i32, end_offset: i64) -> v1::SurveyedLog {
    v1::SurveyedLog {
        topic_id: topic_id_bytes(topic),
        partition,
        topic: "payments".into(),
        bounds: Some(v1::LogBounds {
            last_epoch,
            end_offset,
            ..Default::default()
        }),
    }
}

fn broker(id: u8, image: &Image, last_epoch: i32, end_offset: i64) -> v1::BrokerSurvey {
    let directory_id = uuid_bytes(id.into());
    v1::BrokerSurvey {
        broker_id: id.into(),
        broker_epoch: 100 + i64::from(id),
        metadata: Some(summary(image)),
        timeline: 0,
        directory_positions: vec![v1::DirectoryPosition {
            directory_id: directory_id.clone(),
            position: image.position().map(Into::into),
        }],
        directories: vec![v1::DirectoryLogs {
            directory_id,
            index: 0,
            logs: vec![log(orders(), 0, last_epoch, end_offset)],
        }],
        has_kept_page_cache: true,
    }
}

/// Controller 9 is active with `image`.
fn survey(image: &Image, brokers: impl IntoIterator<Item = v1::BrokerSurvey>) -> Survey {
    let controller = Some(v1::ControllerSurvey {
        node_id: 9,
        storage_id: uuid_bytes(9),
        endpoint: "controller:1".into(),
        metadata: Some(summary(image)),
        is_active: true,
        ..Default::default()
    });
    let mut survey = Survey::default();
    survey.add(
        "controller:1",
        v1::SurveyReply {
            controller,
            broker: None,
        },
    );
    for broker in brokers.into_iter().map(Some) {
        survey.add(
            "broker:1",
            v1::SurveyReply {
                controller: None,
                broker,
            },
        );
    }
    survey
}

fn options(lost: &[i32], accepts_loss: bool) -> RecoveryOptions {
    RecoveryOptions {
        coordinator: NodeId(9),
        timeline: 1,
        leadership: 77,
        lost_brokers: ids(lost).into_iter().collect(),
        accepts_loss,
    }
}

fn recover(
    image: &Image,
    brokers: impl IntoIterator<Item = v1::BrokerSurvey>,
    accepts_loss: bool,
) -> (v1::RecoveryPlan, World) {
    let (survey, options) = (survey(image, brokers), options(&[1, 2, 3], accepts_loss));
    let (plan, first) = plan(&survey, survey.newest().unwrap(), image, &options).unwrap();
    let mut world = World::with_active(&[]);
    world.image = Image::from_records(first.image.index, first.image.to_records()).unwrap();
    (plan, world)
}

fn risks(plan: &v1::RecoveryPlan) -> Vec<Kind> {
    plan.risks.iter().map(v1::PartitionRisk::kind).collect()
}

#[test]
fn the_brokers_copy_beats_old_controllers_that_have_written_more() {
    let snapshot = cluster(&[1, 2, 3]);
    let (real, restored) = (led_by(&snapshot, 8), led_by(&led_by(&snapshot, 20), 21));
    let brokers = || [broker(1, &snapshot, 5, 9), broker(2, &real, 5, 9)];
    let old = survey(&restored, brokers());
    assert_eq!(old.newest().unwrap(), MetadataSource::Broker(BrokerId(2)));
    assert!(!old.has_intact_quorum());
    let mut newer = survey(&led_by(&real, 9), brokers());
    assert_eq!(newer.newest().unwrap(), MetadataSource::Controller(NodeId(9)));
    assert!(newer.has_intact_quorum());
    newer.add_backup(&led_by(&led_by(&real, 9), 10));
    assert_eq!(newer.newest().unwrap(), MetadataSource::Backup);
}

#[test]
fn brokers_with_records_of_two_histories_need_a_decision() {
    let snapshot = cluster(&[1, 2, 3]);
    let (real, other) = (led_by(&snapshot, 8), led_by(&led_by(&snapshot, 20), 21));
    let newest = |end| survey(&other, [broker(1, &real, 5, 9), broker(2, &other, 5, end)]).newest();
    assert!(matches!(newest(1), Err(RecoveryError::Diverged(..))));
    assert_eq!(newest(0).unwrap(), MetadataSource::Broker(BrokerId(1)));
}

#[test]
fn an_interrupted_recovery_can_be_repeated_in_a_later_timeline() {
    let image = cluster(&[1, 2, 3]);
    let survey = survey(
        &image,
        [v1::BrokerSurvey {
            timeline: 1,
            ..broker(1, &image, 5, 9)
        }],
    );
    assert_eq!((survey.has_intact_quorum(), survey.timeline()), (false, 1));
}

#[test]
fn a_silent_broker_must_be_named() {
    let image = cluster(&[1, 2, 3]);
    let survey = survey(&image, [broker(1, &image, 5, 9)]);
    let refused = plan(&survey, MetadataSource::Backup, &image, &options(&[2], true)).unwrap_err();
    assert!(refused.to_string().ends_with("--lost 2,3"), "{refused}");
}

#[test]
fn a_shorter_log_leaves_the_isr_and_no_number_is_used_again() {
    let image = cluster(&[1, 2, 3]);
    let (plan, world) = recover(
        &image,
        [(1, 9), (2, 4), (3, 9)].map(|(id, end)| broker(id, &image, 5, end)),
        false,
    );
    assert_eq!(
        (world.state(orders(), 0), risks(&plan)),
        ((1, vec![1, 3], vec![]), vec![])
    );
    assert!(world.partition(orders(), 0).leader_epoch > LeaderEpoch(1_000_000));
    assert!(world.image.next_producer_id() > image.next_producer_id());
    let safeguards = world.image.safeguards();
    assert!(safeguards.is_safe_mode() && safeguards.lineage.includes(image.position().unwrap()));
}

#[test]
fn only_logs_of_the_last_leader_or_a_later_one_beat_the_isr() {
    let image = cluster(&[1, 2]);
    let leader = |epoch, end| {
        let (_, world) = recover(
            &image,
            [broker(2, &image, 3, 9), broker(3, &image, epoch, end)],
            false,
        );
        world.state(orders(), 0).0
    };
    assert_eq!([leader(4, 20), leader(5, 10), leader(6, 10)], [2, 3, 3]);
}

#[test]
fn the_last_survivor_is_eligible_after_its_restart() {
    let image = cluster(&[1, 2, 3]);
    let (plan, world) = recover(
        &image,
        [v1::BrokerSurvey {
            broker_epoch: -1,
            ..broker(3, &image, 5, 9)
        }],
        false,
    );
    assert_eq!(world.state(orders(), 0), (-1, vec![], vec![3]));
    assert_eq!(
        (risks(&plan), plan.lost_brokers),
        (vec![Kind::Unconfirmed], vec![1, 2])
    );
    assert_eq!(world.image.live_brokers().count(), 0);
}

#[test]
fn an_outdated_survivor_leads_only_if_the_loss_is_accepted() {
    let image = cluster(&[1, 2]);
    let (waiting, world) = recover(&image, [broker(3, &image, 5, 9)], false);
    assert_eq!(
        (world.state(orders(), 0), risks(&waiting)),
        ((-1, vec![], vec![]), vec![Kind::Offline])
    );
    let (accepted, world) = recover(&image, [broker(3, &image, 5, 9)], true);
    assert_eq!(
        (world.state(orders(), 0).0, risks(&accepted)),
        (3, vec![Kind::Incomplete])
    );
    assert!(world.partition(orders(), 0).recovering);
    assert!(is_confirmed(&accepted, &accepted) && !is_confirmed(&accepted, &waiting));
}

#[test]
fn an_old_copy_of_a_disk_is_not_eligible() {
    let old = cluster(&[1, 2, 3]);
    let newer = led_by(&old, 8);
    let directories = broker(1, &newer, 5, 9).directory_positions;
    let image = with(
        &newer,
        Record::DirectoryPositions(v1::DirectoryPositionsRecord { directories }),
    );
    assert_eq!(
        risks(&recover(&image, [broker(1, &old, 5, 3)], false).0),
        [Kind::Offline]
    );
}

#[test]
fn unknown_logs_become_topics_only_if_their_broker_has_seen_lost_entries() {
    let image = cluster(&[1, 2, 3]);
    let with_unknown_log = |seen: &Image| {
        let mut broker = v1::BrokerSurvey {
            metadata: None,
            ..broker(1, seen, 5, 9)
        };
        broker.directories[0].logs.push(log(topic_id(6), 1, 2, 40));
        recover(&image, [broker], false)
    };
    assert_eq!(with_unknown_log(&image).0.topics, 1, "it was deleted");
    let (plan, world) = with_unknown_log(&led_by(&image, 8));
    assert!(plan.lacks_metadata && plan.recreated_topics == ["payments"]);
    assert_eq!(
        [0, 1].map(|partition| world.state(topic_id(6), partition).0),
        [-1, 1]
    );
    let configs = world.image.config(&ConfigResource::Topic(topic_id(6))).unwrap();
    assert_eq!(configs["retention.ms"], "-1");
}

#[test]
fn a_process_with_an_empty_disk_does_not_inherit_a_registration_with_the_same_epoch() {
    let image = cluster(&[1, 2, 3]);
    let running = |id: u8| v1::BrokerSurvey {
        broker_epoch: image.broker(BrokerId(id.into())).unwrap().epoch.get(),
        ..broker(id, &image, 5, 9)
    };
    let emptied = v1::BrokerSurvey {
        metadata: None,
        directory_positions: Vec::new(),
        directories: vec![v1::DirectoryLogs {
            directory_id: uuid_bytes(33),
            ..Default::default()
        }],
        ..running(3)
    };
    let (plan, world) = recover(&image, [running(1), running(2), emptied], false);
    assert_eq!(plan.lost_brokers, [3]);
    for (id, keeps_epoch) in [(1, true), (2, true), (3, false)] {
        let [before, after] = [&image, &world.image].map(|image| image.broker(BrokerId(id)).unwrap());
        assert_eq!(
            (before.epoch == after.epoch, !after.fenced),
            (keeps_epoch, keeps_epoch),
            "broker {id}"
        );
    }
}
