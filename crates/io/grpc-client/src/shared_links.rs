//! What the roles of a process share with its [`LinkMonitor`](crate::LinkMonitor), and with the service that answers pings.

use std::sync::Arc;

use strom_links::{LinkReport, Topology};
use strom_locks::RwLock;
use strom_proto::v1;
use strom_types::Mono;
use tokio::sync::watch;

/// The part of a broker in pings.
pub trait BrokerLinks: Send + Sync {
    fn answer(&self, grantee: Option<v1::Grantee>) -> v1::BrokerPingReply;
    /// Receives the reply of another broker, which may be a grant.
    fn answered(&self, sent_at: Mono, reply: &v1::BrokerPingReply);
}

/// The part of a controller in pings and tunnels.
pub trait ControllerLinks: Send + Sync {
    fn answer(&self) -> v1::ControllerPingReply;
    fn is_controller(&self, endpoint: &str) -> bool;
}

#[derive(Default)]
pub struct SharedLinks {
    pub(crate) topology: watch::Sender<Arc<Topology>>,
    pub(crate) report: watch::Sender<LinkReport>,
    pub(crate) grantee: watch::Sender<v1::Grantee>,
    pub(crate) broker: RwLock<Option<Arc<dyn BrokerLinks>>>,
    pub(crate) controller: RwLock<Option<Arc<dyn ControllerLinks>>>,
}

impl SharedLinks {
    pub fn set_broker(&self, broker: Arc<dyn BrokerLinks>) {
        *self.broker.write() = Some(broker);
    }

    pub fn set_controller(&self, controller: Arc<dyn ControllerLinks>) {
        *self.controller.write() = Some(controller);
    }

    /// It changes at most once in each round of pings.
    pub fn report(&self) -> watch::Receiver<LinkReport> {
        self.report.subscribe()
    }

    /// Pings all brokers at once.
    pub fn ask_for_grants(&self, grantee: v1::Grantee) {
        self.grantee.send_replace(grantee);
    }

    pub fn answer(&self, ping: v1::PingRequest) -> v1::PingReply {
        v1::PingReply {
            sent_at: ping.sent_at,
            broker: self
                .broker
                .read()
                .as_ref()
                .map(|broker| broker.answer(ping.grantee)),
            controller: self
                .controller
                .read()
                .as_ref()
                .map(|controller| controller.answer()),
            padding: ping.padding,
        }
    }

    /// Whether a tunnel through this process may lead to `endpoint`. It never leads outside the cluster.
    pub fn may_relay_to(&self, endpoint: &str) -> bool {
        let controller = self.controller.read();
        controller
            .as_ref()
            .is_some_and(|controller| controller.is_controller(endpoint))
            || (self.broker.read().is_some() && self.topology.borrow().peers.contains_key(endpoint))
    }
}
