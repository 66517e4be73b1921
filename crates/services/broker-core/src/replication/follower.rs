//! The follower's side: a fetcher keeps one stream to a leader open, sends positions, and appends the records that it
//! receives.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use strom_proto::convert::error_code;
use strom_proto::splice::{self, Payload, SplicedMessage, SplicedSender, SplicedStream};
use strom_proto::v1::{
    FollowerHead, FollowerHello, FollowerPosition, FollowerPositions, LeaderHead, follower_head::Message,
};
use strom_tasks::{LazySleep, join};
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};
use thiserror::Error;
use tokio::sync::{Notify, RwLock};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataMap;
use tracing::{debug, info, warn};

use super::throttle::FollowerThrottle;
use super::wire::{self, MalformedMessage};
use super::{FOLLOWER_QUEUE_BYTES, LEADER_MESSAGE_BYTES_MAX, PATH, ReplicationParts, WINDOW_BYTES};
use crate::fetch_outbox::{FetchUpdate, FetcherId};
use leader_message::{LeaderMessage, appends_to};

mod leader_message;

const CONNECT_WITHIN: Duration = Duration::from_secs(3);
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(20);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Pause before a rejected position is sent again. It doubles with each retry.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
const POSITIONS_PER_MESSAGE: usize = 5_000;
/// Positions wait for the next flush, but no longer than this time and this number of bytes.
const UPDATES_WITHIN: Duration = Duration::from_millis(50);
const UPDATES_BYTES: u64 = WINDOW_BYTES / 4;
const LAG_EVERY: Duration = Duration::from_secs(1);

/// Why a stream to a leader ended.
#[derive(Debug, Error)]
enum StreamError {
    #[error("broker {0} is not registered")]
    NotRegistered(BrokerId),
    #[error("cannot connect: {0}")]
    Unreachable(String),
    #[error("the leader refuses this broker: {code}: {message}")]
    Refused { code: ErrorCode, message: String },
    #[error(transparent)]
    MalformedMessage(#[from] MalformedMessage),
    #[error("the stream broke: {0}")]
    Broken(String),
}

/// Follows the partitions of one stream.
pub(super) struct Fetcher {
    pub parts: Arc<ReplicationParts>,
    pub id: FetcherId,
    pub wake: Arc<Notify>,
    /// Read-locked while a message is handled on a blocking thread, which continues if the fetcher is aborted.
    pub blocking_work: Arc<RwLock<()>>,
}

impl Fetcher {
    pub(super) async fn run(self) {
        let parts = &self.parts;
        let mut pause = RECONNECT_PAUSE_MIN;
        let mut last_reason = String::new();
        loop {
            while !parts.context.fetch_outbox().has_partitions(self.id) {
                self.wake.notified().await;
            }
            let mut answered = false;
            let Err(error) = self.stream(&mut answered).await else {
                continue;
            };
            if answered {
                (pause, last_reason) = (RECONNECT_PAUSE_MIN, String::new());
            }
            let reason = error.to_string();
            if reason == last_reason {
                debug!(leader = %self.id.leader, stream = self.id.stream, %reason, "still cannot follow a leader");
            } else {
                warn!(leader = %self.id.leader, stream = self.id.stream, %reason, "cannot follow a leader; retrying");
                last_reason = reason;
            }
            sleep(pause).await;
            pause = (pause * 2).min(RECONNECT_PAUSE_MAX);
        }
    }

    /// Runs one stream until it breaks or none of its partitions is followed any more. Sets `answered` on the
    /// first message from the leader.
    async fn stream(&self, answered: &mut bool) -> Result<(), StreamError> {
        let parts = &self.parts;
        let mut session = self.open().await?;
        let followed = parts.context.fetch_outbox().restart_all(self.id);
        session.restart(followed).await?;
        let mut sleep = LazySleep::default();
        loop {
            let due = session
                .next_retry()
                .min(session.updates_due.unwrap_or_else(far_future));
            tokio::select! {
                biased;
                // Checked before incoming messages. These may arrive without a pause, and the leader waits for the
                // updates.
                () = self.wake.notified() => {
                    if !parts.context.fetch_outbox().has_partitions(self.id) {
                        session.report_lag(0);
                        return Ok(());
                    }
                }
                () = sleep.wait_until(due) => {}
                message = session.messages.next() => {
                    let message = message
                        .ok_or_else(|| StreamError::Broken("the leader closed it".into()))?
                        .map_err(|e| StreamError::Broken(e.to_string()))?;
                    session.handle_message(message).await?;
                    if !std::mem::replace(answered, true) {
                        info!(leader = %self.id.leader, stream = self.id.stream, "following a leader");
                    }
                    if session.consumed_bytes < UPDATES_BYTES {
                        // Urgent updates have already woken this task.
                        session.updates_due.get_or_insert_with(|| Instant::now() + UPDATES_WITHIN);
                        continue;
                    }
                }
            }
            session.updates_due = None;
            session.send_updates().await?;
        }
    }

