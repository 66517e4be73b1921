//! The ports of the gateway: a bootstrap port for each listener, and one port for each broker id, opened as brokers
//! join.

mod closing;
mod stepping_aside;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures::future::OptionFuture;
use strom_security::quota::QuotaKey;
use strom_settings::{HostPort, SecurityProtocol};
use strom_tasks::Shutdown;
use strom_types::BrokerId;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{debug, info, warn};

use super::bound_listener::BoundListener;
use super::connection::Connection;
use super::listener_security::{AdmittedClient, ListenerSecurity};
use super::rack_outages::close_connections_after_outages;
use super::stalls::StallDetector;
use super::unauthenticated::{LoginWatch, UnauthenticatedConnection, UnauthenticatedConnections};
use crate::coordinator_lookups::CoordinatorLookups;
use crate::gateway_state::GatewayState;
use crate::nearest_replica::{FollowerReads, Redirects};
use crate::net::{
    AcceptRate, Address, Admission, ClientStream, CloseReason, ConnectionCounts, ConnectionInfo, FileUsage,
    ReplyLimit, Throttle,
};
use crate::read_position::ReadPosition;
use crate::schema_registry::RestApi;
use crate::share_sessions::ShareSessions;

/// Pause before the gateway tries again to open a broker's port.
const PORT_RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Maximum delay of a connection whose address exceeds its quota.
const NEW_CONNECTION_WAIT_MAX: Duration = Duration::from_secs(10);
/// A connection in the reserve must begin its first request within this time, so that the reserve stays free.
const RESERVE_WAIT_MAX: Duration = Duration::from_secs(2);

/// Shared by the connections of one port.
#[derive(Clone)]
struct Port {
    /// The listener's name.
    name: Arc<str>,
    serves_schemas: bool,
    address: Arc<Address>,
    security: Arc<ListenerSecurity>,
    /// Shared by all ports of the listener.
    rate: AcceptRate,
    /// The broker to which the port belongs. `None` = the bootstrap port.
    broker: Option<BrokerId>,
    /// Triggered when the gateway stops or steps aside, or the port's broker is removed.
    stop: Shutdown,
    dismisses_clients: bool,
}

/// `None` on a listener without TLS and logins.
type LoginSlot = Option<(UnauthenticatedConnection, LoginWatch)>;

/// Accepts connections until shutdown, and then answers the requests in flight.
pub(crate) struct Listeners {
    gateway: Arc<GatewayState>,
    schema_registry: RestApi,
    counts: ConnectionCounts,
    stalls: Arc<StallDetector>,
    unauthenticated: UnauthenticatedConnections,
    /// How long connections may answer requests in flight after the stop.
    drain_max: Duration,
}

impl Listeners {
    pub(crate) fn new(gateway: Arc<GatewayState>) -> Self {
        let counts = ConnectionCounts::default();
        gateway.metrics().watch_connections(counts.clone());
        // The other half is for stopping the rest of the process.
        let stop_max = gateway.config().settings.millis("strom.shutdown.timeout.ms");
        Listeners {
            drain_max: stop_max.unwrap_or_default() / 2,
            schema_registry: RestApi::new(gateway.clone()),
            stalls: Arc::new(StallDetector::new(gateway.clone())),
            gateway,
            counts,
            unauthenticated: UnauthenticatedConnections::default(),
        }
    }

    async fn listen(self: Arc<Self>, listeners: Vec<BoundListener>, stop: Shutdown, dismisses_clients: bool) {
        let mut tasks = JoinSet::new();
        tasks.spawn(close_connections_after_outages(
            self.gateway.clone(),
            stop.clone(),
        ));
        tasks.spawn(self.stalls.clone().run(stop.clone()));
        for security in BoundListener::securities(&listeners) {
            tasks.spawn(security.watch(&stop));
        }
        for listener in listeners {
            let BoundListener {
                socket,
                bound,
                serves_schemas,
                address,
                security,
            } = listener;
            let port = Port {
                serves_schemas,
                name: address.name.as_str().into(),
                address,
                security,
                rate: AcceptRate::default(),
                broker: None,
                stop: stop.clone(),
                dismisses_clients,
            };
            if port.address.broker_ports.is_some() {
                tasks.spawn(self.clone().open_broker_ports(bound.ip(), port.clone()));
            }
            tasks.spawn(self.clone().accept(socket, port));
        }
        while let Some(ended) = tasks.join_next().await {
            // A cancelled task is normal: the runtime is shutting down.
            if let Err(error) = ended
                && error.is_panic()
            {
                resume_unwind(error.into_panic());
            }
        }
    }

