//! The topic of the schema registry: this gateway's copy of it in memory, and the conditional appends to it.

mod given_ids;
mod reader;
mod replica_reader;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use strom_grpc_client::{ControllerClient, MetadataCache};
use strom_schema_registry::{HighestIds, Origin, Registry};
use strom_settings::Settings;
use strom_tasks::Clock;
use strom_types::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use tokio::sync::{Mutex, Notify};
use tokio::time::{sleep, timeout};

use self::reader::Reader;
pub(crate) use self::writer::AppendError;
use crate::brokers::{Broker, Brokers};
use crate::config::GatewayConfig;

/// Reads by id do not wait for the leader, so a deleted schema is still returned for this long.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Limits one call to a broker or controller.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Limits the wait for an attempt to catch up. The attempt goes on.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The registry after the records before an offset.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub registry: Registry,
    pub origin: Origin,
    /// No leader has confirmed these records. They are committed, but any number of later ones may be missing.
    pub is_from_replica: bool,
    /// `None` = the topic does not exist.
    topic: Option<TopicId>,
    next_offset: Offset,
    /// The leader epoch of the last batch.
    last_epoch: Option<i32>,
    /// The leader epoch in which the log was last known to begin with these records.
    leader_epoch: Option<LeaderEpoch>,
}

/// The topic's name, and the ways to its leader and the controllers.
struct TopicClient {
    name: String,
    settings: Settings,
    metadata: MetadataCache,
    controller: ControllerClient,
    brokers: Arc<Brokers>,
    clock: Clock,
}

impl TopicClient {
    fn leader(&self, topic: TopicId) -> Result<(TopicIdPartition, Broker), String> {
        let (image, key) = (self.metadata.image(), TopicIdPartition::new(topic, 0));
        let leader = image
            .partition(key)
            .and_then(|state| self.brokers.leader(&image, state).ok());
        Ok((
            key,
            leader.ok_or_else(|| format!("the topic {} has no leader", self.name))?,
        ))
    }
}

pub(crate) struct SchemaTopic {
    client: TopicClient,
    replication_factor: i32,
    /// `None` until the topic has been read to its end, from the leader or from another replica.
    snapshot: ArcSwapOption<Snapshot>,
    /// Also those that the topic has lost since. The metadata may lack them after an upgrade or a recovery.
    seen_ids: strom_locks::Mutex<HighestIds>,
    /// The number of attempts to catch up that have begun.
    attempts: AtomicU64,
    last_attempt: Arc<Mutex<Attempt>>,
    first_use: Notify,
}

struct Attempt {
    number: u64,
    outcome: Result<Arc<Snapshot>, String>,
    reader: Reader,
}

impl SchemaTopic {
    pub(crate) fn new(
        config: &GatewayConfig,
        metadata: MetadataCache,
        controller: ControllerClient,
        brokers: Arc<Brokers>,
        clock: Clock,
    ) -> Self {
        let name = config
            .settings
            .text("strom.schema.registry.topic")
            .unwrap_or_default();
        let replication_factor = config.settings.int("offsets.topic.replication.factor");
        SchemaTopic {
            client: TopicClient {
                name,
                settings: config.settings.clone(),
                metadata,
                controller,
                brokers,
                clock,
            },
            replication_factor: i32::try_from(replication_factor).unwrap_or(1),
            snapshot: ArcSwapOption::empty(),
            seen_ids: strom_locks::Mutex::new(HighestIds::default()),
            attempts: AtomicU64::new(0),
            last_attempt: Arc::new(Mutex::new(Attempt {
                number: 0,
                outcome: Err(String::new()),
                reader: Reader::default(),
            })),
            first_use: Notify::new(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.client.name
    }

    /// What this gateway has read so far.
    pub(crate) fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.load_full()
    }

    /// Returns a snapshot with every change that was committed before this call. Calls share their round trips.
    pub(crate) async fn catch_up(self: &Arc<Self>) -> Result<Arc<Snapshot>, String> {
        self.start_following();
        let earlier = self.attempts.load(Ordering::SeqCst);
        let attempt = async {
            let mut last = self.last_attempt.clone().lock_owned().await;
            if last.number > earlier {
                return last.outcome.clone();
            }
            let topic = self.clone();
            // If callers could cancel it, each would do so before it has read anything of a large topic.
            let read = tokio::spawn(async move { topic.attempt(&mut last).await });
            read.await.map_err(|error| error.to_string())?
        };
        let outcome = timeout(CATCH_UP_TIMEOUT, Box::pin(attempt)).await;
        outcome.unwrap_or_else(|_| Err(format!("reading the topic {} takes long", self.client.name)))
    }

    async fn attempt(&self, last: &mut Attempt) -> Result<Arc<Snapshot>, String> {
        let number = self.attempts.fetch_add(1, Ordering::SeqCst) + 1;
        last.outcome = match last.reader.read_to_end(&self.client).await {
            Ok(snapshot) => self.confirm(&snapshot).await.map(Arc::new),
            Err(reason) => Err(reason),
        };
        last.number = number;
        let snapshot = last.outcome.clone()?;
        self.snapshot.store(Some(snapshot.clone()));
        Ok(snapshot)
    }

    /// A gateway that serves no schemas and validates no records never reads the topic.
    pub(crate) fn start_following(&self) {
        self.first_use.notify_one();
    }

    pub(crate) async fn follow(self: &Arc<Self>) -> ! {
        self.first_use.notified().await;
        loop {
            let exists = self
                .client
                .metadata
                .peek()
                .topic_by_name(&self.client.name)
                .is_some();
            if exists || self.snapshot().is_some_and(|snapshot| snapshot.topic.is_some()) {
                // Requests report the error.
                let has_failed = self.catch_up().await.is_err();
                if has_failed
                    && self.snapshot().is_none()
                    && let Some(read) = Box::pin(self.client.read_replicas()).await
                {
                    let read = Arc::new(read);
                    // The leader may have answered meanwhile.
                    self.snapshot
                        .rcu(|current| current.clone().or_else(|| Some(read.clone())));
                }
            }
            sleep(REFRESH_INTERVAL).await;
        }
    }
}
