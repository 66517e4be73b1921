//! Heartbeats: they keep the controller session and the local lease alive, and request a controlled shutdown.

use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::CommittedMetadata;
use strom_broker_core::lease::GrantExchange;
use strom_broker_core::log_reports::LogReporter;
use strom_grpc_client::{
    BrokerSession, ControllerClient, HeartbeatAnswer, LongLeases, RefusedConnections, WrongNode,
    connect_error,
};
use strom_log::LogDir;
use strom_metadata::SUPPORTED_FEATURES;
use strom_proto::v1;
use strom_tasks::Shutdown;
use strom_types::{ErrorCode, MetadataOffset, Mono, NodeId};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::{debug, error, info, warn};

use crate::error::BrokerError;
use crate::lifecycle::registration::{directory, directory_positions, setting_vote};

/// Interval while this broker waits to be unfenced or for its controlled shutdown.
const WAITING_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum delay for reporting applied metadata. The controlled shutdown of other brokers waits for these reports.
const APPLIED_DELAY: Duration = Duration::from_millis(50);
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// More would only queue at a slow controller, and their grants would have ended on arrival.
const UNANSWERED_MAX: usize = 4;

/// This broker's status on the controllers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct BrokerStatus {
    /// The broker is registered and not fenced, so it may serve.
    pub unfenced: bool,
    /// The broker leads no partition and may stop.
    pub may_shut_down: bool,
    /// It has seen metadata that the controllers lack.
    pub is_ahead: bool,
}

/// Why a heartbeat stream ended. `not_leader_at` is a time at which the controller is known not to have led.
struct StreamBroken {
    reason: String,
    not_leader_at: Option<Mono>,
}

impl<T: Into<String>> From<T> for StreamBroken {
    fn from(reason: T) -> Self {
        StreamBroken {
            reason: reason.into(),
            not_leader_at: None,
        }
    }
}

pub(crate) struct Heartbeat {
    pub broker: Broker,
    pub cluster_id: String,
    pub controller: ControllerClient,
    /// The metadata index up to which the partitions have applied all changes.
    pub applied: watch::Receiver<MetadataOffset>,
    /// Set to request a controlled shutdown.
    pub want_shutdown: watch::Receiver<bool>,
    pub status: watch::Sender<BrokerStatus>,
}

fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

impl Heartbeat {
    /// Runs until shutdown. Fails when the controllers no longer accept this broker epoch.
    pub(crate) async fn run(self, shutdown: Shutdown) -> Result<(), BrokerError> {
        tokio::select! {
            () = shutdown.cancelled() => Ok(()),
            ended = self.run_streams() => Err(ended),
        }
    }

