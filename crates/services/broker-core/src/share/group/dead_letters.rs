//! Copies records that a group has given up to its dead-letter topic (KIP-1191), with one task for each partition.
//!
//! [`DeadLetterQueue`] decides what is written and archived. A copy can be written twice, for example if the partition
//! gets another leader meanwhile.

use std::sync::Arc;
use std::time::Duration;

use strom_config::FORMER_TOPIC_IDS;
use strom_locks::Mutex;
use strom_metadata::{ConfigResource, Image};
use strom_share_partitions::{CopyAttempt, CopyOutcome, DeadLetterQueue, DeadLetters};
use strom_types::TopicIdPartition;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tracing::{info, warn};

use super::ShareGroup;
use super::dead_letter_batches::{LetterBatch, LetterContent};
use super::dead_letter_topic::{CopyError, DeadLetterPartition};
use crate::share::led::{LedSharePartition, PartitionOwner};
use crate::share::settings::{DeadLetterTopic, GroupSettings};

/// Number of a group's partitions that may have a batch in memory at the same time.
const ATTEMPTS_MAX: usize = 8;
/// Fewer failures are normal while a topic is created or gets another leader.
const WARNING_FAILURES_MIN: u32 = 8;

/// The queues of a group's partitions. A queue exists as long as its task runs.
pub(super) struct DeadLetterQueues {
    /// Never lock a share partition while holding this.
    queues: Mutex<Vec<(Arc<LedSharePartition>, DeadLetterQueue)>>,
    attempts: Semaphore,
}

impl Default for DeadLetterQueues {
    fn default() -> Self {
        DeadLetterQueues {
            queues: Mutex::default(),
            attempts: Semaphore::new(ATTEMPTS_MAX),
        }
    }
}

impl DeadLetterQueues {
    /// Adds records. Returns whether the caller must start [`copy_all`] for the partition.
    #[must_use]
    pub(super) fn push(&self, partition: &Arc<LedSharePartition>, all: Vec<DeadLetters>) -> bool {
        let mut queues = self.queues.lock();
        if let Some((_, queue)) = queues.iter_mut().find(|(of, _)| Arc::ptr_eq(of, partition)) {
            queue.add(all);
            return false;
        }
        let mut queue = DeadLetterQueue::default();
        queue.add(all);
        queues.push((partition.clone(), queue));
        true
    }

    /// Whether a task runs.
    pub(super) fn is_served(&self) -> bool {
        !self.queues.lock().is_empty()
    }

    fn with<R>(
        &self,
        partition: &Arc<LedSharePartition>,
        change: impl FnOnce(&mut DeadLetterQueue) -> R,
    ) -> Option<R> {
        let mut queues = self.queues.lock();
        let (_, queue) = queues.iter_mut().find(|(of, _)| Arc::ptr_eq(of, partition))?;
        Some(change(queue))
    }
}

impl ShareGroup {
    /// The dead-letter topic and the reason, if the last attempt for this partition has failed.
    pub(in crate::share) fn dead_letter_failure(&self, key: TopicIdPartition) -> Option<String> {
        let partition = self.partition(key)?;
        self.dead_letters
            .with(&partition, |queue| queue.failure().map(str::to_owned))?
    }
}

pub(super) async fn copy_all(group: Arc<ShareGroup>, partition: Arc<LedSharePartition>) {
    while let Some(pause) = next_pause(&group, &partition) {
        sleep(pause).await;
        let _permit = group.dead_letters.attempts.acquire().await;
        if let Some(attempt) = group.dead_letters.with(&partition, |queue| queue.attempt()) {
            let outcome = outcome_of(&group, &partition, &attempt).await;
            finish(&group, &partition, &attempt, outcome);
        }
    }
    group.release_if_unused();
}

