//! A group member that polls in the background and records what it reads and how its assignment changes.

use std::sync::Arc;

use rdkafka::ClientContext;
use rdkafka::TopicPartitionList;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance, StreamConsumer};
use tokio::task::JoinHandle;

use crate::librdkafka::{ConsumedRecord, group_config};

type Shared<T> = Arc<std::sync::Mutex<Vec<T>>>;

fn lock<T>(shared: &Shared<T>) -> std::sync::MutexGuard<'_, Vec<T>> {
    shared.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// A change of a member's assignment. Partitions are sorted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AssignmentChange {
    Assigned(Vec<i32>),
    Revoked(Vec<i32>),
}

/// Records the changes of a member's assignment.
#[derive(Clone, Default)]
pub struct AssignmentRecorder(Shared<AssignmentChange>);

impl ClientContext for AssignmentRecorder {}

impl ConsumerContext for AssignmentRecorder {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let change = match rebalance {
            Rebalance::Assign(list) => AssignmentChange::Assigned(partitions(list)),
            Rebalance::Revoke(list) => AssignmentChange::Revoked(partitions(list)),
            Rebalance::Error(_) => return,
        };
        lock(&self.0).push(change);
    }
}

fn partitions(list: &TopicPartitionList) -> Vec<i32> {
    let mut partitions: Vec<i32> = list
        .elements()
        .iter()
        .map(|element| element.partition())
        .collect();
    partitions.sort_unstable();
    partitions
}

/// A consumer with a polling task. Dropping it leaves the group unless it is a static member.
pub struct Worker {
    consumer: Arc<StreamConsumer<AssignmentRecorder>>,
    recorder: AssignmentRecorder,
    read: Shared<ConsumedRecord>,
    task: JoinHandle<()>,
}

impl Worker {
    /// Subscribes to the topic and starts polling.
    pub fn start(bootstrap: &str, group: &str, topic: &str, settings: &[(&str, &str)]) -> Self {
        let recorder = AssignmentRecorder::default();
        let config = group_config(bootstrap, group, settings);
        let consumer: StreamConsumer<AssignmentRecorder> =
            config.create_with_context(recorder.clone()).expect("a consumer");
        consumer.subscribe(&[topic]).expect("a subscription");
        let consumer = Arc::new(consumer);
        let read = Shared::default();
        let (polled, into) = (Arc::clone(&consumer), Arc::clone(&read));
        let task = tokio::spawn(async move {
            loop {
                // librdkafka recovers from errors such as a lost connection.
                if let Ok(message) = polled.recv().await {
                    lock(&into).push(ConsumedRecord::of(&message));
                }
            }
        });
        Worker {
            consumer,
            recorder,
            read,
            task,
        }
    }

    /// The currently assigned partitions in ascending order.
    pub fn assigned(&self) -> Vec<i32> {
        self.consumer
            .assignment()
            .map(|list| partitions(&list))
            .unwrap_or_default()
    }

    pub fn changes(&self) -> Vec<AssignmentChange> {
        lock(&self.recorder.0).clone()
    }

    pub fn read(&self) -> Vec<ConsumedRecord> {
        lock(&self.read).clone()
    }

    pub fn consumer(&self) -> &StreamConsumer<AssignmentRecorder> {
        &self.consumer
    }

    /// Closes the consumer and waits until it has left the group. A static member does not leave.
    pub async fn stop(self) {
        self.task.abort();
        // Wait until the task has dropped its reference to the consumer.
        let _ = self.task.await;
        let consumer = self.consumer;
        // Closing blocks until the consumer has left the group.
        tokio::time::timeout(
            crate::PATIENCE,
            tokio::task::spawn_blocking(move || drop(consumer)),
        )
        .await
        .expect("the consumer closes in time")
        .expect("a closed consumer");
    }
}

/// Waits until the workers have the given numbers of partitions, in any order, and no partition is assigned twice.
pub async fn wait_assigned(workers: &[&Worker], counts: &[usize]) {
    let mut wanted = counts.to_vec();
    wanted.sort_unstable();
    crate::until("a stable assignment", || async {
        let assigned: Vec<Vec<i32>> = workers.iter().map(|worker| worker.assigned()).collect();
        let mut have: Vec<usize> = assigned.iter().map(Vec::len).collect();
        have.sort_unstable();
        let mut all: Vec<i32> = assigned.into_iter().flatten().collect();
        let total = all.len();
        all.sort_unstable();
        all.dedup();
        (have == wanted && all.len() == total).then_some(())
    })
    .await;
}
