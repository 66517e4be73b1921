//! Brokers without controllers. Logs, partitions and streams are real. Tests create the metadata, and a fake
//! controller accepts every valid ISR change.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::broker_context::PartitionEvent;
use strom_broker_core::partition::Partition;
use strom_locks::Mutex;
use strom_log::{FaultStorage, LogDirConfig};
use strom_metadata::{Image, STROM_VERSION, TRANSACTIONS_LEVEL};
use strom_object_store::ObjectStore;
use strom_proto::v1::{self, metadata_record::Record};
use strom_replication::Event;
use strom_types::{BrokerId, ErrorCode, MetadataOffset, TRANSACTION_STATE_TOPIC, TopicId, TopicIdPartition};
use tokio::time::{Instant, interval, sleep};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::service::Routes;

use super::node::Node;
use super::share_coordinator::FakeShareCoordinator;

/// How long tests wait for a condition. They fail after that.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
pub(super) const CLUSTER: &str = "the-cluster";
const TOPIC: TopicId = TopicId::from_bytes([9; 16]);
pub(super) const STATE_TOPIC: TopicId = TopicId::from_bytes([8; 16]);

/// Options that differ between tests.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) partitions: i32,
    pub(super) min_isr: i32,
    pub(super) log_dir: LogDirConfig,
    pub(super) topic_configs: Vec<(&'static str, &'static str)>,
    /// Followers that lag for this time leave the ISR.
    pub(super) replica_lag_time_max: Duration,
    /// Streams use TCP instead of direct calls within the process.
    pub(super) over_tcp: bool,
    /// Broker 2 coordinates transactions. Otherwise the test fakes the coordinators.
    pub(super) with_coordinators: bool,
    pub(super) share_coordinator: FakeShareCoordinator,
    /// Enables tiered storage.
    pub(super) object_store: Option<ObjectStore>,
    pub(super) store_of_broker_1: Option<ObjectStore>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            partitions: 1,
            min_isr: 2,
            log_dir: LogDirConfig {
                disk_reserve_bytes: 0,
                wal_bytes_max: 1 << 20,
                ..LogDirConfig::default()
            },
            topic_configs: Vec::new(),
            replica_lag_time_max: Duration::from_secs(2),
            over_tcp: false,
            with_coordinators: false,
            share_coordinator: FakeShareCoordinator::default(),
            object_store: None,
            store_of_broker_1: None,
        }
    }
}

impl Settings {
    /// No follower leaves the ISR by itself, even on a slow machine.
    pub(super) fn with_stable_isr() -> Self {
        Settings {
            replica_lag_time_max: Duration::from_secs(3600),
            ..Settings::default()
        }
    }
}

/// Brokers 1, 2 and 3 with replication factor 3. At first broker 1 leads every partition, and all replicas are in
/// sync.
#[derive(Clone)]
pub(super) struct Cluster {
    inner: Arc<Inner>,
}

struct Inner {
    settings: Settings,
    /// Listeners for streams over TCP.
    listeners: Mutex<BTreeMap<i32, TcpListener>>,
    /// The number of connections that they have accepted.
    connections: Arc<AtomicUsize>,
    image: Mutex<Image>,
    nodes: Mutex<BTreeMap<i32, Arc<Node>>>,
    /// Brokers that currently get no metadata.
    deaf: Mutex<Vec<i32>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.nodes.lock().values().for_each(|node| node.end());
    }
}

pub(super) fn key(partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(TOPIC, partition)
}

pub(super) fn endpoint(id: i32) -> String {
    format!("local:broker-{id}")
}

