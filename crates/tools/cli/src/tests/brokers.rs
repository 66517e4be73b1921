//! `strom broker` and `strom cluster rebalance`, with a fake cluster that moves replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use strom_kafka_codec::messages::describe_cluster_response::DescribeClusterBroker;
use strom_kafka_codec::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use strom_kafka_codec::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use strom_kafka_codec::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use strom_kafka_codec::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use strom_kafka_codec::messages::*;

use super::fake_broker::{Answer, Call, FakeBroker};
use super::golden::check;
use super::{strom, strom_at_terminal};
use crate::ExitCode;

const TOPIC: &str = "orders";
const INVALID_REQUEST: i16 = 42;

/// A cluster with one topic. A reassignment is in progress until it was listed once.
#[derive(Default)]
struct FakeCluster {
    racks: BTreeMap<i32, &'static str>,
    down: BTreeSet<i32>,
    cordoned: BTreeSet<i32>,
    replicas: Vec<Vec<i32>>,
    under_way: BTreeMap<usize, Vec<i32>>,
    /// The changed configs as `resource key=value`, in order.
    configs: Vec<String>,
}

impl FakeCluster {
    fn of(brokers: i32, replicas: &[&[i32]]) -> Self {
        Self {
            racks: (0..brokers)
                .map(|id| (id, ["a", "b", "c"][id as usize % 3]))
                .collect(),
            replicas: replicas.iter().map(|ids| ids.to_vec()).collect(),
            ..Default::default()
        }
    }

    /// The target replicas, followed by the old replicas that are removed at the end of the move.
    fn assigned(&self, index: usize) -> Vec<i32> {
        let mut all = self.under_way.get(&index).cloned().unwrap_or_default();
        all.extend(
            self.replicas[index]
                .iter()
                .filter(|id| !all.contains(id))
                .copied()
                .collect::<Vec<_>>(),
        );
        all
    }

    fn answer(&mut self, call: &Call) -> Answer {
        match call.key {
            ApiKey::Metadata => call.reply(&self.metadata(call)),
            ApiKey::DescribeCluster => call.reply(&self.cluster(call)),
            ApiKey::DescribeLogDirs => call.reply(&self.log_dirs()),
            ApiKey::IncrementalAlterConfigs => call.reply(&self.alter(&call.read())),
            ApiKey::DescribeConfigs => call.reply(&DescribeConfigsResponse::default()),
            ApiKey::AlterPartitionReassignments => call.reply(&self.reassign(&call.read())),
            ApiKey::ListPartitionReassignments => call.reply(&self.list()),
            ApiKey::ElectLeaders => call.reply(&ElectLeadersResponse::default()),
            ApiKey::UnregisterBroker => {
                let id = call.read::<UnregisterBrokerRequest>().broker_id;
                let is_up = !self.down.contains(&id);
                if !is_up {
                    self.racks.remove(&id);
                }
                call.reply(&UnregisterBrokerResponse {
                    error_code: if is_up { INVALID_REQUEST } else { 0 },
                    error_message: is_up.then(|| "it is alive".into()),
                    ..Default::default()
                })
            }
            _ => call.basics(&[]),
        }
    }

