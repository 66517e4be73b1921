//! Tests of deletions that wait for a restore point.

use std::time::Duration;

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::feature_update::UpgradeType;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::restore_point_command::Command as BrokerOrder;
use strom_proto::v1::restore_point_report::Report;
use strom_types::{BrokerId, NodeId, TopicIdPartition, WallMs};

use super::{Node, at};
use crate::commands::{BrokerChange, Command, ControllerSettings};
use crate::controller_core::{BrokerCommand, ControllerCore, CoreConfig, RequestId};
use crate::features::{
    BACKUP_LEVEL, PENDING_DELETIONS_LEVEL, POSTPONED_PARTITIONS_LEVEL, STROM_VERSION, SUPPORTED,
};
use crate::image::{ConfigResource, Image, config_record};
use crate::testing::World;

/// What the brokers do with a restore point.
#[derive(Clone, Copy, PartialEq)]
enum Uploads {
    Succeed,
    /// The leader of `a` cannot upload it.
    LackA,
    Fail,
    Hang,
}

/// Two brokers and a restore point each hour. Broker 1 has the topics `a` and `b`, and broker 2 has `c`.
struct Cluster {
    node: Node,
    ms: u64,
    uploads: Uploads,
    /// Restore points that were committed.
    points: usize,
    has_changes: bool,
    /// Whether `a` has an open transaction.
    is_in_transaction: bool,
}

pub(super) fn leader(image: Image, ms: u64) -> Node {
    let configs = [
        ("strom.backup.enable", "true"),
        ("strom.backup.interval.ms", "3600000"),
    ];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let mut core = ControllerCore::new(CoreConfig {
        settings: ControllerSettings {
            static_configs: configs.into(),
            ..ControllerSettings::default()
        },
        session_timeout: Duration::from_secs(100_000),
        rebalance_interval: None,
        ..CoreConfig::default()
    });
    core.became_leader(image.clone(), "unused", BACKUP_LEVEL, at(ms));
    for broker in image.brokers() {
        core.broker_connected(broker.id, broker.epoch, at(ms));
    }
    Node { core, image }
}

impl Cluster {
    /// Runs until the first restore point has been tried.
    fn start(level: i32, uploads: Uploads) -> Cluster {
        let mut world = World::with_active(&[1, 2]).at_level(level);
        for (name, broker) in [("a", 1), ("b", 1), ("c", 2)] {
            world.create(name, &[&[broker]], &[]);
        }
        let mut cluster = Cluster {
            node: leader(world.image, 0),
            ms: 0,
            uploads,
            points: 0,
            has_changes: true,
            is_in_transaction: false,
        };
        cluster.run(1_500);
        cluster
    }

    /// A cluster with a restore point, in which the deletion of `a` waits for the next one.
    fn with_pending_deletion() -> Cluster {
        let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
        cluster.uploads = Uploads::Fail;
        cluster.delete("a");
        cluster.run(20_000);
        assert_eq!(cluster.pending(), ["a"]);
        cluster
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.ms += 1;
            let next = self.node.next(self.ms);
            next.commands.iter().for_each(|command| self.obey(command));
            if let Some(batch) = next.batch {
                self.node.commit(&batch, self.ms);
            }
        }
    }

    fn obey(&mut self, BrokerCommand { broker, command }: &BrokerCommand) {
        let open = self.node.image.topic_by_name("a");
        let open = open.filter(|_| self.is_in_transaction && *broker == BrokerId(1));
        let open = open.map(|topic| topic_id_bytes(topic.id));
        let report = match &command.command {
            Some(BrokerOrder::Prepare(_)) => Report::Ready(v1::ReadyForHold {}),
            Some(BrokerOrder::Begin(_)) => Report::Held(v1::HighWatermarksHeld {
                has_changes: self.has_changes,
                oldest: None,
                open_transaction_topic_ids: open.into_iter().collect(),
            }),
            Some(BrokerOrder::End(v1::EndHold { taken: Some(taken) })) if taken.writer == broker.get() => {
                self.points += 1;
                match self.uploads {
                    Uploads::Succeed => Report::Stored(v1::RestorePointStored::default()),
                    Uploads::LackA if taken.allows_postponing => Report::Stored(self.without_a()),
                    Uploads::LackA => Report::Obstacle("older records are still to be uploaded".to_owned()),
                    Uploads::Fail => Report::Obstacle("no object store".to_owned()),
                    Uploads::Hang => return,
                }
            }
            _ => return,
        };
        let report = v1::RestorePointReport {
            hold: command.hold,
            report: Some(report),
        };
        self.node.core.restore_point_report(*broker, report, at(self.ms));
    }

    fn without_a(&self) -> v1::RestorePointStored {
        let (image, id) = (
            &self.node.image,
            self.node.image.topic_by_name("a").expect("exists").id,
        );
        image.stored_report([TopicIdPartition::new(id, 0)].into_iter())
    }

    /// Takes one millisecond.
    fn submit(&mut self, command: Command) {
        self.node
            .core
            .enqueue(command, RequestId(self.ms))
            .expect("queued");
        self.run(1);
    }

    fn delete(&mut self, name: &str) {
        let topic = v1::TopicName {
            name: name.to_owned(),
            ..Default::default()
        };
        self.submit(Command::DeleteTopics(v1::DeleteTopicsRequest {
            topics: vec![topic],
        }));
    }

    fn commit(&mut self, record: Record) {
        let batch = v1::MetadataBatch {
            records: vec![v1::MetadataRecord { record: Some(record) }],
            timestamp_ms: 0,
            previous: None,
        };
        self.node.commit(&batch, self.ms);
    }

    fn set_fenced(&mut self, broker: i32, fenced: bool) {
        let epoch = self
            .node
            .image
            .broker(BrokerId(broker))
            .expect("registered")
            .epoch;
        if fenced {
            self.submit(Command::ChangeBroker(BrokerChange::fence(
                BrokerId(broker),
                epoch,
            )));
        } else {
            self.node.heartbeat(broker, self.ms, |_| {});
        }
    }

    fn topics(&self) -> Vec<&str> {
        self.node.image.topics().map(|topic| &*topic.name).collect()
    }

    fn pending(&self) -> Vec<&str> {
        self.node
            .image
            .pending_deletions()
            .map(|topic| &*topic.name)
            .collect()
    }
}

