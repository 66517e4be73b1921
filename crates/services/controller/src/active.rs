//! The active controller: a loop that passes requests to the core, proposes its batches to raft and sends the replies.

mod broker_streams;
mod handle;
mod heartbeat_confirmations;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;
use strom_metadata::{Answer, CoreConfig, CoreEvent, Demotion, RequestId};
use strom_proto::v1;
use strom_raft_node::{ProposeError, RaftHandle, RaftStatus};
use strom_tasks::{Clock, Shutdown};
use strom_types::Mono;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{error, info, warn};

use crate::leadership::{Leadership, unconfirmed};
use crate::metrics::Metrics;
use crate::state_machine::MetadataLog;

use broker_streams::BrokerStreams;
pub(crate) use broker_streams::{CommandSender, NewBrokerStream};
pub(crate) use handle::ActiveControllerHandle;
use handle::{Outcome, Request};
use heartbeat_confirmations::{UnconfirmedReply, confirm_heartbeats, still_leads};

const REQUESTS_MAX: usize = 1024;
/// Longest pause between two turns of the loop. Only a paused process takes longer.
const TURN_MAX: Duration = Duration::from_millis(200);
/// The process was paused if a turn is later than this.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// How often the status of restore points is published.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// Partitions that one log line lists.
const NAMED_MAX: usize = 20;

/// Answers that wrote no entry, and whether this node still led when the core made them.
type Confirmation = Pin<Box<dyn Future<Output = (Vec<Answer>, bool)> + Send>>;
/// The entry in flight, with the term in which it was proposed.
type Proposal = Pin<Box<dyn Future<Output = (u64, Result<u64, ProposeError>)> + Send>>;

/// What an [`ActiveController`] is built from.
pub(crate) struct Dependencies {
    pub(crate) core: CoreConfig,
    pub(crate) raft: RaftHandle,
    pub(crate) log: MetadataLog,
    pub(crate) clock: Clock,
    pub(crate) cluster_id: String,
    pub(crate) metrics: Arc<Metrics>,
}

pub(crate) struct ActiveController {
    leadership: Leadership,
    raft: RaftHandle,
    log: MetadataLog,
    clock: Clock,
    metrics: Arc<Metrics>,
    requests: mpsc::Receiver<Request>,
    waiting: BTreeMap<RequestId, oneshot::Sender<Outcome>>,
    last_request: u64,
    proposed_at: Mono,
    confirmations: FuturesUnordered<Confirmation>,
    /// Confirms the replies to heartbeats, until it is dropped.
    _confirmer: JoinSet<()>,
    heartbeats: mpsc::UnboundedSender<UnconfirmedReply>,
    broker_streams: BrokerStreams,
    /// When the status of restore points was published last.
    status_at: Mono,
}

impl ActiveController {
    pub(crate) fn new(parts: Dependencies) -> (Self, ActiveControllerHandle) {
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let now = parts.clock.mono();
        let (heartbeats, to_confirm) = mpsc::unbounded_channel();
        let mut confirmer = JoinSet::new();
        confirmer.spawn(confirm_heartbeats(parts.raft.clone(), to_confirm));
        let active = ActiveController {
            heartbeats,
            confirmations: FuturesUnordered::new(),
            _confirmer: confirmer,
            leadership: Leadership::new(parts.core, parts.cluster_id, TURN_MAX + PAUSE_MIN, now),
            raft: parts.raft,
            log: parts.log,
            clock: parts.clock,
            metrics: parts.metrics,
            requests,
            waiting: BTreeMap::new(),
            last_request: 0,
            proposed_at: Mono(0),
            broker_streams: BrokerStreams::default(),
            status_at: Mono(0),
        };
        (active, ActiveControllerHandle::new(sender))
    }