    async fn run_streams(self) -> BrokerError {
        let mut long_leases = LongLeases::default();
        let mut refusals = RefusedConnections::default();
        loop {
            let target = self.controller.target();
            match self.stream(&target, &mut refusals, &mut long_leases).await {
                Ok(ended) => return ended,
                Err(StreamBroken {
                    reason,
                    not_leader_at,
                }) => {
                    debug!(controller = %target, %reason, "heartbeat stream broke; trying another controller");
                    long_leases.heartbeat_failed(&self.controller.voters(), &target, not_leader_at);
                }
            }
            if self.broker.metadata().knows_controllers() {
                let (lease, clock) = (self.broker.context().lease(), self.broker.clock());
                lease.update_grants(|grants| long_leases.extend(grants, clock.mono()));
            }
            self.controller.switch_controller(&target, "");
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn open(
        &self,
        controller: &str,
        refusals: &mut RefusedConnections,
    ) -> Result<
        (
            mpsc::Sender<v1::BrokerHeartbeatRequest>,
            Streaming<v1::BrokerHeartbeatReply>,
        ),
        StreamBroken,
    > {
        let clock = self.broker.clock();
        let asked = clock.mono();
        let mut stub = self.controller.stub_at(controller).map_err(|e| e.to_string())?;
        let (sender, requests) = mpsc::channel(UNANSWERED_MAX);
        sender
            .send(self.heartbeat(controller, Vec::new()))
            .await
            .map_err(|e| e.to_string())?;
        let open = timeout(ANSWER_MAX, stub.broker_heartbeat(ReceiverStream::new(requests))).await;
        let open = open.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
        let broken = |status: Status| StreamBroken {
            reason: status.to_string(),
            not_leader_at: refusals.failed(controller, connect_error(&status), asked, clock.mono()),
        };
        Ok((sender, open.map_err(broken)?.into_inner()))
    }

    /// Runs a heartbeat stream to one controller. `Err` = the stream broke.
    async fn stream(
        &self,
        controller: &str,
        refusals: &mut RefusedConnections,
        long_leases: &mut LongLeases,
    ) -> Result<BrokerError, StreamBroken> {
        let (mut silent_since, mut unanswered) = (Some(self.broker.clock().mono()), 1_usize);
        let (sender, mut replies) = self.open(controller, refusals).await?;
        let mut tick = ticks(WAITING_INTERVAL);
        let (mut applied, mut want_shutdown) = (self.applied.clone(), self.want_shutdown.clone());
        let mut damaged = self.broker.context().damaged_logs().found();
        let storage = self.broker.context().remote_storage();
        let mut store_id = storage.map(|storage| storage.store_id.subscribe());
        let (mut applied_due, mut logs) = (None, LogReporter::default());
        loop {
            let waits = !self.status.borrow().unfenced || *want_shutdown.borrow();
            tokio::select! {
                biased;
                reply = replies.message() => {
                    (silent_since, unanswered) = (None, unanswered.saturating_sub(1));
                    let session = match self.answer(controller, reply, refusals, &mut logs)? {
                        HeartbeatAnswer::Counted(session) => session,
                        HeartbeatAnswer::Ended(error) => return Ok(self.ended(error)),
                        HeartbeatAnswer::NotLeader { error, leaderless_at } => return Err(StreamBroken {
                            reason: error.to_string(),
                            not_leader_at: leaderless_at,
                        }),
                    };
                    self.update_session(&session, long_leases);
                    if session.is_ahead {
                        // An emptied controller may lead a cluster of its own.
                        sleep(WAITING_INTERVAL).await;
                        return Err("the controller lacks metadata".into());
                    }
                    let lease = self.broker.context().now_with_lease().lease;
                    let wanted = session.interval(&lease, *self.want_shutdown.borrow(), WAITING_INTERVAL);
                    if wanted != tick.period() {
                        tick = ticks(wanted);
                    }
                    continue;
                }
                _ = tick.tick() => {}
                () = logs.finished() => {}
                () = sleep_until(applied_due.unwrap_or_else(Instant::now)), if applied_due.is_some() => {}
                changed = applied.changed() => {
                    changed.map_err(|e| e.to_string())?;
                    // If this broker waits for the controllers, it reports the change at once.
                    if !waits {
                        applied_due.get_or_insert_with(|| Instant::now() + APPLIED_DELAY);
                        continue;
                    }
                }
                changed = want_shutdown.changed() => changed.map_err(|e| e.to_string())?,
                changed = damaged.changed() => changed.map_err(|e| e.to_string())?,
                Some(Ok(())) = OptionFuture::from(store_id.as_mut().map(watch::Receiver::changed)) => {}
            }
            let now = self.broker.clock().mono();
            if now.since(*silent_since.get_or_insert(now)) > ANSWER_MAX {
                return Err("no answer for too long".into());
            }
            applied_due = None;
            if unanswered < UNANSWERED_MAX {
                unanswered += 1;
                let request = self.heartbeat(controller, logs.take());
                sender.send(request).await.map_err(|e| e.to_string())?;
            }
        }
    }

    /// Interprets a reply, and records whether the address has led to the right controller.
    fn answer(
        &self,
        controller: &str,
        reply: Result<Option<v1::BrokerHeartbeatReply>, Status>,
        refusals: &mut RefusedConnections,
        logs: &mut LogReporter,
    ) -> Result<HeartbeatAnswer, StreamBroken> {
        let wrong_node = match &reply {
            Ok(Some(reply)) => self
                .controller
                .wrong_node(controller, reply.controller_id.map(NodeId)),
            Ok(None) => None,
            Err(status) => WrongNode::from_status(status),
        };
        if let Some(to) = wrong_node
            && refusals.misdirected(controller, to, self.broker.clock().mono())
        {
            warn!(controller, "the controller's address leads to {to}");
        }
        let reply = reply
            .map_err(|s| s.to_string())?
            .ok_or("the controller closed it")?;
        if wrong_node.is_none() {
            refusals.reached(controller);
        }
        let lease = self.broker.context().lease();
        if lease.read(|exchange| exchange.is_outdated(&reply)) {
            return Err("the controller's metadata is from before a recovery".into());
        }
        let answer = HeartbeatAnswer::new(&reply, wrong_node);
        logs.begin(&self.broker, reply.log_queries);
        Ok(answer)
    }

    fn heartbeat(&self, controller: &str, log_reports: Vec<v1::LogReport>) -> v1::BrokerHeartbeatRequest {
        let links = self.controller.links().report().borrow().clone();
        let storage = self.broker.context().remote_storage();
        let store_id = storage.map(|storage| storage.store_id_bytes());
        let (now, config) = (self.broker.clock().mono(), self.broker.config());
        let has_to_vote = config.has_to_vote(&self.broker.metadata().peek());
        v1::BrokerHeartbeatRequest {
            broker_id: self.broker.id().get(),
            broker_epoch: self.broker.epoch().get(),
            sent_at: now.0,
            metadata_offset: self.applied.borrow().get(),
            want_fence: false,
            want_shutdown: *self.want_shutdown.borrow(),
            offline_directories: Vec::new(),
            damaged: self.broker.context().damaged_logs().report(),
            log_reports,
            disk_full: self.broker.dirs().are_full(),
            features: Some(SUPPORTED_FEATURES.to_proto()),
            directories: self.directories(),
            cluster_id: self.cluster_id.clone(),
            is_controller_slow: links.slow_controllers.iter().any(|slow| slow == controller),
            are_grants_late: self
                .broker
                .context()
                .lease()
                .read(|exchange| exchange.grants.are_late(now)),
            bad_links: links.bad_brokers,
            position: self.broker.metadata().peek().position().map(Into::into),
            directory_positions: directory_positions(self.broker.dirs()),
            setting_vote: has_to_vote.then(|| setting_vote(config)),
            wall_ms: Some(self.broker.clock().wall().0),
            store_id: store_id.unwrap_or_default(),
            other_run: storage.and_then(|storage| *storage.other_run.borrow()),
            timeline: self.broker.context().lease().read(GrantExchange::timeline),
            endpoint: config.endpoint.clone(),
        }
    }

    fn directories(&self) -> Vec<v1::LogDirectory> {
        let dirs = self.broker.dirs().all();
        let image = self.broker.metadata().image();
        let state = |dir: &Arc<LogDir>| {
            let cordoned = self.broker.partitions().is_cordoned(&image, dir.path());
            let state = directory(dir);
            match dirs {
                // A broker stops when its only directory fails, and `disk_full` reports a full disk.
                [_] => v1::LogDirectory {
                    online: true,
                    full: false,
                    cordoned,
                    ..state
                },
                _ => v1::LogDirectory { cordoned, ..state },
            }
        };
        dirs.iter().map(state).collect()
    }

    /// The controllers no longer accept this broker epoch.
    fn ended(&self, error: ErrorCode) -> BrokerError {
        self.broker.context().revoke_lease();
        let last_session = self.broker.context().committed_metadata().borrow().index;
        let accepted_timeline = last_session.timeline().max(self.broker.epoch().timeline());
        match error {
            _ if accepted_timeline < self.broker.dirs().promised_timeline() => BrokerError::RegistrationLost,
            ErrorCode::BrokerIdNotRegistered => BrokerError::Unregistered,
            error => BrokerError::Superseded(error.to_string()),
        }
    }

    fn update_session(&self, session: &BrokerSession, long_leases: &mut LongLeases) {
        self.broker.metadata().set_committed(session.committed);
        self.broker.context().set_committed_metadata(CommittedMetadata {
            as_of: session.sent_at,
            index: session.committed,
        });
        if let Some(time) = session.cluster_time {
            let clock = self.broker.context().expiry_clock();
            clock.follow_cluster(time, session.is_time_agreed);
        }
        let lease = self.broker.context().lease();
        lease.update(|exchange| exchange.renew(session, long_leases, self.broker.clock().mono()));
        let status = BrokerStatus {
            unfenced: !session.fenced,
            may_shut_down: session.may_shut_down,
            is_ahead: session.is_ahead,
        };
        self.status.send_if_modified(|known| {
            let changed = *known != status;
            if known.unfenced != status.unfenced {
                info!(
                    unfenced = status.unfenced,
                    "the controllers have changed the status of this broker"
                );
            }
            if status.is_ahead && !known.is_ahead {
                error!("the controllers lack metadata that this broker has seen; it serves nothing until they have it again");
            }
            *known = status;
            changed
        });
    }
}