#[test]
fn a_topic_is_deleted_after_the_next_restore_point() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
    cluster.delete("a");
    assert_eq!(cluster.pending(), ["a"]);
    cluster.run(10);
    assert_eq!((cluster.topics(), cluster.points), (vec!["b", "c"], 2));
    assert_eq!(cluster.node.image.removed_topics().count(), 1);
    assert!(cluster.pending().is_empty());
}

#[test]
fn deletions_in_quick_succession_share_a_restore_point() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
    for name in ["a", "b", "c"] {
        cluster.delete(name);
        cluster.run(10);
    }
    assert_eq!(cluster.pending(), ["b", "c"]);
    cluster.run(100);
    assert_eq!((cluster.topics().len(), cluster.points), (0, 3));
}

#[test]
fn a_lower_level_deletes_at_once() {
    let mut cluster = Cluster::start(BACKUP_LEVEL, Uploads::Succeed);
    cluster.delete("a");
    assert_eq!(cluster.topics(), ["b", "c"]);
}

#[test]
fn a_new_controller_completes_the_deletion_with_its_own_restore_point() {
    let mut cluster = Cluster::with_pending_deletion();
    let image = &cluster.node.image;
    let snapshot = Image::from_records(image.index, image.to_records()).expect("a snapshot");
    cluster.node = leader(snapshot, cluster.ms);
    cluster.run(500);
    assert_eq!(cluster.pending(), ["a"]);
    cluster.uploads = Uploads::Succeed;
    cluster.run(1_000);
    assert_eq!(cluster.topics(), ["b", "c"]);
}

#[test]
fn other_changes_do_not_wait_for_a_deletion() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
    cluster.uploads = Uploads::Hang;
    cluster.delete("a");
    cluster.run(10);
    cluster.delete("a");
    cluster.node.create("d", 77, &[1]);
    cluster.run(10);
    assert_eq!((cluster.topics(), cluster.points), (vec!["a", "b", "c", "d"], 2));
}

#[test]
fn leaving_the_backup_ends_the_wait() {
    for is_whole_cluster in [false, true] {
        let mut cluster = Cluster::with_pending_deletion();
        let id = cluster.node.image.topic_by_name("a").expect("exists").id;
        let (resource, key, value) = match is_whole_cluster {
            true => (ConfigResource::BrokerDefault, "strom.backup.enable", "false"),
            false => (ConfigResource::Topic(id), "strom.backup.disable", "true"),
        };
        cluster.commit(config_record(&resource, key, Some(value.to_owned())));
        cluster.run(10);
        assert_eq!(cluster.topics(), ["b", "c"], "{key}");
    }
}

#[test]
fn a_restore_point_without_the_leader_of_a_partition_does_not_count() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
    cluster.set_fenced(2, true);
    cluster.delete("c");
    cluster.delete("a");
    cluster.run(1_000);
    assert_eq!((cluster.topics(), cluster.points), (vec!["b", "c"], 2));
    cluster.set_fenced(2, false);
    cluster.run(100);
    assert_eq!((cluster.topics(), cluster.points), (vec!["b"], 3));
}

