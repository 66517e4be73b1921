//! A broker without controllers: a log directory, partitions and coordinators, with metadata that the tests create.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::broker_context::BrokerContext;
use strom_broker_core::config::BrokerConfig;
use strom_broker_core::groups::{Coordinators, GroupAdmission, GroupMetrics};
use strom_broker_core::log_events::LogEvents;
use strom_broker_core::metrics::Metrics;
use strom_broker_core::partition::{JoiningPartitions, Partition, TransactionCoordinators};
use strom_broker_core::partitions::Partitions;
use strom_grpc_client::MetadataChange;
use strom_locks::Mutex;
use strom_log::{FaultStorage, LogDir, LogDirConfig, Storage};
use strom_metadata::Image;
use strom_proto::v1::{self, metadata_record::Record};
use strom_replication::Event;
use strom_settings::Sources;
use strom_tasks::{Clock, Shutdown};
use strom_types::{
    BrokerEpoch, BrokerId, ErrorCode, GROUP_METADATA_TOPIC, MetadataOffset, TopicId, TopicIdPartition,
};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::grpc::Groups;
use crate::tasks::{Cleaner, compact};

const BROKER: i32 = 1;
/// The broker of the other replica, which never fetches.
pub(super) const SILENT: i32 = 2;
const LEASE: Duration = Duration::from_secs(3600);

/// Confirms every transaction unless `refuses_with` is set.
#[derive(Default)]
pub(super) struct StandInCoordinators {
    pub(super) requests: Mutex<Vec<JoiningPartitions>>,
    pub(super) refuses_with: Mutex<Option<ErrorCode>>,
}

#[tonic::async_trait]
impl TransactionCoordinators for StandInCoordinators {
    async fn verify(&self, joining: JoiningPartitions) -> Vec<ErrorCode> {
        self.requests.lock().push(joining);
        vec![self.refuses_with.lock().unwrap_or(ErrorCode::None)]
    }
}

/// Admits all groups unless `refuses_with` is set.
#[derive(Default)]
pub(super) struct StandInAdmission {
    pub(super) refuses_with: Mutex<Option<ErrorCode>>,
}

#[tonic::async_trait]
impl GroupAdmission for StandInAdmission {
    async fn admit(&self, _: &str, _: &str, _: bool) -> Result<(), ErrorCode> {
        self.refuses_with.lock().map_or(Ok(()), Err)
    }
}

pub(super) struct Node {
    pub(super) context: Arc<BrokerContext>,
    pub(super) groups: Groups,
    pub(super) transactions: Arc<StandInCoordinators>,
    pub(super) admission: Arc<StandInAdmission>,
    dir: Arc<LogDir>,
    partitions: Arc<Partitions>,
    coordinators: Coordinators,
    image: Arc<Mutex<Image>>,
    partition_events: JoinHandle<()>,
}

/// How one partition of `__consumer_offsets` is led.
#[derive(Clone, Copy)]
pub(super) struct Lead {
    pub(super) epoch: i32,
    pub(super) partition_epoch: i32,
    pub(super) leader: i32,
    pub(super) isr: &'static [i32],
    pub(super) min_isr: i32,
}

impl Lead {
    /// This broker has the only replica.
    pub(super) fn alone(epoch: i32) -> Lead {
        Lead {
            epoch,
            partition_epoch: epoch * 10,
            leader: BROKER,
            isr: &[BROKER],
            min_isr: 1,
        }
    }

    /// The other broker leads.
    pub(super) fn elsewhere(epoch: i32) -> Lead {
        Lead {
            leader: SILENT,
            isr: &[BROKER, SILENT],
            ..Lead::alone(epoch)
        }
    }
}

pub(super) fn offsets_topic() -> TopicId {
    TopicId(Uuid::from_u128(77))
}

impl Node {
    /// A node whose topic has one partition, which is led as in `lead`.
    pub(super) fn start(disk: Arc<dyn Storage>, path: &Path, lead: Lead) -> Node {
        Self::start_with(disk, path, &[lead], &[])
    }

    pub(super) fn start_with(
        disk: Arc<dyn Storage>,
        path: &Path,
        leads: &[Lead],
        topic_configs: &[(&str, &str)],
    ) -> Node {
        let dir_config = LogDirConfig::default();
        Self::start_by(Clock::system(), disk, path, dir_config, leads, topic_configs)
    }