    async fn open(&self) -> Result<Session<'_>, StreamError> {
        let parts = &self.parts;
        let image = (parts.images)();
        let endpoint = match image.broker(self.id.leader) {
            Some(broker) => broker.endpoint.clone(),
            None => return Err(StreamError::NotRegistered(self.id.leader)),
        };
        let unreachable = |reason: String| StreamError::Unreachable(reason);
        let transport = parts
            .peers
            .replication(self.id.leader, &endpoint, self.id.stream)
            .map_err(|e| unreachable(e.to_string()))?;
        let (sender, body) = splice::channel(FOLLOWER_QUEUE_BYTES);
        let hello = FollowerHello {
            cluster_id: image.cluster_id().to_owned(),
            broker_id: parts.id.get(),
            broker_epoch: parts.epoch.get(),
            leader_id: self.id.leader.get(),
            generation: self.id.generation,
            stream: self.id.stream as u64,
        };
        send(&sender, Message::Hello(hello)).await?;
        let open = splice::open(
            transport,
            PATH,
            MetadataMap::new(),
            body,
            LEADER_MESSAGE_BYTES_MAX,
        );
        let messages = timeout(CONNECT_WITHIN, open)
            .await
            .map_err(|_| unreachable("timed out".into()))?
            .map_err(|status| unreachable(status.to_string()))?;
        Ok(Session {
            parts,
            id: self.id,
            blocking_work: &self.blocking_work,
            sender,
            messages,
            consumed_bytes: 0,
            taken_bytes: 0,
            retries: BTreeMap::new(),
            retrying: HashSet::new(),
            pauses: HashMap::new(),
            throttle: FollowerThrottle::new(parts.clone()),
            stops: Vec::new(),
            lags: HashMap::new(),
            lag_due: Instant::now(),
            reported_lag: 0,
            updates_due: None,
        })
    }
}

fn far_future() -> Instant {
    Instant::now() + Duration::from_secs(3600)
}

async fn send(sender: &SplicedSender<FollowerHead>, message: Message) -> Result<(), StreamError> {
    let head = FollowerHead {
        message: Some(message),
    };
    let sent = sender.send(SplicedMessage::new(head, Payload::new())).await;
    sent.map_err(|_| StreamError::Broken("the leader closed it".into()))
}

/// One open stream.
struct Session<'a> {
    parts: &'a Arc<ReplicationParts>,
    id: FetcherId,
    blocking_work: &'a Arc<RwLock<()>>,
    sender: SplicedSender<FollowerHead>,
    messages: SplicedStream<LeaderHead>,
    /// Bytes received since the last message to the leader, as counted here.
    consumed_bytes: u64,
    /// Bytes received in total, as counted by the leader. 0 if it sends no count.
    taken_bytes: u64,
    retries: BTreeMap<Instant, Vec<TopicIdPartition>>,
    /// The partitions in `retries`.
    retrying: HashSet<TopicIdPartition>,
    /// Current retry pause of each failing partition.
    pauses: HashMap<TopicIdPartition, Duration>,
    throttle: FollowerThrottle,
    /// Throttled partitions for which a stop has yet to be sent to the leader.
    stops: Vec<TopicIdPartition>,
    /// For lagging partitions, the number of records up to the leader's high watermark.
    lags: HashMap<TopicIdPartition, i64>,
    lag_due: Instant,
    reported_lag: i64,
    /// Deadline for acknowledging the bytes received since the last message to the leader.
    updates_due: Option<Instant>,
}