    /// Opens and closes broker ports as brokers join and leave. A port that another process uses is tried again.
    async fn open_broker_ports(self: Arc<Self>, bind: IpAddr, bootstrap: Port) {
        let mut open: BTreeMap<BrokerId, Shutdown> = BTreeMap::new();
        let mut tasks = JoinSet::new();
        let mut taken = BTreeSet::new();
        let mut changes = self.gateway.metadata().changes();
        loop {
            let image = self.gateway.metadata().image();
            for broker in image.brokers().filter(|b| b.id.get() >= 0) {
                if open.contains_key(&broker.id) {
                    continue;
                }
                let (_, port) = bootstrap.address.of_broker(broker.id);
                let host = bind.to_string();
                match strom_transport::bind(&HostPort { host, port }).await {
                    Ok(socket) => {
                        info!(broker = broker.id.get(), port, "opened a broker's port");
                        taken.remove(&broker.id);
                        let stop = bootstrap.stop.child();
                        open.insert(broker.id, stop.clone());
                        let port = Port {
                            broker: Some(broker.id),
                            stop,
                            ..bootstrap.clone()
                        };
                        tasks.spawn(self.clone().accept(socket, port));
                    }
                    Err(error) if taken.insert(broker.id) => {
                        warn!(broker = broker.id.get(), port, %error, "cannot open a broker's port; trying again");
                    }
                    Err(_) => {}
                }
            }
            open.retain(|id, stop| {
                let keep = image.broker(*id).is_some();
                if !keep {
                    stop.trigger("the broker was removed");
                }
                keep
            });
            taken.retain(|id| image.broker(*id).is_some());
            tokio::select! {
                () = bootstrap.stop.cancelled() => break,
                () = sleep(PORT_RETRY_PAUSE), if !taken.is_empty() => {}
                Some(_) = tasks.join_next(), if !tasks.is_empty() => {}
                changed = changes.changed() => if changed.is_err() { break },
            }
        }
        while tasks.join_next().await.is_some() {}
    }