    pub(super) fn start_by(
        clock: Clock,
        disk: Arc<dyn Storage>,
        path: &Path,
        dir_config: LogDirConfig,
        leads: &[Lead],
        topic_configs: &[(&str, &str)],
    ) -> Node {
        let settings = strom_settings::load(&Sources {
            flags: vec![
                ("group.initial.rebalance.delay.ms".into(), "0".into()),
                ("group.min.session.timeout.ms".into(), "1".into()),
                ("offsets.commit.timeout.ms".into(), "60000".into()),
                ("log.cleaner.backoff.ms".into(), "10".into()),
            ],
            ..Sources::default()
        })
        .unwrap();
        let config = BrokerConfig::from_settings(
            &settings,
            BrokerId(BROKER),
            "local:test".into(),
            vec![path.to_owned()],
        );
        let metrics = Metrics::default();
        let events = LogEvents::new(Arc::new(Notify::new()), metrics.clone(), Shutdown::new());
        let dir_config = LogDirConfig {
            disk_reserve_bytes: 0,
            wal_bytes_max: 1 << 20,
            ..dir_config
        };
        let dir = Arc::new(LogDir::open_on(disk, path, dir_config, events.listener(path)).unwrap());
        let checkpointed = dir.high_watermarks().unwrap().into_iter().collect();
        let (context, mut partition_events) = BrokerContext::new(clock, metrics, checkpointed, None);
        context.renew_lease(context.clock().mono(), LEASE);
        let partitions = Arc::new(Partitions::new(
            Arc::new(config),
            BrokerEpoch(1),
            Arc::new(dir.clone().into()),
            context.clone(),
        ));
        events.attach(partitions.clone());
        let image = Arc::new(Mutex::new(Image::empty()));
        let of_image = image.clone();
        let metadata = Arc::new(move || Arc::new(of_image.lock().clone()));
        let coordinators = Coordinators::new(BrokerId(BROKER), &settings, GroupMetrics::default(), metadata);
        let (hosted, takes) = (partitions.clone(), coordinators.clone());
        let partition_events = tokio::spawn(async move {
            while let Some(event) = partition_events.recv().await {
                takes.on_partition_event(&hosted, &event);
            }
        });
        let transactions = Arc::new(StandInCoordinators::default());
        let admission = Arc::new(StandInAdmission::default());
        let node = Node {
            groups: Groups::new(coordinators.clone(), transactions.clone(), admission.clone()),
            transactions,
            admission,
            context,
            dir,
            partitions,
            coordinators,
            image,
            partition_events,
        };
        node.create(leads, topic_configs);
        node
    }

    /// A node with a single replica on an in-memory disk.
    pub(super) fn in_memory() -> (Node, FaultStorage) {
        let disk = FaultStorage::default();
        let node = Node::start(Arc::new(disk.clone()), data(), Lead::alone(1));
        (node, disk)
    }

    fn create(&self, leads: &[Lead], topic_configs: &[(&str, &str)]) {
        let mut records = vec![
            broker(BROKER),
            broker(SILENT),
            topic(offsets_topic(), GROUP_METADATA_TOPIC),
        ];
        records.extend((0..).zip(leads).map(|(index, lead)| partition(index, *lead)));
        records.extend(topic_configs.iter().map(|(key, value)| {
            Record::Config(v1::ConfigRecord {
                resource_type: v1::ConfigResourceType::Topic.into(),
                resource_name: offsets_topic().0.to_string(),
                key: (*key).into(),
                value: Some((*value).into()),
            })
        }));
        self.apply(records);
    }

    /// Applies a metadata entry, as the broker does.
    pub(super) fn apply(&self, records: Vec<Record>) {
        let wrap = |record| v1::MetadataRecord { record: Some(record) };
        let batch = v1::MetadataBatch {
            records: records.into_iter().map(wrap).collect(),
            timestamp_ms: 0,
            previous: None,
        };
        let change = {
            let mut image = self.image.lock();
            let index = MetadataOffset(image.index.get() + 1);
            let delta = image.apply(index, &batch).unwrap();
            MetadataChange {
                is_snapshot: false,
                batch: None,
                image: Arc::new(image.clone()),
                delta: Arc::new(delta),
            }
        };
        self.partitions.apply(&change);
    }

