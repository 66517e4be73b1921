//! The leader's side of a follower stream: checks the hello message and handles the follower's positions.

mod producer_snapshots;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use strom_proto::convert::service_error;
use strom_proto::splice::{Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{
    FollowerHead, FollowerHello, FollowerPosition, LeaderHead, LeaderPartition, follower_head::Message,
};
use strom_replication::{FetchAnswer, FollowerFetch};
use strom_tasks::join;
use strom_transport::Caller;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, TopicIdPartition};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, consume_budget, yield_now};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use self::producer_snapshots::{CountedProducers, ProducersError};
use super::follower_partition::{FollowerPartition, StreamQueue};
use super::sender::ReplicationSender;
use super::streams::FollowerStreamId;
use super::wire::{self, MalformedMessage};
use super::{ANSWERS_MAX, HELLO_WITHIN, Replication};
use crate::partition::Partition;

/// Number of positions to handle before yielding to other tasks.
const POSITIONS_PER_TURN: usize = 64;
/// Number of characters to log of another cluster's id.
const CLUSTER_ID_SHOWN: usize = 64;

/// Why a stream is refused. It is sent to the follower.
struct Refusal(ErrorCode, String);

impl From<MalformedMessage> for Refusal {
    fn from(malformed: MalformedMessage) -> Self {
        Refusal(ErrorCode::InvalidRequest, malformed.to_string())
    }
}

/// Serves one stream of a follower until either side ends it.
pub(super) async fn serve(
    replication: Replication,
    caller: Caller,
    mut messages: SplicedStream<FollowerHead>,
    sender: SplicedSender<LeaderHead>,
) {
    let ended = replication.ended.clone();
    let served = async {
        let hello = match timeout(HELLO_WITHIN, messages.next()).await {
            Ok(Some(Ok(message))) => message.head.message,
            _ => return debug!("a follower stream ended before its hello"),
        };
        let hello = match hello {
            Some(Message::Hello(hello)) => admit(&replication, &caller, &hello),
            _ => Err(MalformedMessage("no hello").into()),
        };
        let served = match hello {
            Ok(id) => follow(&replication, id, messages, &sender).await,
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = served {
            refuse(&replication, &sender, refusal).await;
        }
    };
    tokio::select! {
        () = ended.cancelled() => {}
        () = served => {}
    }
}

async fn refuse(
    replication: &Replication,
    sender: &SplicedSender<LeaderHead>,
    Refusal(code, message): Refusal,
) {
    let is_quiet = match code {
        // A caller that may not act for this follower has already been logged by the caller check.
        ErrorCode::ClusterAuthorizationFailed => true,
        // The follower connected before this broker had started, or had applied the metadata.
        ErrorCode::BrokerNotAvailable => true,
        _ => false,
    };
    if !is_quiet && replication.streams.is_new_refusal(&message) {
        warn!(%code, %message, "a follower stream is refused");
    }
    let head = LeaderHead {
        refused: Some(service_error(code, message)),
        ..Default::default()
    };
    // The follower may be gone.
    let _ = sender.send(SplicedMessage::new(head, Payload::new())).await;
}

async fn follow(
    replication: &Replication,
    id: FollowerStreamId,
    mut messages: SplicedStream<FollowerHead>,
    sender: &SplicedSender<LeaderHead>,
) -> Result<(), Refusal> {
    let FollowerStreamId {
        follower,
        epoch,
        index: stream,
        ..
    } = id;
    let turn = replication.streams.open(id).await;
    let turn = turn.ok_or_else(|| {
        Refusal(
            ErrorCode::StaleBrokerEpoch,
            format!("broker {follower} has a stream with a newer broker epoch or generation"),
        )
    })?;
    info!(%follower, %epoch, stream, "a follower has connected");
    let queue = Arc::new(StreamQueue::default());
    let mut reader = Reader {
        replication,
        follower,
        epoch,
        queue: queue.clone(),
        followers: HashMap::new(),
        replays: HashMap::new(),
        producers_budget: turn.producers_budget.clone(),
    };
    let sender = ReplicationSender::new(queue.clone(), sender.clone(), replication.parts.clone(), follower);
    let outcome = tokio::select! {
        biased;
        () = turn.stop.cancelled() => Ok("a newer stream took over"),
        outcome = reader.read(&mut messages) => outcome,
        () = sender.run() => Ok("the follower closed it"),
    };
    drop(reader);
    outcome.map(|reason| info!(%follower, stream, reason, "a follower's stream has ended"))
}

/// Returns the stream that the hello names, if its follower belongs to this cluster and may follow this broker.
fn admit(
    replication: &Replication,
    caller: &Caller,
    hello: &FollowerHello,
) -> Result<FollowerStreamId, Refusal> {
    let image = replication.image();
    let (id, epoch) = (BrokerId(hello.broker_id), BrokerEpoch(hello.broker_epoch));
    if let Err(status) = caller.check_broker(id, "Replicate") {
        return Err(Refusal(
            ErrorCode::ClusterAuthorizationFailed,
            status.message().to_owned(),
        ));
    }
    let me = replication.parts.id;
    if image.cluster_id().is_empty() {
        let message = format!("broker {me} has no metadata yet");
        return Err(Refusal(ErrorCode::BrokerNotAvailable, message));
    }
    if hello.cluster_id != image.cluster_id() {
        let theirs: String = hello.cluster_id.chars().take(CLUSTER_ID_SHOWN).collect();
        let message = format!(
            "broker {id} belongs to cluster {theirs:?}, and this one to {:?}",
            image.cluster_id()
        );
        return Err(Refusal(ErrorCode::InconsistentClusterId, message));
    }
    if hello.leader_id != me.get() {
        let message = format!(
            "broker {id} wants to follow broker {}, but this is broker {me}",
            hello.leader_id
        );
        return Err(Refusal(ErrorCode::InvalidRequest, message));
    }
    if id == me {
        let message = format!("broker {id} cannot follow itself");
        return Err(Refusal(ErrorCode::InvalidRequest, message));
    }
    match image.broker(id).map(|broker| broker.epoch) {
        None => Err(Refusal(
            ErrorCode::BrokerIdNotRegistered,
            format!("broker {id} is not registered"),
        )),
        Some(known) if known < epoch => Err(Refusal(
            ErrorCode::BrokerNotAvailable,
            format!("broker {me} does not know epoch {epoch} of broker {id} yet"),
        )),
        Some(known) if known > epoch => Err(Refusal(
            ErrorCode::StaleBrokerEpoch,
            format!("broker {id} sent epoch {epoch}, but it is registered with epoch {known}"),
        )),
        Some(_) => Ok(FollowerStreamId {
            follower: id,
            epoch,
            generation: hello.generation,
            index: hello.stream,
        }),
    }
}

/// Handles the follower's positions.
struct Reader<'a> {
    replication: &'a Replication,
    follower: BrokerId,
    epoch: BrokerEpoch,
    queue: Arc<StreamQueue>,
    followers: HashMap<TopicIdPartition, Arc<FollowerPartition>>,
    /// Tasks that answer with the producers of a log. Dropping the sender ends a task's wait for the budget.
    replays: HashMap<TopicIdPartition, (oneshot::Sender<()>, JoinHandle<()>)>,
    producers_budget: Arc<Semaphore>,
}