impl Cluster {
    pub(super) fn start(settings: Settings) -> Self {
        let cluster = Cluster {
            inner: Arc::new(Inner {
                image: Mutex::new(Image::empty()),
                nodes: Mutex::default(),
                deaf: Mutex::default(),
                listeners: Mutex::default(),
                connections: Arc::default(),
                settings,
            }),
        };
        let mut records = vec![
            Record::Cluster(v1::ClusterRecord {
                cluster_id: CLUSTER.into(),
                ..Default::default()
            }),
            topic_record(TOPIC, "t"),
        ];
        records.extend(cluster.inner.settings.topic_configs.iter().map(|(key, value)| {
            Record::Config(v1::ConfigRecord {
                resource_type: v1::ConfigResourceType::Topic.into(),
                resource_name: TOPIC.0.to_string(),
                key: (*key).into(),
                value: Some((*value).into()),
            })
        }));
        records.extend((1..=3).map(|id| {
            if cluster.inner.settings.over_tcp {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let endpoint = listener.local_addr().unwrap().to_string();
                cluster.inner.listeners.lock().insert(id, listener);
                broker_record(id, 1, endpoint)
            } else {
                broker_record(id, 1, endpoint(id))
            }
        }));
        let min_isr = cluster.inner.settings.min_isr;
        let partitions = 0..cluster.inner.settings.partitions;
        records.extend(partitions.map(|partition| new_partition(key(partition), 1, min_isr)));
        if cluster.inner.settings.with_coordinators {
            let state = TopicIdPartition::new(STATE_TOPIC, 0);
            records.push(topic_record(STATE_TOPIC, TRANSACTION_STATE_TOPIC));
            records.push(new_partition(state, 2, min_isr));
        }
        cluster.commit(|_| (records, ()));
        if cluster.inner.settings.with_coordinators {
            cluster.finalize_features(TRANSACTIONS_LEVEL);
        }
        for id in 1..=3 {
            cluster.boot(id, 1, FaultStorage::default());
        }
        cluster
    }

    pub(super) fn node(&self, id: i32) -> Arc<Node> {
        self.inner.nodes.lock()[&id].clone()
    }

    pub(super) fn accepted_connections(&self) -> usize {
        self.inner.connections.load(Ordering::Relaxed)
    }

    pub(super) fn image(&self) -> Image {
        self.inner.image.lock().clone()
    }

    /// Commits an entry that is created from the newest image, and passes it to the brokers that get metadata.
    pub(super) fn commit<R>(&self, make: impl FnOnce(&Image) -> (Vec<Record>, R)) -> R {
        let result = {
            let mut image = self.inner.image.lock();
            let (records, result) = make(&image);
            let wrap = |record| v1::MetadataRecord { record: Some(record) };
            let batch = v1::MetadataBatch {
                records: records.into_iter().map(wrap).collect(),
                timestamp_ms: 0,
                previous: None,
            };
            let index = MetadataOffset(image.index.get() + 1);
            image.apply(index, &batch).unwrap();
            result
        };
        self.spread();
        result
    }

    /// Sets a config of the topic, or of all brokers.
    pub(super) fn configure(&self, topic: Option<&str>, key: &str, value: &str) {
        self.commit(|image| {
            let topic = topic.and_then(|name| image.topic_by_name(name));
            let record = Record::Config(v1::ConfigRecord {
                resource_type: match topic {
                    Some(_) => v1::ConfigResourceType::Topic.into(),
                    None => v1::ConfigResourceType::Broker.into(),
                },
                resource_name: topic.map_or_else(String::new, |topic| topic.id.0.to_string()),
                key: key.into(),
                value: Some(value.into()),
            });
            (vec![record], ())
        });
    }

    pub(super) fn finalize_features(&self, level: i32) {
        let record = Record::Feature(v1::FeatureRecord {
            name: STROM_VERSION.into(),
            level,
            level_in_use: 0,
        });
        self.commit(|_| (vec![record], ()));
    }

    fn spread(&self) {
        let nodes: Vec<_> = self.inner.nodes.lock().values().cloned().collect();
        for node in nodes {
            if !self.inner.deaf.lock().contains(&node.id.get()) {
                node.catch_up(&self.inner.image);
            }
        }
    }

    pub(super) fn pause_metadata(&self, id: i32) {
        self.inner.deaf.lock().push(id);
    }