    /// Changes the leadership of partition 0.
    pub(super) fn lead(&self, lead: Lead) {
        self.apply(vec![partition(0, lead)]);
    }

    pub(super) fn partition(&self) -> Arc<Partition> {
        let key = TopicIdPartition::new(offsets_topic(), 0);
        self.partitions.get(key).unwrap()
    }

    pub(super) fn coordinators(&self) -> &Coordinators {
        &self.coordinators
    }

    /// Compacts logs as a broker does.
    pub(super) fn compact(&self, stop: Shutdown) -> JoinHandle<()> {
        let image = self.image.clone();
        let cleaner = Cleaner {
            partitions: self.partitions.clone(),
            context: self.context.clone(),
            images: Arc::new(move || Arc::new(image.lock().clone())),
        };
        tokio::spawn(compact(cleaner, stop))
    }

    /// Waits until the coordinators of all led partitions have loaded.
    pub(super) async fn loaded(&self) {
        until("the coordinators have loaded", || async {
            let led = self.coordinators.led();
            let mut serving = !led.is_empty();
            for key in led {
                serving &= self.coordinators.read_state(key, |_| ()).await.is_ok();
            }
            serving
        })
        .await;
    }

    pub(super) async fn read_state(&self) -> Result<(), ErrorCode> {
        let key = TopicIdPartition::new(offsets_topic(), 0);
        self.coordinators.read_state(key, |_| ()).await
    }

    pub(super) fn renew_lease(&self) {
        self.context.renew_lease(self.context.clock().mono(), LEASE);
    }

    pub(super) fn let_lease_end(&self) {
        self.context.revoke_lease();
    }

    /// A clean stop.
    pub(super) fn stop(self) {
        self.coordinators.close();
        let all = self.partitions.all();
        let marks = all.iter().map(|p| (p.key(), p.high_watermark())).collect();
        all.iter().for_each(|partition| partition.step(Event::Shutdown));
        self.dir.checkpoint_high_watermarks(&marks).unwrap();
        self.dir.close(BrokerEpoch(1)).unwrap();
        self.partition_events.abort();
    }
}

pub(super) fn data() -> &'static Path {
    Path::new("/data")
}

/// Waits for a condition, at most a minute.
pub(super) async fn until<F: Future<Output = bool>>(what: &str, mut holds: impl FnMut() -> F) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds().await {
        assert!(Instant::now() < deadline, "not in time: {what}");
        sleep(Duration::from_millis(5)).await;
    }
}

fn id_bytes(id: TopicId) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

pub(super) fn topic(id: TopicId, name: &str) -> Record {
    Record::Topic(v1::TopicRecord {
        topic_id: id_bytes(id),
        name: name.into(),
        ..Default::default()
    })
}

pub(super) fn remove_topic(id: TopicId) -> Record {
    Record::RemoveTopic(v1::RemoveTopicRecord {
        topic_id: id_bytes(id),
    })
}

/// Partitions without a replica on this broker.
pub(super) fn partitions(id: TopicId, indexes: Range<i32>) -> Vec<Record> {
    let partition = |index| {
        Record::Partition(v1::PartitionRecord {
            topic_id: id_bytes(id),
            partition: index,
            replicas: vec![SILENT],
            leader: SILENT,
            isr: vec![SILENT],
            min_isr: 1,
            ..Default::default()
        })
    };
    indexes.map(partition).collect()
}

fn partition(index: i32, lead: Lead) -> Record {
    Record::Partition(v1::PartitionRecord {
        topic_id: id_bytes(offsets_topic()),
        partition: index,
        replicas: vec![BROKER, SILENT],
        leader: lead.leader,
        leader_epoch: lead.epoch,
        partition_epoch: lead.partition_epoch,
        isr: lead.isr.to_vec(),
        min_isr: lead.min_isr,
        ..Default::default()
    })
}

fn broker(id: i32) -> Record {
    Record::Broker(v1::BrokerRecord {
        broker_id: id,
        incarnation: Bytes::copy_from_slice(Uuid::from_u128(9).as_bytes()),
        endpoint: "h:1".into(),
        fenced: false,
        previous_clean_epoch: -1,
        broker_epoch: Some(1),
        ..Default::default()
    })
}
