//! All coordinators of one kind on this broker. They start and stop with leaderships, and requests are routed to them
//! here.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_locks::RwLock;
use strom_records::Compression;
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, RequestId, TopicIdPartition, coordinator_partition};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::Core;
use super::command::Command;
use super::serve::{Leadership, run};
use crate::broker_context::{Images, PartitionEvent};
use crate::partition::Partition;
use crate::partitions::Partitions;

/// Maximum number of queued commands for one coordinator. Callers wait while the queue is full.
const COMMANDS_MAX: usize = 1024;

/// Cheap to clone.
pub(crate) struct Coordinators<C: Core> {
    inner: Arc<Inner<C>>,
}

impl<C: Core> Clone for Coordinators<C> {
    fn clone(&self) -> Self {
        Coordinators {
            inner: self.inner.clone(),
        }
    }
}

/// The broker that the coordinators run on, and how their batches are compressed.
pub(crate) struct CoordinatorContext {
    pub(crate) broker: BrokerId,
    pub(crate) images: Images,
    pub(crate) compression: Compression,
}

struct Inner<C: Core> {
    context: CoordinatorContext,
    make_core: Arc<dyn Fn(TopicIdPartition, LeaderEpoch) -> C + Send + Sync>,
    led: RwLock<BTreeMap<TopicIdPartition, LedPartition<C>>>,
}

struct LedPartition<C: Core> {
    commands: mpsc::Sender<Command<C>>,
    /// Unbounded, so that a slow coordinator does not block others. Events come only from metadata changes and from
    /// tasks that the coordinator has started.
    events: mpsc::UnboundedSender<C::Event>,
    stop: CancellationToken,
}

impl<C: Core> Coordinators<C> {
    /// `make_core` returns an empty core for each leadership.
    pub(crate) fn new(
        context: CoordinatorContext,
        make_core: impl Fn(TopicIdPartition, LeaderEpoch) -> C + Send + Sync + 'static,
    ) -> Self {
        Coordinators {
            inner: Arc::new(Inner {
                context,
                make_core: Arc::new(make_core),
                led: RwLock::default(),
            }),
        }
    }

    /// Starts and stops coordinators when leaderships of the core's topic change. Ignores other events.
    pub(crate) fn on_partition_event(&self, partitions: &Partitions, event: &PartitionEvent) {
        match event {
            PartitionEvent::LeaderReady { key, topic, epoch } if **topic == *C::TOPIC => {
                if let Some(partition) = partitions.get(*key) {
                    self.begin(partition, *epoch);
                }
            }
            PartitionEvent::LeadershipEnded { key, topic } if **topic == *C::TOPIC => {
                if let Some(led) = self.inner.led.write().remove(key) {
                    led.stop.cancel();
                }
            }
            _ => {}
        }
    }

    /// Starts the coordinator of a newly led partition: it loads, then serves.
    fn begin(&self, partition: Arc<Partition>, epoch: LeaderEpoch) {
        let (sender, commands) = mpsc::channel(COMMANDS_MAX);
        let (event_sender, events) = mpsc::unbounded_channel();
        let stop = CancellationToken::new();
        let led = LedPartition {
            commands: sender,
            events: event_sender,
            stop: stop.clone(),
        };
        if let Some(before) = self.inner.led.write().insert(partition.key(), led) {
            before.stop.cancel();
        }
        let (key, make_core) = (partition.key(), self.inner.make_core.clone());
        let leadership = Leadership {
            partition,
            epoch,
            commands,
            events,
            stop,
            compression: self.inner.context.compression,
        };
        tokio::spawn(run(leadership, Arc::new(move || make_core(key, epoch))));
    }

    /// Stops all coordinators when the broker stops.
    pub(crate) fn close(&self) {
        for led in std::mem::take(&mut *self.inner.led.write()).into_values() {
            led.stop.cancel();
        }
    }

    /// Sends an event that needs no reply to a partition's coordinator, if it is still running.
    pub(crate) fn notify(&self, key: TopicIdPartition, event: C::Event) {
        if let Some(led) = self.inner.led.read().get(&key) {
            let _ = led.events.send(event);
        }
    }

    /// Sends an event that needs no reply to every coordinator.
    pub(crate) fn notify_all(&self, event: impl Fn() -> C::Event) {
        for led in self.inner.led.read().values() {
            let _ = led.events.send(event());
        }
    }

    /// The partition that coordinates a group or a transactional id.
    pub(crate) fn partition_of(&self, name: &str) -> Result<TopicIdPartition, ErrorCode> {
        let image = (self.inner.context.images)();
        let topic = image.topic_by_name(C::TOPIC).ok_or(ErrorCode::NotCoordinator)?;
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Ok(TopicIdPartition::new(
            topic.id,
            coordinator_partition(name, partitions),
        ))
    }

    /// The error for a partition without a coordinator here: another broker leads it, or the coordinator has not
    /// started yet.
    fn missing_coordinator(&self, key: TopicIdPartition) -> ErrorCode {
        let image = (self.inner.context.images)();
        let leader = image.partition(key).and_then(|state| state.leader);
        if leader == Some(self.inner.context.broker) {
            ErrorCode::CoordinatorLoadInProgress
        } else {
            ErrorCode::NotCoordinator
        }
    }

    /// The partitions that this broker leads. Their coordinators may not have started yet.
    pub(crate) fn led(&self) -> Vec<TopicIdPartition> {
        let image = (self.inner.context.images)();
        let Some(topic) = image.topic_by_name(C::TOPIC) else {
            return Vec::new();
        };
        let partitions = topic.partitions.iter();
        let led = partitions.filter(|(_, state)| state.leader == Some(self.inner.context.broker));
        led.map(|(index, _)| TopicIdPartition::new(topic.id, *index))
            .collect()
    }

    /// Sends a request to a partition's coordinator and waits for the reply. Dropping the future discards the reply,
    /// not the request.
    pub(crate) async fn request(
        &self,
        key: TopicIdPartition,
        make_event: impl FnOnce(RequestId) -> C::Event + Send + 'static,
    ) -> Result<C::Reply, ErrorCode> {
        let (command, answer) = Command::request(make_event);
        self.send(key, command, answer).await
    }

    /// Reads the state of a partition's coordinator.
    pub(crate) async fn read_state<T: Send + 'static>(
        &self,
        key: TopicIdPartition,
        read_state: impl FnOnce(&C) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let (command, answer) = Command::read_state(read_state);
        self.send(key, command, answer).await
    }

    async fn send<T>(
        &self,
        key: TopicIdPartition,
        command: Command<C>,
        answer: oneshot::Receiver<Result<T, ErrorCode>>,
    ) -> Result<T, ErrorCode> {
        let commands = self.inner.led.read().get(&key).map(|led| led.commands.clone());
        let commands = commands.ok_or_else(|| self.missing_coordinator(key))?;
        commands
            .send(command)
            .await
            .map_err(|_| ErrorCode::NotCoordinator)?;
        // A coordinator that stops drops its queued commands.
        answer.await.unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}