    pub(super) fn resume_metadata(&self, id: i32) {
        self.inner.deaf.lock().retain(|deaf| *deaf != id);
        self.spread();
    }

    /// Makes a broker the leader of every partition, with this ISR.
    pub(super) fn elect(&self, leader: i32, isr: &[i32]) {
        self.change(|record| {
            record.leader = leader;
            record.leader_epoch += 1;
            record.isr = isr.to_vec();
        });
    }

    /// Changes the state of all partitions.
    pub(super) fn change(&self, change: impl FnMut(&mut v1::PartitionRecord)) {
        self.commit(|image| (self.changed(image, change), ()));
    }

    fn changed(&self, image: &Image, mut change: impl FnMut(&mut v1::PartitionRecord)) -> Vec<Record> {
        let all = image.partitions().map(|(partition, _)| {
            let mut record = partition_record(image, partition);
            change(&mut record);
            record.partition_epoch += 1;
            Record::Partition(record)
        });
        all.collect()
    }

    /// The fake controller.
    fn alter(&self, from: &Node, event: PartitionEvent) {
        let PartitionEvent::AlterPartition(change) = event else {
            return;
        };
        let key = change.partition;
        let error = self.commit(|image| {
            let Some(state) = image.partition(key) else {
                return (Vec::new(), ErrorCode::UnknownTopicOrPartition);
            };
            let registered = change.new_isr.iter().all(|member| {
                image
                    .broker(member.broker)
                    .is_some_and(|b| b.epoch == member.epoch)
            });
            let due =
                state.partition_epoch == change.partition_epoch && state.leader_epoch == change.leader_epoch;
            if !(due && registered) {
                return (Vec::new(), ErrorCode::InvalidUpdateVersion);
            }
            let mut record = partition_record(image, key);
            record.isr = change.new_isr.iter().map(|member| member.broker.get()).collect();
            record.partition_epoch += 1;
            (vec![Record::Partition(record)], ErrorCode::None)
        });
        if let Some(partition) = from.partitions.get(key) {
            partition.step(Event::AlterPartitionResult(change.result(error)));
        }
    }

    /// Kills a broker, or ends it by a power loss with this seed. Returns its disk.
    pub(super) fn kill(&self, id: i32, power_loss: Option<u64>) -> FaultStorage {
        let node = self.inner.nodes.lock().remove(&id).unwrap();
        node.stop.trigger("killed");
        node.context.revoke_lease();
        for other in self.inner.nodes.lock().values() {
            other.peers.serve_local(&endpoint(id), Routes::default());
        }
        let disk = match power_loss {
            None => node.disk.after_kill(),
            Some(seed) => node.disk.after_power_loss(seed),
        };
        node.end();
        disk
    }

    /// Fences a broker that leads nothing, which removes it from the ISRs.
    pub(super) fn fence(&self, id: i32) {
        self.commit(|image| {
            let mut records = self.changed(image, |record| record.isr.retain(|member| *member != id));
            records.push(Record::BrokerState(v1::BrokerStateRecord {
                broker_id: id,
                broker_epoch: image.broker(BrokerId(id)).unwrap().epoch.get(),
                fenced: true,
                ..Default::default()
            }));
            (records, ())
        });
    }

    /// Registers a broker again, which removes it from the ISRs, and starts it.
    pub(super) fn restart(&self, id: i32, disk: FaultStorage) {
        self.register_and_boot(id, disk, &[]);
    }

    /// The same for a broker that has lost its disk.
    pub(super) fn restart_empty(&self, id: i32) {
        self.register_and_boot(id, FaultStorage::default(), &[id]);
    }

    fn register_and_boot(&self, id: i32, disk: FaultStorage, started_empty: &[i32]) {
        let epoch = self.commit(|image| {
            let epoch = i64::try_from(image.index.get()).unwrap() + 1;
            let mut records = self.changed(image, |record| {
                assert_ne!(record.leader, id, "the broker must not lead");
                record.isr.retain(|member| *member != id);
                record.started_empty = started_empty.to_vec();
            });
            records.push(broker_record(id, epoch, endpoint(id)));
            (records, epoch)
        });
        self.boot(id, epoch, disk);
    }