/// The deletion of `a` waits for a transaction in a cluster in which nothing else happens.
fn with_open_transaction() -> Cluster {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
    (cluster.is_in_transaction, cluster.has_changes) = (true, false);
    cluster.delete("a");
    cluster.run(5_000);
    assert_eq!((cluster.pending(), cluster.points), (vec!["a"], 2));
    cluster
}

#[test]
fn a_restore_point_with_an_open_transaction_does_not_count() {
    let mut cluster = with_open_transaction();
    cluster.delete("b");
    cluster.run(100);
    assert_eq!(cluster.topics(), ["a", "c"]);
    cluster.is_in_transaction = false;
    cluster.run(1_100);
    assert_eq!(cluster.topics(), ["c"]);
}

#[test]
fn a_deletion_gets_its_restore_point_even_if_no_log_has_changed() {
    let mut cluster = with_open_transaction();
    cluster.is_in_transaction = false;
    cluster.run(1_100);
    assert_eq!((cluster.topics(), cluster.points), (vec!["b", "c"], 3));
}

#[test]
fn leaving_the_backup_ends_the_wait_for_a_transaction() {
    let mut cluster = with_open_transaction();
    let topic = ConfigResource::Topic(cluster.node.image.topic_by_name("a").expect("exists").id);
    cluster.commit(config_record(
        &topic,
        "strom.backup.disable",
        Some("true".to_owned()),
    ));
    cluster.run(10);
    assert_eq!(cluster.topics(), ["b", "c"]);
}

#[test]
fn a_deletion_waits_for_the_first_restore_point() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Fail);
    cluster.delete("a");
    cluster.run(20_000);
    assert_eq!(cluster.pending(), ["a"]);
    let status = cluster.node.core.restore_point_status(WallMs(i64::MAX / 2));
    assert!(status.age.is_none() && status.enabled_for > Some(Duration::from_secs(300)));
    cluster.uploads = Uploads::Succeed;
    cluster.run(20_000);
    assert_eq!(cluster.topics(), ["b", "c"]);
}

#[test]
fn a_postponed_partition_delays_only_the_deletion_of_its_own_topic() {
    let mut cluster = Cluster::start(POSTPONED_PARTITIONS_LEVEL, Uploads::Succeed);
    cluster.uploads = Uploads::LackA;
    cluster.delete("a");
    cluster.delete("b");
    cluster.run(5_000);
    assert_eq!(cluster.pending(), ["a", "b"], "the first failures are normal");
    cluster.run(25_000);
    assert_eq!(cluster.topics(), ["a", "c"]);
    cluster.delete("c");
    cluster.run(200);
    assert_eq!(cluster.topics(), ["a"]);
    cluster.uploads = Uploads::Succeed;
    cluster.run(10_100);
    assert!(cluster.topics().is_empty());
    assert_eq!(cluster.node.core.restore_point_status(WallMs(0)).postponed, None);
}

#[test]
fn a_lower_level_postpones_no_partition() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::LackA);
    cluster.delete("b");
    cluster.run(20_000);
    assert_eq!(cluster.pending(), ["b"]);
}

#[test]
fn the_level_can_be_lowered_once_no_deletion_is_pending() {
    let mut cluster = Cluster::with_pending_deletion();
    let lower = |cluster: &mut Cluster| {
        let update = v1::FeatureUpdate {
            name: STROM_VERSION.into(),
            level: BACKUP_LEVEL,
            upgrade_type: UpgradeType::SafeDowngrade.into(),
        };
        cluster.submit(Command::UpdateFeatures {
            request: v1::UpdateFeaturesRequest {
                updates: vec![update],
                validate_only: false,
            },
            controllers: vec![(NodeId(1), Some(SUPPORTED))],
        });
        cluster.run(10);
        cluster.node.image.feature_level()
    };
    assert_eq!(lower(&mut cluster), PENDING_DELETIONS_LEVEL);
    cluster.uploads = Uploads::Succeed;
    cluster.run(40_000);
    assert_eq!(lower(&mut cluster), BACKUP_LEVEL);
}

#[test]
fn a_deleted_topic_remembers_its_final_restore_point() {
    let mut cluster = Cluster::start(PENDING_DELETIONS_LEVEL, Uploads::Succeed);
    cluster.delete("a");
    cluster.run(10);
    let image = &cluster.node.image;
    let snapshot = Image::from_records(image.index, image.to_records()).expect("a snapshot");
    let point = snapshot.removed_topics().find_map(|topic| topic.final_point);
    assert_eq!(point.unwrap().index, image.restore_point().unwrap().index.get());
}