    async fn accept(self: Arc<Self>, socket: TcpListener, port: Port) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                () = port.stop.cancelled() => break,
                accepted = socket.accept() => accepted,
                Some(_) = connections.join_next(), if !connections.is_empty() => continue,
            };
            match accepted {
                Ok((stream, peer)) => {
                    // A dual-stack socket returns IPv4 addresses in IPv6 format.
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    let image = self.gateway.metadata().image();
                    let config = self.gateway.config();
                    let max = config.connections_max(&image, &port.name, peer.ip());
                    match self
                        .counts
                        .admit(&port.name, peer.ip(), max, FileUsage::before(&stream))
                    {
                        Ok(admission) => match admission.exceeded.as_ref().filter(|_| port.serves_schemas) {
                            Some(limit) => self.report_refusal(peer, "", limit),
                            None => {
                                let login = tokio::select! {
                                    login = self.login_slot(&port, peer.ip()) => login,
                                    () = port.stop.cancelled() => break,
                                };
                                connections.spawn(self.clone().serve(
                                    stream,
                                    peer,
                                    port.clone(),
                                    admission,
                                    login,
                                ));
                            }
                        },
                        Err(limit) => self.report_refusal(peer, "", &limit),
                    }
                    let wait = port.rate.accepted(max.per_second, self.gateway.clock().mono());
                    if !wait.is_zero() {
                        let (key, value) = ("max.connection.creation.rate", max.per_second.to_string());
                        self.gateway
                            .client_problems()
                            .record_limit(Some(peer.ip()), "", key, &value);
                        sleep(wait).await;
                    }
                }
                Err(error) => {
                    // Most likely, the process has no free file descriptors. Open connections are not affected.
                    warn!(%error, "cannot accept a connection");
                    self.gateway
                        .client_problems()
                        .record_limit(None, "", "", &error.to_string());
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
        // From now on new clients are refused, and connect to another gateway.
        drop(socket);
        while connections.join_next().await.is_some() {}
    }

    async fn login_slot(&self, port: &Port, host: IpAddr) -> LoginSlot {
        match port.security.protocol() {
            SecurityProtocol::Plaintext => None,
            _ => Some(self.unauthenticated.enter(host).await),
        }
    }

    /// Every connection keeps this future in memory, so the large steps at its start and end are boxed.
    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        port: Port,
        admission: Admission,
        login: LoginSlot,
    ) {
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%peer, %error, "cannot set TCP_NODELAY");
        }
        let (unauthenticated, watch) = login.unzip();
        let evicted = watch.map(|watch| Box::pin(watch.evicted()));
        // Each connection has its own token, because they would contend for a shared one.
        let stop = port.stop.child();
        let (mut info, is_refused) = (None, AtomicBool::new(admission.exceeded.is_some()));
        let served = async {
            let watched = self
                .stalls
                .watch(stream.as_raw_fd(), peer.ip(), port.name.clone());
            let admitted = tokio::select! {
                () = stop.cancelled() => return CloseReason::Stopped,
                admitted = Box::pin(self.accept_client(stream, peer, &port, &stop)) => admitted,
            };
            match admitted {
                Ok(client) if port.serves_schemas => {
                    watched.end_handshake(None);
                    Box::pin(self.schema_registry.serve(client.1, client.0, unauthenticated)).await
                }
                Ok(client) => {
                    let gateway = self.gateway.clone();
                    let mut connection =
                        Box::new(Connection::new(gateway, client.0, client.1, unauthenticated));
                    info = Some(connection.info());
                    watched.end_handshake(info.clone());
                    if admission.exceeded.is_some() {
                        if let Err(closed) = Box::pin(connection.expect_tool()).await {
                            return closed;
                        }
                        is_refused.store(false, Relaxed);
                    }
                    connection.serve(&stop, &watched).await
                }
                Err(closed) => self.audit_handshake(peer, &port.address.name, closed),
            }
        };
        let drain_ended = async {
            stop.cancelled().await;
            // While the port stays open, nothing is urgent enough to drop a reply.
            port.stop.cancelled().await;
            sleep(self.drain_max).await;
        };
        let closed = tokio::select! {
            closed = served => closed,
            () = drain_ended => CloseReason::Stopped,
            closed = reserve_expiry(&is_refused) => closed,
            Some(()) = OptionFuture::from(evicted) => CloseReason::Evicted,
        };
        if let Some(info) = info.as_ref().filter(|_| stop.is_triggered()) {
            Box::pin(info.share_sessions.end_for_restart()).await;
        }
        match admission.exceeded.as_ref().filter(|_| is_refused.load(Relaxed)) {
            Some(limit) => self.report_refusal(peer, closed.refused_client_id(), limit),
            None => self.report_close(peer, &port.name, info.as_deref(), &closed),
        }
    }

    /// Applies the connection quota, and then runs the TLS handshake.
    async fn accept_client(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        port: &Port,
        stop: &Shutdown,
    ) -> Result<Box<(ConnectionInfo, ClientStream)>, CloseReason> {
        let wait = self.gateway.connection_delay(peer.ip());
        if wait > NEW_CONNECTION_WAIT_MAX {
            return Err(CloseReason::TooManyNew);
        }
        if !wait.is_zero() {
            let key = QuotaKey::ConnectionCreationRate.name();
            self.gateway
                .client_problems()
                .record_limit(Some(peer.ip()), "", key, "");
            sleep(wait).await;
        }
        let local = stream.local_addr();
        let AdmittedClient {
            stream,
            login,
            server_name,
        } = port
            .security
            .admit(stream, peer.ip(), self.gateway.handshake_permits())
            .await?;
        let server_name = server_name.as_deref();
        let hosts = port.address.broker_hosts.as_ref();
        let named_broker = port.broker.or_else(|| hosts?.broker(server_name?));
        let info = ConnectionInfo {
            peer,
            opened: self.gateway.clock().mono(),
            stop: stop.clone(),
            is_dismissed: port.dismisses_clients,
            listener: port.address.as_reached(server_name, local),
            protocol: port.security.protocol(),
            login,
            software: Default::default(),
            activity: Default::default(),
            broker: named_broker.or(port.address.own_broker()),
            read_position: ReadPosition::default(),
            reply_limit: ReplyLimit::default(),
            follower_reads: FollowerReads::default(),
            redirects: Redirects::default(),
            coordinator_lookups: CoordinatorLookups::default(),
            throttle: Throttle::default(),
            share_sessions: ShareSessions::default(),
        };
        Ok(Box::new((info, stream)))
    }
}

/// Completes if a connection in the reserve has not turned out to be a tool in time.
async fn reserve_expiry(is_refused: &AtomicBool) -> CloseReason {
    if is_refused.load(Relaxed) {
        Box::pin(sleep(RESERVE_WAIT_MAX)).await;
    }
    if !is_refused.load(Relaxed) {
        pending::<()>().await;
    }
    CloseReason::TooManyOpen {
        client_id: String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_of_future<F>(
        _: impl Fn(Arc<Listeners>, TcpStream, SocketAddr, Port, Admission, LoginSlot) -> F,
    ) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_task_of_a_connection_is_small() {
        let bytes = size_of_future(Listeners::serve);
        assert!(bytes <= 4096, "{bytes}");
    }
}