    fn boot(&self, id: i32, epoch: i64, disk: FaultStorage) {
        let (node, mut events) = Node::new(id, epoch, disk, &self.inner.settings);
        let node = Arc::new(node);
        {
            let mut nodes = self.inner.nodes.lock();
            nodes.insert(id, node.clone());
            for other in nodes.values() {
                other.peers.serve_local(&endpoint(id), node.routes());
                node.peers.serve_local(&endpoint(other.id.get()), other.routes());
            }
        }
        if let Some(listener) = self.inner.listeners.lock().remove(&id) {
            listener.set_nonblocking(true).unwrap();
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            let connections = self.inner.connections.clone();
            let incoming = TcpListenerStream::new(listener).map(move |socket| {
                connections.fetch_add(1, Ordering::Relaxed);
                socket
            });
            let server = tonic::transport::Server::builder()
                .max_frame_size(1 << 20)
                .add_routes(node.routes())
                .serve_with_incoming(incoming);
            tokio::spawn(server);
        }
        node.catch_up(&self.inner.image);
        let (cluster, of_node) = (Arc::downgrade(&self.inner), node.clone());
        tokio::spawn(async move {
            let mut tick = interval(Duration::from_millis(20));
            loop {
                tokio::select! {
                    () = of_node.stop.cancelled() => return,
                    Some(event) = events.recv() => match cluster.upgrade() {
                        Some(inner) => {
                            of_node.broker.transactions().on_partition_event(&of_node.partitions, &event);
                            of_node.broker.share_groups().on_partition_event(&event);
                            if let Some(remote_logs) = &of_node.remote_logs {
                                remote_logs.on_partition_event(&event);
                            }
                            Cluster { inner }.alter(&of_node, event);
                        }
                        None => return,
                    },
                    _ = tick.tick() => {
                        of_node.tick();
                        if let Some(inner) = cluster.upgrade() {
                            let newest = inner.image.lock().index;
                            of_node.set_committed_index(newest);
                        }
                    }
                }
            }
        });
        tokio::spawn(node.replication.clone().run(node.stop.clone()));
        tokio::spawn(node.broker.share_groups().clone().run(node.stop.clone()));
        tokio::spawn(node.clone().run_transaction_tasks());
        if let Some(remote_logs) = node.remote_logs.clone() {
            tokio::spawn(remote_logs.run(node.stop.clone()));
        }
    }

    /// Cuts the connection from a follower to a leader, including open streams.
    pub(super) async fn cut(&self, follower: i32, leader: i32) {
        let (from, to) = (self.node(follower), self.node(leader));
        if from.context.fetch_outbox().follows_any(to.id) {
            // A stream that is just being opened would not be broken otherwise.
            let open = || to.replication.streams.is_open(from.id);
            eventually(|| format!("{follower} follows {leader}"), open).await;
        }
        from.peers.serve_local(&endpoint(leader), Routes::default());
        to.replication.streams.break_all();
        // Until its task has noticed, a stream still sends new records.
        let has_ended = || !to.replication.streams.is_ending(from.id);
        eventually(|| format!("the stream of {follower} ends"), has_ended).await;
    }

    pub(super) fn heal(&self, follower: i32, leader: i32) {
        let routes = self.node(leader).routes();
        self.node(follower).peers.serve_local(&endpoint(leader), routes);
    }

    pub(super) fn partition(&self, node: i32, partition: i32) -> Arc<Partition> {
        self.node(node).partition(partition)
    }