impl Session<'_> {
    async fn handle_message(&mut self, message: SplicedMessage<LeaderHead>) -> Result<(), StreamError> {
        if let Some(refused) = message.head.refused {
            return Err(StreamError::Refused {
                code: error_code(refused.code),
                message: refused.message,
            });
        }
        let (bytes, sent_bytes) = (wire::window_bytes(&message), message.head.sent_bytes);
        let parts = self.parts;
        parts
            .backpressure
            .wait(|dir| appends_to(&message.head, &parts.partitions, dir))
            .await;
        let (message, leader) = (
            LeaderMessage::new(message, &self.parts.partitions)?,
            self.id.leader,
        );
        let outcomes = if message.may_block() {
            let working = self.blocking_work.clone().read_owned().await;
            let apply = move || {
                let _working = working;
                message.apply(leader)
            };
            join(self.parts.threads.spawn_blocking(apply)).await?
        } else {
            message.apply(leader)?
        };
        self.consumed_bytes = self.consumed_bytes.saturating_add(bytes);
        self.taken_bytes = sent_bytes;
        for outcome in outcomes {
            if !self.pauses.is_empty() && outcome.has_progressed {
                self.pauses.remove(&outcome.key);
            }
            if let Some(until) = self
                .throttle
                .record_received(outcome.key, outcome.bytes, outcome.lag)
            {
                self.stops.push(outcome.key);
                self.retries.entry(until).or_default().push(outcome.key);
            }
            if outcome.lag > 0 {
                self.lags.insert(outcome.key, outcome.lag);
            } else if !self.lags.is_empty() {
                self.lags.remove(&outcome.key);
            }
        }
        // A stream that has caught up may get no further message.
        if self.lag_due <= Instant::now() || (self.reported_lag > 0 && self.lags.is_empty()) {
            let lag = self.lags.values().copied().max().unwrap_or(0);
            self.report_lag(lag);
            self.lag_due = Instant::now() + LAG_EVERY;
        }
        Ok(())
    }

    fn report_lag(&mut self, records: i64) {
        self.reported_lag = records;
        let context = &self.parts.context;
        let of_leader = context.fetch_outbox().record_lag(self.id, records);
        context.metrics().replica_lag(self.id.leader, of_leader);
    }

    /// Sends the leader the changes since the last message.
    async fn send_updates(&mut self) -> Result<(), StreamError> {
        let pending = self.parts.context.fetch_outbox().take_updates(self.id);
        for (key, error) in pending.retries {
            if !self.retrying.insert(key) {
                continue;
            }
            let pause = self.pauses.entry(key).or_insert(RETRY_PAUSE_MIN);
            debug!(%key, leader = %self.id.leader, %error, ?pause, "a position is sent again after a pause");
            self.retries.entry(Instant::now() + *pause).or_default().push(key);
            *pause = (*pause * 2).min(RETRY_PAUSE_MAX);
        }
        let throttle = &self.throttle;
        let changed = pending.updates.iter().filter_map(|(key, update)| match update {
            // The current position is sent after the pause.
            FetchUpdate::Position { .. } if throttle.is_paused(*key) => None,
            FetchUpdate::Position { position, restart } => {
                Some(wire::follower_position(*key, position, *restart))
            }
            FetchUpdate::Stop => Some(wire::follower_stop(*key)),
        });
        let mut positions: Vec<FollowerPosition> = changed.collect();
        positions.extend(self.stops.drain(..).map(wire::follower_stop));
        while let Some(due) = self
            .retries
            .first_entry()
            .filter(|due| *due.key() <= Instant::now())
        {
            for key in due.remove() {
                match self.throttle.resume(key) {
                    Some(until) => self.retries.entry(until).or_default().push(key),
                    None => {
                        self.retrying.remove(&key);
                        positions.extend(self.current_position(key));
                    }
                }
            }
        }
        self.send(positions).await
    }

    /// Begins a new stream with the current positions of all followed partitions.
    async fn restart(&mut self, keys: Vec<TopicIdPartition>) -> Result<(), StreamError> {
        for turn in keys.chunks(POSITIONS_PER_MESSAGE) {
            let positions = turn
                .iter()
                .filter_map(|key| self.current_position(*key))
                .collect();
            self.send(positions).await?;
            yield_now().await;
        }
        Ok(())
    }

    fn current_position(&self, key: TopicIdPartition) -> Option<FollowerPosition> {
        let position = self
            .parts
            .partitions
            .get(key)?
            .as_follower()
            .position_for(self.id.leader)?;
        Some(wire::follower_position(key, &position, true))
    }

    async fn send(&mut self, positions: Vec<FollowerPosition>) -> Result<(), StreamError> {
        if positions.is_empty() && self.consumed_bytes == 0 {
            return Ok(());
        }
        let mut rest = positions;
        loop {
            let later = rest.split_off(rest.len().min(POSITIONS_PER_MESSAGE));
            let message = FollowerPositions {
                partitions: rest,
                consumed_bytes: std::mem::take(&mut self.consumed_bytes),
                taken_bytes: self.taken_bytes,
            };
            send(&self.sender, Message::Positions(message)).await?;
            if later.is_empty() {
                return Ok(());
            }
            rest = later;
        }
    }

    fn next_retry(&self) -> Instant {
        self.retries
            .first_key_value()
            .map_or_else(far_future, |(due, _)| *due)
    }
}