    fn metadata(&self, call: &Call) -> MetadataResponse {
        let partitions = (0..self.replicas.len()).map(|index| {
            let replicas = self.assigned(index);
            let leader = replicas.iter().find(|id| !self.down.contains(id));
            MetadataResponsePartition {
                partition_index: index as i32,
                leader_id: leader.copied().unwrap_or(-1),
                isr_nodes: replicas.clone(),
                replica_nodes: replicas,
                ..Default::default()
            }
        });
        let up = self.racks.keys().filter(|id| !self.down.contains(id));
        MetadataResponse {
            brokers: up
                .map(|id| MetadataResponseBroker {
                    node_id: *id,
                    host: "127.0.0.1".into(),
                    port: call.port.into(),
                    rack: None,
                })
                .collect(),
            topics: vec![MetadataResponseTopic {
                name: Some(TOPIC.into()),
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn cluster(&self, call: &Call) -> DescribeClusterResponse {
        let brokers = self.racks.iter().map(|(id, rack)| DescribeClusterBroker {
            broker_id: *id,
            host: "127.0.0.1".into(),
            port: call.port.into(),
            rack: Some((*rack).into()),
            is_fenced: self.down.contains(id),
        });
        DescribeClusterResponse {
            brokers: brokers.collect(),
            ..Default::default()
        }
    }

    /// All brokers have the same address, so this returns the directories of all of them.
    fn log_dirs(&self) -> DescribeLogDirsResponse {
        let dir = |id: &i32| {
            let held = (0..)
                .zip(&self.replicas)
                .filter(|(_, replicas)| replicas.contains(id));
            let partitions = held.map(|(partition_index, _)| DescribeLogDirsPartition {
                partition_index,
                partition_size: 1 << 30,
                ..Default::default()
            });
            DescribeLogDirsResult {
                log_dir: format!("broker-{id}:/disk").into(),
                topics: vec![DescribeLogDirsTopic {
                    name: TOPIC.into(),
                    partitions: partitions.collect(),
                }],
                is_cordoned: self.cordoned.contains(id),
                ..Default::default()
            }
        };
        DescribeLogDirsResponse {
            results: self.racks.keys().map(dir).collect(),
            ..Default::default()
        }
    }

    fn alter(&mut self, request: &IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse {
        let mut responses = Vec::new();
        for resource in &request.resources {
            for config in &resource.configs {
                let value = config.value.as_deref().unwrap_or("-");
                self.configs
                    .push(format!("{} {}={value}", resource.resource_name, config.name));
                if config.name == *"cordoned.log.dirs" {
                    self.cordoned
                        .insert(resource.resource_name.as_str().parse().unwrap());
                }
            }
            responses.push(AlterConfigsResourceResponse {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                ..Default::default()
            });
        }
        IncrementalAlterConfigsResponse {
            responses,
            ..Default::default()
        }
    }

    fn reassign(
        &mut self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        let asked = &request.topics[0].partitions;
        for partition in asked {
            let target = partition.replicas.clone().unwrap();
            self.under_way.insert(partition.partition_index as usize, target);
        }
        let partitions = asked.iter().map(|partition| ReassignablePartitionResponse {
            partition_index: partition.partition_index,
            ..Default::default()
        });
        AlterPartitionReassignmentsResponse {
            responses: vec![ReassignableTopicResponse {
                name: TOPIC.into(),
                partitions: partitions.collect(),
            }],
            ..Default::default()
        }
    }

    fn list(&mut self) -> ListPartitionReassignmentsResponse {
        let partitions = self.under_way.iter().map(|(index, target)| {
            let (all, before) = (self.assigned(*index), &self.replicas[*index]);
            let without =
                |ids: &[i32], others: &[i32]| ids.iter().filter(|id| !others.contains(id)).copied().collect();
            OngoingPartitionReassignment {
                partition_index: *index as i32,
                adding_replicas: without(target, before),
                removing_replicas: without(before, target),
                replicas: all,
            }
        });
        let partitions: Vec<_> = partitions.collect();
        for (index, target) in std::mem::take(&mut self.under_way) {
            self.replicas[index] = target;
        }
        let topic = OngoingTopicReassignment {
            name: TOPIC.into(),
            partitions,
        };
        ListPartitionReassignmentsResponse {
            topics: if topic.partitions.is_empty() {
                vec![]
            } else {
                vec![topic]
            },
            ..Default::default()
        }
    }
}

async fn start(shown: FakeCluster) -> (FakeBroker, Arc<Mutex<FakeCluster>>) {
    let shown = Arc::new(Mutex::new(shown));
    let script = shown.clone();
    let broker = FakeBroker::start(move |call| script.lock().unwrap().answer(call)).await;
    (broker, shown)
}

#[tokio::test]
async fn drain_cordons_and_empties_a_broker_that_forget_unregisters() {
    let (broker, shown) = start(FakeCluster::of(4, &[&[3, 0], &[1, 3], &[0, 1]])).await;
    let named = strom(&broker.address, "broker forget 3", "").await;
    assert_eq!(named.code, ExitCode::Failed);
    for said in [
        "broker 3 has replicas of 2 partitions: orders-0, orders-1",
        "strom broker drain 3 --wait",
    ] {
        assert!(named.err.contains(said), "{}", named.err);
    }

    let ran = strom(&broker.address, "broker drain 3 --wait --throttle 1m", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(
        ran.out.contains("no replicas are left on broker 3"),
        "{}",
        ran.out
    );
    {
        let shown = shown.lock().unwrap();
        assert!(
            shown
                .replicas
                .iter()
                .all(|ids| ids.len() == 2 && !ids.contains(&3)),
            "{:?}",
            shown.replicas
        );
        assert_eq!(shown.replicas[2], [0, 1], "it had no replica on broker 3");
        let configs = &shown.configs;
        assert_eq!(configs[0], "3 cordoned.log.dirs=*");
        let rate = "leader.replication.throttled.rate";
        assert!(configs.contains(&format!("0 {rate}=1048576")) && configs.contains(&format!("0 {rate}=-")));
        assert_eq!(
            configs.last().unwrap(),
            "orders follower.replication.throttled.replicas=-"
        );
    }
    let again = strom(&broker.address, "broker drain 3", "").await;
    assert!(
        again.code == ExitCode::Ok && again.out.contains("no replicas are left"),
        "{}",
        again.err
    );

    let looked = strom(&broker.address, "broker forget 3- --dry-run", "").await;
    assert_eq!(looked.code, ExitCode::Ok, "{}", looked.err);
    let running = strom(&broker.address, "broker forget 3", "").await;
    assert!(
        running.code == ExitCode::Failed && running.err.contains("it is alive"),
        "{}",
        running.err
    );
    shown.lock().unwrap().down.insert(3);
    let gone = strom(&broker.address, "broker forget 3 --wait", "").await;
    assert_eq!(gone.code, ExitCode::Ok, "{}", gone.err);
    assert!(!shown.lock().unwrap().racks.contains_key(&3));
    let none = strom(&broker.address, "broker forget 3-", "").await;
    assert_eq!(none.code, ExitCode::Ok, "{}", none.err);
}

#[tokio::test]
async fn drain_shows_partitions_that_cannot_move() {
    let mut cluster = FakeCluster::of(3, &[&[0, 2], &[0, 1, 2], &[2]]);
    cluster.down.insert(2);
    let (broker, shown) = start(cluster).await;
    for format in ["table", "json"] {
        shown.lock().unwrap().under_way.clear();
        let ran = strom(&broker.address, &format!("broker drain 2 -o {format}"), "").await;
        assert_eq!(ran.code, ExitCode::Failed);
        assert!(ran.err.contains("2 partitions cannot move"), "{}", ran.err);
        check(&format!("broker-drain.{format}"), &ran.out);
    }
}

#[tokio::test]
async fn moves_need_confirmation_only_on_a_terminal() {
    let layout: &[&[i32]] = &[&[3, 0], &[1, 3]];
    let (broker, shown) = start(FakeCluster::of(4, layout)).await;
    let planned = strom(&broker.address, "broker drain 3 --dry-run -o json", "").await;
    assert_eq!(planned.code, ExitCode::Ok, "{}", planned.err);
    assert!(
        planned.out.contains("\"partition\": \"orders-1\""),
        "{}",
        planned.out
    );
    for (line, plan) in [
        ("broker drain 3", "to move: 2 partitions, 2.0 GiB to copy"),
        ("cluster rebalance", "to move: 1 partition, 1.0 GiB to copy"),
    ] {
        let refused = strom_at_terminal(&broker.address, line, "n\n").await;
        assert_eq!(refused.code, ExitCode::Failed, "{line}");
        assert!(refused.err.contains(plan), "{}", refused.err);
        assert!(refused.err.contains("nothing was done"), "{}", refused.err);
    }
    assert_eq!(
        shown.lock().unwrap().configs,
        Vec::<String>::new(),
        "nothing is cordoned"
    );
    assert_eq!(broker.count(ApiKey::AlterPartitionReassignments), 0);

    let asked = strom_at_terminal(&broker.address, "broker drain 3", "y\n").await;
    assert_eq!(asked.code, ExitCode::Ok, "{}", asked.err);
    assert_eq!(broker.count(ApiKey::AlterPartitionReassignments), 1);
    let (broker, _) = start(FakeCluster::of(4, layout)).await;
    let script = strom(&broker.address, "broker drain 3", "").await;
    assert_eq!(script.code, ExitCode::Ok, "{}", script.err);
    assert_eq!(broker.count(ApiKey::AlterPartitionReassignments), 1);
}

#[tokio::test]
async fn rebalance_fills_a_new_broker_and_leaves_out_cordoned_ones() {
    let layout: Vec<Vec<i32>> = (0..6).map(|n| vec![n % 2, (n + 1) % 2]).collect();
    let layout: Vec<&[i32]> = layout.iter().map(Vec::as_slice).collect();
    let mut cluster = FakeCluster::of(4, &layout);
    cluster.cordoned.insert(3);
    let (broker, shown) = start(cluster).await;
    for format in ["table", "json"] {
        let ran = strom(
            &broker.address,
            &format!("cluster rebalance --dry-run -o {format}"),
            "",
        )
        .await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        check(&format!("cluster-rebalance.{format}"), &ran.out);
    }
    assert_eq!(broker.count(ApiKey::AlterPartitionReassignments), 0);
    let ran = strom(&broker.address, "cluster rebalance", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let held = |id| {
        shown
            .lock()
            .unwrap()
            .replicas
            .iter()
            .filter(|ids| ids.contains(&id))
            .count()
    };
    assert_eq!([0, 1, 2, 3].map(held), [4, 4, 4, 0]);
    assert_eq!(broker.count(ApiKey::ElectLeaders), 1);
}

#[tokio::test]
async fn brokers_are_cordoned_by_id_or_range() {
    let (broker, shown) = start(FakeCluster::of(4, &[&[0]])).await;
    let ran = strom(&broker.address, "broker cordon 0,2-", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let unknown = strom(&broker.address, "broker uncordon 9", "").await;
    assert!(
        unknown.code == ExitCode::Failed && unknown.err.contains("no broker 9"),
        "{}",
        unknown.err
    );
    let ran = strom(&broker.address, "broker uncordon 2", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let key = "cordoned.log.dirs";
    let asked = shown.lock().unwrap().configs.clone();
    assert_eq!(
        asked,
        [
            format!("0 {key}=*"),
            format!("2 {key}=*"),
            format!("3 {key}=*"),
            format!("2 {key}=-")
        ]
    );
}

#[tokio::test]
async fn the_moves_of_a_drain_are_listed() {
    let (broker, _) = start(FakeCluster::of(4, &[&[3, 0]])).await;
    strom(&broker.address, "broker drain 3", "").await;
    let listed = strom(&broker.address, "cluster moves list", "").await;
    assert!(listed.out.contains("orders-0"), "{}{}", listed.out, listed.err);
}