    /// Waits until all replicas have the leader's whole log, and all have its end as their high watermark.
    pub(super) async fn converge(&self) {
        let ends = || -> Vec<_> {
            let nodes: Vec<_> = self.inner.nodes.lock().values().cloned().collect();
            let state = |node: &Arc<Node>, index| {
                let partition = node.partition(index);
                let log = partition.log();
                (
                    log.log_end_offset(),
                    log.log_start_offset(),
                    partition.high_watermark(),
                )
            };
            let all = 0..self.inner.settings.partitions;
            all.map(|index| nodes.iter().map(|node| state(node, index)).collect::<Vec<_>>())
                .collect()
        };
        let equal = || {
            ends().iter().all(|states| {
                states
                    .iter()
                    .all(|state| *state == states[0] && state.0 == state.2)
            })
        };
        eventually(
            || format!("converged: (end, start, high watermark) {:?}", ends()),
            equal,
        )
        .await;
        self.assert_logs_are_equal();
    }

    /// Checks LogMatching: up to the high watermark, replicas have the same bytes.
    pub(super) fn assert_logs_are_equal(&self) {
        let nodes: Vec<_> = self.inner.nodes.lock().values().cloned().collect();
        for index in 0..self.inner.settings.partitions {
            let from = nodes
                .iter()
                .map(|n| n.partition(index).log().log_start_offset())
                .max();
            let to = nodes.iter().map(|n| n.partition(index).high_watermark()).min();
            let (from, to) = (from.unwrap(), to.unwrap());
            let bytes: Vec<_> = nodes
                .iter()
                .map(|n| read_all(&n.partition(index), from, to))
                .collect();
            for (node, own) in nodes.iter().zip(&bytes) {
                assert!(
                    *own == bytes[0],
                    "partition {index} of broker {} in {from}..{to}",
                    node.id
                );
            }
        }
    }
}

/// Waits for a condition, at most [`PATIENCE`].
pub(super) async fn eventually(what: impl Fn() -> String, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {}", what());
        sleep(Duration::from_millis(2)).await;
    }
}

pub(super) fn read_all(partition: &Partition, mut from: i64, to: i64) -> Vec<u8> {
    let mut all = Vec::new();
    while from < to {
        let chunk = partition.log().read(from, 1 << 20, to, true).unwrap();
        assert!(chunk.next_offset > from, "nothing at {from}");
        all.extend_from_slice(&chunk.records);
        from = chunk.next_offset;
    }
    all
}

fn broker_record(id: i32, epoch: i64, endpoint: String) -> Record {
    Record::Broker(v1::BrokerRecord {
        broker_id: id,
        incarnation: Bytes::from_static(&[1; 16]),
        endpoint,
        previous_clean_epoch: -1,
        broker_epoch: Some(epoch),
        ..Default::default()
    })
}

pub(super) fn topic_record(id: TopicId, name: &str) -> Record {
    Record::Topic(v1::TopicRecord {
        topic_id: Bytes::copy_from_slice(id.as_bytes()),
        name: name.into(),
        ..Default::default()
    })
}

pub(super) fn new_partition(key: TopicIdPartition, leader: i32, min_isr: i32) -> Record {
    Record::Partition(v1::PartitionRecord {
        topic_id: Bytes::copy_from_slice(key.topic_id.as_bytes()),
        partition: key.partition,
        replicas: vec![1, 2, 3],
        leader,
        leader_epoch: 1,
        partition_epoch: 1,
        isr: vec![1, 2, 3],
        min_isr,
        ..Default::default()
    })
}

fn partition_record(image: &Image, key: TopicIdPartition) -> v1::PartitionRecord {
    let state = image.partition(key).unwrap();
    let ids = |all: &[BrokerId]| all.iter().map(|id| id.get()).collect();
    v1::PartitionRecord {
        topic_id: Bytes::copy_from_slice(key.topic_id.as_bytes()),
        partition: key.partition,
        replicas: ids(&state.replicas),
        leader: state.leader.map_or(-1, BrokerId::get),
        leader_epoch: state.leader_epoch.get(),
        partition_epoch: state.partition_epoch.get(),
        isr: ids(&state.isr),
        min_isr: state.min_isr,
        unclean_leader_epoch: state.unclean_epoch.map(|epoch| epoch.get()),
        ..Default::default()
    }
}
