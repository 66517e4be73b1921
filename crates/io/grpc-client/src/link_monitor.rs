//! Sends the pings of a process, and carries out what `strom_links::Links` decides.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind};

use bytes::Bytes;
use prometheus_client::collector::Collector;
use strom_links::{LinkEffect, LinkTimes, Links, PathFailure, PathId, PathRoute, Peer};
use strom_proto::v1;
use strom_proto::v1::links_client::LinksClient;
use strom_tasks::{Clock, Shutdown};
use strom_transport::{Connector, Route, WrongServer};
use strom_types::{Identity, Mono};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info, warn};

use crate::link_metrics::LinkMetrics;
use crate::{Peers, tunnel};

/// More than a packet of Ethernet. The first ping of a connection has it, and then every fourth one.
static PADDING: [u8; 2048] = [0; 2048];
const PADDED_EVERY: u32 = 4;
const REPLY_BYTES_MAX: usize = 16 * 1024;
/// Further pings of a path that hangs are dropped.
const PINGS_QUEUED: usize = 8;
const OUTCOMES_QUEUED: usize = 1024;

type PathKey = (String, PathId);
type Outcome = (PathKey, Result<v1::PingReply, PathFailure>);
type BoxError = Box<dyn Error + Send + Sync>;

/// Each process with a broker or a gateway runs one, on the control runtime.
pub struct LinkMonitor {
    peers: Peers,
    clock: Clock,
    links: Links,
    paths: BTreeMap<PathKey, PingStream>,
    /// They outlive the paths, because they remember which addresses they have left.
    connectors: BTreeMap<String, Connector>,
    outcomes: (mpsc::Sender<Outcome>, mpsc::Receiver<Outcome>),
}

struct PingStream {
    pings: mpsc::Sender<v1::PingRequest>,
    sent: u32,
    _task: AbortOnDropHandle<()>,
}

impl LinkMonitor {
    pub fn new(peers: Peers, clock: Clock, has_tunnels: bool) -> Self {
        LinkMonitor {
            peers,
            clock,
            links: Links::new(LinkTimes::default(), has_tunnels),
            paths: BTreeMap::new(),
            connectors: BTreeMap::new(),
            outcomes: mpsc::channel(OUTCOMES_QUEUED),
        }
    }

    pub fn metrics(&self) -> impl Collector + use<> {
        LinkMetrics(self.peers.links().report())
    }