    pub(crate) async fn run(mut self, stop: Shutdown) {
        let mut status = self.raft.status();
        let mut proposal: Option<Proposal> = None;
        let mut inbox = Vec::new();
        let first = status.borrow_and_update().clone();
        self.follow(&first);
        loop {
            let now = self.clock.mono();
            self.leadership.begin_turn(now);
            self.publish_status(now);
            if self.leadership.core().should_step_down(now) {
                info!(
                    "most brokers get their leases too late or not at all; another controller takes over, if there is one"
                );
                self.raft.step_down();
            }
            if proposal.is_none() {
                proposal = self.next_proposal(now);
            }
            let idle = self.leadership.idle(now, TURN_MAX);
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                (term, outcome) = concluded(&mut proposal) => {
                    proposal = None;
                    self.conclude(term, &outcome);
                }
                Some((answers, confirmed)) = self.confirmations.next() => {
                    self.answer(if confirmed { answers } else { unconfirmed(answers) });
                }
                changed = status.changed() => {
                    let now = status.borrow_and_update().clone();
                    self.follow(&now);
                    if changed.is_err() {
                        break;
                    }
                }
                1.. = self.requests.recv_many(&mut inbox, REQUESTS_MAX) => {
                    inbox.drain(..).for_each(|request| self.handle_request(request));
                }
                () = sleep(idle) => {}
            }
        }
        let answers = self.leadership.core().lost_leadership();
        self.answer(answers);
    }

    fn follow(&mut self, status: &RaftStatus) {
        let (log, now) = (&self.log, self.clock.mono());
        let before = self.leadership.term();
        let change = self.leadership.follow(status, || log.image(), now);
        if let Some(answers) = change.lost {
            info!(term = before, "no longer the active controller");
            self.answer(answers);
        }
        if change.gained {
            let index = self.leadership.core().image().index.get();
            info!(term = self.leadership.term(), index, "active controller");
        }
    }

    fn handle_request(&mut self, request: Request) {
        let now = self.clock.mono();
        match request {
            Request::Command(command, reply) => {
                self.last_request += 1;
                let id = RequestId(self.last_request);
                match self.leadership.core().enqueue(*command, id) {
                    Ok(()) => drop(self.waiting.insert(id, reply)),
                    // Sending fails only if the caller has gone, here and below.
                    Err(error) => drop(reply.send(Err(error))),
                }
            }
            Request::Heartbeat(heartbeat, reply) => {
                let answer = self.leadership.core().heartbeat(&heartbeat, now);
                self.confirm_heartbeat(answer, reply);
            }
            Request::GatewayConnected(id) => self.leadership.core().gateway_connected(id),
            Request::GatewayDisconnected(id, since) => self.leadership.core().gateway_disconnected(id, since),
            Request::Quotas(request, reply) => {
                let _ = reply.send(self.leadership.core().share_quotas(&request, now));
            }
            Request::SeenByBrokers(index, reply) => {
                let _ = reply.send(self.leadership.core().is_seen_by_brokers(index));
            }
            Request::BrokerConnected(stream) => {
                let core = self.leadership.core();
                core.broker_connected(stream.broker, stream.epoch, now);
                self.broker_streams.add(stream);
            }
            Request::BrokerDisconnected(id, commands) => {
                if self.broker_streams.remove(id, &commands) {
                    self.leadership.core().broker_disconnected(id, now);
                }
            }
            Request::RestorePointReport(id, report) => {
                self.leadership.core().restore_point_report(id, report, now);
            }
            Request::BrokerDied(id, epoch) => {
                info!(
                    broker = id.get(),
                    epoch = epoch.get(),
                    "the broker's process is gone"
                );
                self.leadership.core().broker_died(id, epoch);
            }
        }
    }

    fn next_proposal(&mut self, now: Mono) -> Option<Proposal> {
        let next = self.leadership.next_batch(now, self.clock.wall());
        self.confirm(next.answers);
        next.events.iter().for_each(|event| self.report(event));
        for command in next.commands {
            self.broker_streams.send(command);
        }
        let data = next.batch?.encode_to_vec().into();
        self.proposed_at = now;
        let (raft, term) = (self.raft.clone(), self.leadership.term());
        Some(Box::pin(async move { (term, raft.propose(term, data).await) }))
    }

    fn publish_status(&mut self, now: Mono) {
        if now.since(self.status_at) >= STATUS_INTERVAL {
            self.status_at = now;
            let status = self.leadership.core().restore_point_status(self.clock.wall());
            self.metrics.restore_points.send_replace(status);
        }
    }

    /// Sends answers that wrote no entry, such as "the topic exists", once it is certain that this node still leads. A
    /// leader that was replaced without noticing would answer from old metadata.
    fn confirm(&mut self, answers: Vec<Answer>) {
        if answers.is_empty() {
            return;
        }
        let leads = still_leads(self.raft.clone(), self.leadership.term());
        self.confirmations
            .push(Box::pin(async move { (answers, leads.await) }));
    }

    fn confirm_heartbeat(
        &self,
        reply: v1::BrokerHeartbeatReply,
        to: oneshot::Sender<v1::BrokerHeartbeatReply>,
    ) {
        let term = self.leadership.term();
        // Sending fails only if the caller has gone.
        if reply.error == 0 {
            let _ = self.heartbeats.send(UnconfirmedReply { term, reply, to });
        } else {
            let _ = to.send(reply);
        }
    }

    fn conclude(&mut self, term: u64, outcome: &Result<u64, ProposeError>) {
        let now = self.clock.mono();
        match outcome {
            Ok(_) => self.metrics.committed(now.since(self.proposed_at)),
            Err(refused @ ProposeError::TooLarge { .. }) => {
                error!(%refused, "a metadata change does not fit into one entry");
            }
            Err(_) => {}
        }
        let log = &self.log;
        let answers = self.leadership.conclude(term, outcome, || log.image(), now);
        self.answer(answers);
    }

    fn answer(&mut self, answers: Vec<Answer>) {
        for answer in answers {
            if let Some(reply) = self.waiting.remove(&answer.request) {
                // Sending fails only if the caller has gone.
                let _ = reply.send(answer.reply);
            }
        }
    }

    fn report(&self, event: &CoreEvent) {
        match event {
            CoreEvent::Fencing { broker, epoch } => {
                self.metrics.fencings.inc();
                warn!(
                    broker = broker.get(),
                    epoch = epoch.get(),
                    "fencing a silent broker"
                );
            }
            CoreEvent::BrokerStopped(id) => {
                info!(broker = id.get(), "fencing a broker in controlled shutdown");
            }
            CoreEvent::Demotion(Demotion {
                broker,
                cause: Some(cause),
                ..
            }) => {
                self.metrics.demotions.inc();
                warn!(
                    broker = broker.get(),
                    ?cause,
                    "demoting a broker because of slow or broken links"
                );
            }
            CoreEvent::Demotion(Demotion { broker, .. }) => {
                info!(broker = broker.get(), "ending the demotion of a broker");
            }
            CoreEvent::UncleanElection(partitions) => {
                let count = u64::try_from(partitions.len()).unwrap_or(u64::MAX);
                self.metrics.unclean_elections.inc_by(count);
                let named: Vec<String> = partitions
                    .iter()
                    .take(NAMED_MAX)
                    .map(ToString::to_string)
                    .collect();
                error!(count, partitions = ?named, "unclean leader election: records may be lost");
            }
            CoreEvent::LogElected { partition, outcome } => {
                warn!(%partition, %outcome, "unclean leader election has compared the logs");
            }
            CoreEvent::GatewayGone(id) => info!(gateway = %id, "the gateway is gone"),
        }
    }
}

async fn concluded(proposal: &mut Option<Proposal>) -> (u64, Result<u64, ProposeError>) {
    match proposal {
        Some(proposal) => proposal.await,
        None => std::future::pending().await,
    }
}