impl Reader<'_> {
    async fn read(&mut self, messages: &mut SplicedStream<FollowerHead>) -> Result<&'static str, Refusal> {
        loop {
            match messages.next().await {
                None => return Ok("the follower closed it"),
                Some(Err(error)) => {
                    debug!(follower = %self.follower, %error, "a follower's stream broke");
                    return Ok("it broke");
                }
                Some(Ok(message)) => {
                    let Some(Message::Positions(positions)) = message.head.message else {
                        return Err(MalformedMessage("not positions").into());
                    };
                    self.queue
                        .consumed(positions.taken_bytes, positions.consumed_bytes);
                    for turn in positions.partitions.chunks(POSITIONS_PER_TURN) {
                        self.preload_logs(turn).await;
                        for position in turn {
                            self.finish_replay(position).await?;
                            if let Some((key, answer)) = self.handle_position(position)? {
                                self.answer(key, answer)?;
                            }
                        }
                        // Yields so that pushing and other tasks can run, however fast positions arrive.
                        if turn.len() == POSITIONS_PER_TURN {
                            yield_now().await;
                        }
                    }
                    consume_budget().await;
                }
            }
        }
    }

    /// Reads the files of logs that have not been read since the start, on a blocking thread. Checking a position
    /// would otherwise read them here.
    async fn preload_logs(&self, positions: &[FollowerPosition]) {
        let closed = positions
            .iter()
            .filter(|position| position.restart)
            .filter_map(|position| {
                let key = wire::key(&position.topic_id, position.partition).ok()?;
                let log = self.replication.parts.partitions.get(key)?.log();
                (!log.is_loaded()).then_some(log)
            });
        let closed: Vec<_> = closed.collect();
        if !closed.is_empty() {
            // A read error occurs again, and is reported, when the position is handled.
            let preload = move || closed.iter().for_each(|log| drop(log.preload()));
            join(self.replication.parts.threads.spawn_blocking(preload)).await;
        }
    }

    /// A follower of a tiered topic that must restart its log also gets the producers at the new start. That may take a
    /// replay of a whole segment, so other partitions do not wait for it.
    fn answer(&mut self, key: TopicIdPartition, mut answer: LeaderPartition) -> Result<(), Refusal> {
        let parts = &self.replication.parts;
        if wire::restarts_log(&answer)
            && let Some(partition) = parts.partitions.get(key)
            && (partition.remote().is_tiered() || partition.remote().was_tiered())
        {
            let (queue, context) = (self.queue.clone(), parts.context.clone());
            let replay = move |room: CountedProducers| {
                let (log, now) = (partition.log(), partition.clock().wall());
                let read = log.tiered().producers_at_start(answer.log_start_offset, now);
                match room.fill_from(read) {
                    Ok(producers) => answer.producers = producers,
                    Err(ProducersError::Transient(error)) => {
                        warn!(partition = %key, %error, "cannot read the producers for a follower, which will retry");
                        answer.error = ErrorCode::KafkaStorageError as i32;
                    }
                    Err(error) => {
                        context.report_missing_producers(key, &error);
                        // An empty snapshot would mean that there are no earlier producers.
                        answer.producers = "unusable".into();
                    }
                }
                queue.answer(key, answer);
            };
            let (permits, threads) = (self.replication.replay_permits.clone(), parts.threads.clone());
            let (budget, (cancel, cancelled)) = (self.producers_budget.clone(), oneshot::channel());
            let in_turn = async move {
                // The budget comes first, so that a follower that does not read holds no permit that others need.
                if let Some(room) = CountedProducers::reserve(budget, cancelled).await {
                    let _permit = permits.acquire().await;
                    join(threads.spawn_blocking(move || replay(room))).await;
                }
            };
            self.replays.insert(key, (cancel, tokio::spawn(in_turn)));
            return Ok(());
        }
        match self.queue.answer(key, answer) > ANSWERS_MAX {
            true => Err(MalformedMessage("too many positions that are not served").into()),
            false => Ok(()),
        }
    }

    /// The answer to a partition's earlier position must not replace a later one. If it still waits for the budget, it is
    /// dropped, because the follower may read nothing until it has sent its positions.
    async fn finish_replay(&mut self, position: &FollowerPosition) -> Result<(), Refusal> {
        if !self.replays.is_empty()
            && let Some((cancel, replay)) = self
                .replays
                .remove(&wire::key(&position.topic_id, position.partition)?)
        {
            drop(cancel);
            join(replay).await;
        }
        Ok(())
    }

    /// Returns the answer if the follower is not served.
    fn handle_position(
        &mut self,
        from: &FollowerPosition,
    ) -> Result<Option<(TopicIdPartition, LeaderPartition)>, Refusal> {
        let key = wire::key(&from.topic_id, from.partition)?;
        if from.stop {
            if let Some(follower) = self.followers.remove(&key) {
                follower.close();
            }
            return Ok(None);
        }
        let position = wire::position(from)?;
        let partition = self.replication.parts.partitions.get(key);
        let answer = match &partition {
            Some(partition) => partition.as_leader().follower_fetch(FollowerFetch {
                topic_id: key.topic_id,
                follower: self.follower,
                broker_epoch: self.epoch,
                position,
            }),
            // The metadata that assigns the partition may not have arrived yet.
            None => Some(FetchAnswer::Refuse {
                fetch_offset: position.fetch_offset,
                error: ErrorCode::UnknownTopicOrPartition,
                log_start: 0,
            }),
        };
        match (answer, partition) {
            (Some(FetchAnswer::Serve { from: offset, .. }), Some(partition)) => {
                self.follower(key, &partition)
                    .serve(position.leader_epoch, offset, from.restart);
            }
            (Some(answer), _) => {
                if let Some(follower) = self.followers.get(&key) {
                    follower.park();
                }
                return Ok(wire::answer(key, position.leader_epoch, answer).map(|answer| (key, answer)));
            }
            (None, _) => {}
        }
        Ok(None)
    }

    fn follower(&mut self, key: TopicIdPartition, partition: &Arc<Partition>) -> &Arc<FollowerPartition> {
        match self.followers.entry(key) {
            // A partition that was removed from this broker and added again has a new replica.
            Entry::Occupied(mut known) => {
                if !Arc::ptr_eq(known.get().partition(), partition) {
                    known
                        .insert(FollowerPartition::new(partition.clone(), self.queue.clone()))
                        .close();
                }
                known.into_mut()
            }
            Entry::Vacant(new) => new.insert(FollowerPartition::new(partition.clone(), self.queue.clone())),
        }
    }
}

impl Drop for Reader<'_> {
    /// Unregisters the followers even if the stream is dropped early, since the partitions hold references to them.
    fn drop(&mut self) {
        self.followers.drain().for_each(|(_, follower)| follower.close());
        self.queue.clear();
    }
}