    pub async fn run(mut self, stop: Shutdown) {
        let mut topology = self.peers.links().topology.subscribe();
        let mut grantee = self.peers.links().grantee.subscribe();
        topology.mark_changed();
        let mut rounds = interval(LinkTimes::default().round);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Ok(()) = topology.changed() => {
                    let topology = topology.borrow_and_update().clone();
                    self.peers.links().identified.write().retain(|at| topology.peers.contains_key(at));
                    self.connectors.retain(|at, _| topology.peers.contains_key(at));
                    let effects = self.links.follow(topology, self.peers.local_endpoints());
                    self.carry_out_all(effects);
                }
                Some(outcome) = self.outcomes.1.recv() => self.record(outcome),
                Ok(()) = grantee.changed() => self.ask_for_grants(*grantee.borrow_and_update()),
                _ = rounds.tick() => self.round(),
            }
        }
    }

    fn round(&mut self) {
        let now = self.clock.mono();
        let own = self.peers.links().answer(ping(now));
        self.links.record_contact(now, &own);
        let effects = self.links.round(now);
        self.carry_out_all(effects);
        let report = self.links.report(now);
        self.peers.links().report.send_if_modified(|known| {
            let is_new = *known != report;
            *known = report;
            is_new
        });
    }

    fn ask_for_grants(&self, grantee: v1::Grantee) {
        let request = v1::PingRequest {
            grantee: Some(grantee),
            ..ping(self.clock.mono())
        };
        let paths = self.links.paths_to_brokers();
        for stream in paths.filter_map(|(endpoint, path)| self.paths.get(&(endpoint.clone(), path))) {
            let _ = stream.pings.try_send(request.clone());
        }
    }

    fn record(&mut self, ((endpoint, path), outcome): Outcome) {
        let reply = match outcome {
            Ok(reply) => self.links.topology().verified(&endpoint, reply),
            Err(failure) => {
                debug!(
                    endpoint,
                    reason = failure.reason,
                    "a connection for pings has failed"
                );
                return self.links.failed(&endpoint, path, failure);
            }
        };
        let identified = &self.peers.links().identified;
        if (reply.broker.is_some() || reply.controller.is_some()) && !identified.read().contains(&endpoint) {
            identified.write().insert(endpoint.clone());
        }
        if let Some((own, other)) = self
            .peers
            .links()
            .broker
            .read()
            .as_ref()
            .zip(reply.broker.as_ref())
        {
            own.answered(Mono(reply.sent_at), other);
        }
        if let Some(effect) = self.links.answered(self.clock.mono(), &endpoint, path, &reply) {
            self.carry_out(endpoint, effect);
        }
    }

    fn carry_out_all(&mut self, effects: Vec<(String, LinkEffect)>) {
        for (endpoint, effect) in effects {
            self.carry_out(endpoint, effect);
        }
    }

    fn carry_out(&mut self, endpoint: String, effect: LinkEffect) {
        match effect {
            LinkEffect::Open(path, route) => self.open((endpoint, path), &route),
            LinkEffect::Close(path) => drop(self.paths.remove(&(endpoint, path))),
            LinkEffect::Ping(path) => {
                let mut request = ping(self.clock.mono());
                let Some(stream) = self.paths.get_mut(&(endpoint, path)) else {
                    return;
                };
                if stream.sent % PADDED_EVERY == 0 {
                    request.padding = Bytes::from_static(&PADDING);
                }
                stream.sent = stream.sent.wrapping_add(1);
                let _ = stream.pings.try_send(request);
            }
            LinkEffect::Reroute(route) => {
                match &route {
                    Some(PathRoute::Direct) => info!(endpoint, "new connections to a node are direct"),
                    Some(PathRoute::Tunnel(relay)) => {
                        warn!(endpoint, relay, "bypassing the link to a node with a tunnel");
                    }
                    None => warn!(endpoint, "a node answers no pings; calls to it fail"),
                }
                let route = route.map_or(Route::Closed, |route| self.route(&endpoint, &route));
                self.peers.set_route(&endpoint, route);
            }
        }
    }

    fn connector(&mut self, endpoint: &str) -> Result<Connector, BoxError> {
        if let Some(known) = self.connectors.get(endpoint) {
            return Ok(known.clone());
        }
        let connector = self.peers.connector(endpoint)?;
        self.connectors.insert(endpoint.to_owned(), connector.clone());
        Ok(connector)
    }

    fn route(&mut self, endpoint: &str, route: &PathRoute) -> Route {
        match route {
            PathRoute::Direct => Route::Direct,
            PathRoute::Tunnel(relay) => {
                // Any node may be the relay, since TLS in the tunnel ends at the peer.
                let relay = self.connector(relay);
                relay.map_or(Route::Closed, |relay| tunnel::through(relay, endpoint.to_owned()))
            }
        }
    }

    fn open(&mut self, key: PathKey, route: &PathRoute) {
        let route = watch::Sender::new(self.route(&key.0, route)).subscribe();
        let expected = self
            .links
            .topology()
            .peers
            .get(&key.0)
            .map(identities)
            .unwrap_or_default();
        let connector = self
            .connector(&key.0)
            .map(|connector| connector.expecting(expected));
        let (pings, requests) = mpsc::channel(PINGS_QUEUED);
        let (outcomes, own) = (self.outcomes.0.clone(), key.clone());
        let task = tokio::spawn(async move {
            let Err(error) = match connector {
                Ok(connector) => exchange(connector.with_route(route), requests, &own, &outcomes).await,
                Err(error) => Err(error),
            };
            let _ = outcomes.send((own, Err(failure(&*error)))).await;
        });
        let stream = PingStream {
            pings,
            sent: 0,
            _task: AbortOnDropHandle::new(task),
        };
        self.paths.insert(key, stream);
    }
}

/// One of them is enough: a process can restart without its broker, which stays in the metadata.
fn identities(peer: &Peer) -> Vec<Identity> {
    let broker = peer.broker.as_ref().map(|broker| Identity::Broker(broker.id));
    let controller = peer.has_controller.then_some(Identity::Controller);
    broker.into_iter().chain(controller).collect()
}

fn ping(now: Mono) -> v1::PingRequest {
    v1::PingRequest {
        sent_at: now.0,
        ..v1::PingRequest::default()
    }
}

async fn exchange(
    connector: Connector,
    requests: mpsc::Receiver<v1::PingRequest>,
    key: &PathKey,
    outcomes: &mpsc::Sender<Outcome>,
) -> Result<!, BoxError> {
    let mut stub = LinksClient::new(connector.connect().await?).max_decoding_message_size(REPLY_BYTES_MAX);
    let mut replies = stub.ping(ReceiverStream::new(requests)).await?.into_inner();
    loop {
        let reply = replies.message().await?.ok_or("the node has ended the pings")?;
        outcomes.send((key.clone(), Ok(reply))).await?;
    }
}

/// The innermost error names the cause.
fn failure(error: &(dyn Error + 'static)) -> PathFailure {
    let cause = std::iter::successors(Some(error), |&error| error.source()).last();
    let cause = cause.unwrap_or(error);
    let io_error = cause.downcast_ref::<io::Error>();
    let kind = io_error.map(io::Error::kind);
    // Calls then fail at once, and succeed as soon as the right node has the address.
    let is_wrong_server = io_error
        .and_then(io::Error::get_ref)
        .is_some_and(|inner| inner.is::<WrongServer>());
    let status = cause.downcast_ref::<tonic::Status>();
    PathFailure {
        reason: status.map_or_else(|| cause.to_string(), |status| status.message().to_owned()),
        is_refused: is_wrong_server
            || matches!(kind, Some(ErrorKind::ConnectionRefused | ErrorKind::NotFound)),
    }
}