/// Returns the pause before the next attempt. `None` = the queue is removed, and its task must end.
fn next_pause(group: &ShareGroup, partition: &Arc<LedSharePartition>) -> Option<Duration> {
    // The stored state lists the waiting records, so the next leader copies them.
    let is_closed = partition.is_closed();
    let mut queues = group.dead_letters.queues.lock();
    let own = queues.iter().find(|(of, _)| Arc::ptr_eq(of, partition));
    let pause = own.and_then(|(_, queue)| queue.pause()).filter(|_| !is_closed);
    if pause.is_none() {
        queues.retain(|(of, _)| !Arc::ptr_eq(of, partition));
    }
    let failing = queues.iter().filter(|(_, queue)| queue.failure().is_some());
    let blocked: usize = failing.map(|(_, queue)| queue.waiting()).sum();
    group.context().metrics.dead_letters_blocked(group.id(), blocked);
    pause
}

async fn outcome_of(group: &ShareGroup, partition: &LedSharePartition, attempt: &CopyAttempt) -> CopyOutcome {
    let context = group.context();
    let image = (context.images)();
    let Some(topic) = GroupSettings::of(group.id(), &context.partitions, &image).dead_letters else {
        return CopyOutcome::NoTopic;
    };
    let outcome = copy(group, &image, &topic, partition, attempt).await;
    outcome.unwrap_or_else(|error| CopyOutcome::Failed(format!("{}: {error}", topic.name)))
}

/// Writes one batch.
async fn copy(
    group: &ShareGroup,
    image: &Image,
    topic: &DeadLetterTopic,
    partition: &LedSharePartition,
    attempt: &CopyAttempt,
) -> Result<CopyOutcome, CopyError> {
    let (context, source, led) = (group.context(), partition.replica(), partition.leadership());
    // Without a lease, another broker may copy the same records already.
    source
        .admit_read(Some(led.epoch), None)
        .map_err(CopyError::Read)?;
    let target = DeadLetterPartition::find(context, image, &topic.name, led.key.partition).await?;
    let content = match (topic.copies_records, attempt.is_too_large) {
        (false, _) => LetterContent::Disabled,
        (true, true) => LetterContent::TooLarge,
        (true, false) => LetterContent::Copied,
    };
    let mut configs = image.config_map(&ConfigResource::Topic(led.key.topic_id));
    let batch = LetterBatch::new(
        source.clone(),
        configs.remove(FORMER_TOPIC_IDS),
        group.id().clone(),
        &attempt.letters,
        target.bytes_max,
    );
    let built = batch.build(content, &context.limits.remote_reads).await;
    let (batch, count) = built.map_err(CopyError::Read)?;
    match target.write(context, batch).await {
        Ok(()) => {
            if content == LetterContent::TooLarge {
                warn!(group = %group.id(), topic = %source.topic(), dead_letter_topic = topic.name, "a dead letter has no copy, because the record exceeds max.message.bytes of the dead-letter topic");
                context.metrics.dead_letters_too_large(count);
            }
            Ok(CopyOutcome::Written(count))
        }
        Err(CopyError::TooLarge) => Ok(CopyOutcome::TooLarge(count)),
        Err(error) => Err(error),
    }
}

/// Archives the records that the queue releases after this outcome.
fn finish(
    group: &ShareGroup,
    partition: &Arc<LedSharePartition>,
    attempt: &CopyAttempt,
    outcome: CopyOutcome,
) {
    let (topic, source) = (partition.replica().topic(), partition.key().partition);
    let earlier_failures = group.dead_letters.with(partition, |queue| queue.failures());
    match (&outcome, earlier_failures.unwrap_or(0)) {
        (CopyOutcome::Failed(error), 0) => {
            info!(group = %group.id(), %topic, partition = source, %error, "cannot copy records to the dead-letter topic yet");
        }
        (CopyOutcome::Failed(error), failures)
            if failures >= WARNING_FAILURES_MIN && failures.is_power_of_two() =>
        {
            warn!(group = %group.id(), %topic, partition = source, %error, "records still wait for the dead-letter topic");
        }
        (CopyOutcome::NoTopic, _) => {
            let records = attempt.letters.len();
            warn!(group = %group.id(), %topic, partition = source, records, "records are archived without a copy, because the group has no dead-letter topic any more");
            group.context().metrics.dead_letters_lost(records);
        }
        _ => {}
    }
    let archived = group
        .dead_letters
        .with(partition, |queue| queue.finish(attempt, outcome));
    for (first, last) in archived.unwrap_or_default() {
        partition.dead_letters_done(first, last);
    }
}
