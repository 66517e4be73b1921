//! The plan and the steps of a move, without clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};
use strom_types::coordinator_partition;

use super::plan::{ApplicationPlan, ClusterSurvey, MoveOptions, NameSet, TransactionalWriter};
use super::step::{MoveStatus, MoveStep, finished_records, next_step};
use crate::kafka::TopicPartition;
use crate::kafka::admin::share_groups::SharePosition;
use crate::kafka::consume::offsets::Offsets;

const STREAMS_ID: &str = "app-0a1b2c3d-0000-4000-8000-0123456789ab-1";
const TOPICS: [&str; 4] = ["app-counts-changelog", "app-v2-counts-changelog", "in", "out"];
const PROMOTED: i8 = 3;
const FAILED: i8 = 4;
const DIVERGED: i8 = 6;

fn names(names: &[&str]) -> NameSet {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// The stopped application `app`, which reads `in`. All topics are MIRRORING.
struct MoveCase {
    origin: ClusterSurvey,
    status: MoveStatus,
    is_back: bool,
    named_ids: NameSet,
    has_no_others: bool,
}

impl MoveCase {
    fn new() -> Self {
        let topics = TOPICS.map(|name| MirrorTopic {
            topic: name.into(),
            partitions: vec![MirrorPartition {
                lag_ms: 0,
                ..Default::default()
            }],
        });
        let mirror = DescribedMirror {
            forward_writes: true,
            mirror_topics: topics.into(),
            ..Default::default()
        };
        MoveCase {
            origin: ClusterSurvey {
                groups: names(&["app", "app-v2"]),
                has_joined: true,
                topics: names(&TOPICS),
                reads: names(&["in"]),
                offsets_partitions: 50,
                ..Default::default()
            },
            status: MoveStatus {
                mirror,
                ..Default::default()
            },
            is_back: false,
            named_ids: NameSet::new(),
            has_no_others: false,
        }
    }

    fn with_writer(mut self, id: &str, offsets_partition: Option<i32>) -> Self {
        let writer = TransactionalWriter {
            topics: names(&["out"]),
            offsets_partitions: offsets_partition.into_iter().collect(),
        };
        self.origin.writers.insert(id.to_owned(), writer);
        self
    }

    fn copy(&mut self, topic: &str) -> &mut MirrorPartition {
        let index = TOPICS.iter().position(|name| *name == topic).unwrap();
        &mut self.status.mirror.mirror_topics[index].partitions[0]
    }

    fn plan(&self) -> ApplicationPlan {
        let request = MoveOptions {
            group: "app".to_owned(),
            is_back: self.is_back,
            transactional_ids: self.named_ids.clone(),
            has_no_others: self.has_no_others,
            copied: names(&TOPICS),
            ..Default::default()
        };
        ApplicationPlan::new(
            request,
            &self.status.mirror,
            &self.origin,
            &ClusterSurvey::default(),
        )
    }

    #[track_caller]
    fn expect(&self, kind: &str, text: &str) {
        let step: MoveStep = next_step(&self.plan(), &self.status);
        let step = format!("{step:?}");
        assert!(step.starts_with(kind) && step.contains(text), "{step}");
    }
}

#[test]
fn an_application_without_transactions_waits_only_for_its_topics() {
    let mut case = MoveCase::new();
    case.status.origin.has_members = true;
    case.copy("app-v2-counts-changelog").lag_ms = -1;
    case.expect("Finish", "restart the application");
    case.copy("app-counts-changelog").lag_ms = -1;
    case.expect("Wait", "app-counts-changelog is COPYING");
    case.copy("in").state = FAILED;
    case.expect("Refuse", "in is FAILED");
    case.status.mirror.mirror_topics.clear();
    case.expect("Wait", "in is not copied yet");
}

#[test]
fn a_transactional_application_stops_before_its_topics_are_promoted() {
    let mut case = MoveCase::new().with_writer(STREAMS_ID, None);
    let written = ["app-counts-changelog", "out"];
    assert_eq!(case.plan().topics_to_switch(&case.status.mirror), names(&written));
    case.status.origin.has_members = true;
    case.status.open_transactions = names(&[STREAMS_ID]);
    case.copy("out").written_ms = 1_000;
    case.expect("Wait", "stop the application");
    case.status.origin.has_members = false;
    case.expect("Wait", "transactions to end");
    case.status.open_transactions.clear();
    case.expect("Wait", "a minute without direct writes");
    case.status.stopped_for = Duration::from_secs(30);
    case.origin
        .idempotent
        .insert("producer 7".to_owned(), "out".to_owned());
    case.expect(
        "Refuse",
        "writes to out directly; the source cluster knows producer 7",
    );
    case.copy("out").written_ms = 60_000;
    case.expect("Switch", "");
    for topic in written {
        case.copy(topic).state = PROMOTED;
    }
    case.expect("Finish", "start the application");
    case.status.destination.has_members = true;
    case.expect("Finish", "has moved");
}

#[test]
fn the_operator_decides_about_ids_without_a_known_owner() {
    let own = coordinator_partition("app", 50);
    MoveCase::new().with_writer("t", Some(own)).expect("Switch", "");
    MoveCase::new()
        .with_writer("t", Some(own + 1))
        .expect("Finish", "");
    MoveCase::new()
        .with_writer(&STREAMS_ID.replace("app", "app-v2"), None)
        .expect("Finish", "");
    let mut shared = MoveCase::new().with_writer("t", Some(0));
    shared.origin.offsets_partitions = 1;
    for mut case in [shared, MoveCase::new().with_writer("t", None)] {
        case.expect("Refuse", "may belong to it: t");
        case.has_no_others = true;
        case.expect("Finish", "");
        case.named_ids = names(&["t"]);
        case.expect("Switch", "");
    }
}

#[test]
fn an_id_that_only_looks_like_one_of_kafka_streams_may_belong_to_the_application() {
    let (id, own) = (STREAMS_ID.replace("app", "tx"), coordinator_partition("app", 50));
    MoveCase::new().with_writer(&id, Some(own)).expect("Switch", "");
    MoveCase::new()
        .with_writer(&id, None)
        .expect("Refuse", "may belong to it");
}

#[test]
fn what_is_unknown_does_not_count_as_none() {
    let refuses = |change: fn(&mut MoveCase), text: &str| {
        let mut case = MoveCase::new();
        change(&mut case);
        case.expect("Refuse", text);
    };
    refuses(
        |case| case.origin.hidden.push("transactional ids"),
        "does not show all",
    );
    refuses(|case| case.origin.groups.clear(), "neither cluster");
    refuses(|case| case.origin.has_joined = false, "never had members");
    refuses(
        |case| case.status.mirror.forward_writes = false,
        "may also write to",
    );
    let idle = |case: &mut MoveCase| {
        case.origin
            .writers
            .insert(STREAMS_ID.to_owned(), TransactionalWriter::default());
    };
    refuses(idle, "no partition remembers");
    let excluded = |case: &mut MoveCase| {
        case.origin.topics.insert("app-other-repartition".to_owned());
    };
    refuses(excluded, "does not copy");
}

#[test]
fn going_back_reverts_its_topics_and_waits_for_its_offsets() {
    let mut case = MoveCase::new().with_writer(STREAMS_ID, None);
    let at = |offset: i64| Offsets::from([(TopicPartition::new("in", 0), offset)]);
    case.is_back = true;
    case.status.origin.offsets = at(10);
    case.copy("out").state = DIVERGED;
    case.expect("Refuse", "out is DIVERGED");
    case.copy("out").state = PROMOTED;
    case.expect("Switch", "");
    case.copy("in").state = PROMOTED;
    case.expect("Refuse", "may also write to these topics: in");
    let mut case = case.with_writer("t", None);
    case.has_no_others = true;
    case.expect("Refuse", "topics to revert: t");
    case.copy("out").state = 0;
    case.expect("Wait", "its offsets in in");
    case.status.destination.offsets = at(9);
    case.expect("Wait", "its offsets in in");
    case.status.destination.offsets = at(10);
    case.expect("Finish", "the address of the source cluster");
}

#[test]
fn a_share_group_repeats_the_finished_records_after_its_start_offset() {
    let key = TopicPartition::new("in", 0);
    let repeated = |lag: Option<i64>| {
        let position = SharePosition {
            topic_id: uuid::Uuid::nil(),
            start_offset: 10,
            lag,
        };
        finished_records(
            &BTreeMap::from([(key.clone(), position)]),
            &Offsets::from([(key.clone(), 100)]),
        )
    };
    assert_eq!([Some(90), Some(1), None].map(repeated), [Some(0), Some(89), None]);
}
