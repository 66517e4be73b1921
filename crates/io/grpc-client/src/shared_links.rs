//! What the roles of a process share with its [`LinkMonitor`](crate::LinkMonitor), and with the service that answers pings.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_links::{LinkReport, Topology};
use strom_locks::RwLock;
use strom_proto::v1;
use strom_transport::Endpoint;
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
    /// The endpoints at which the expected node has answered a ping.
    pub(crate) identified: RwLock<BTreeSet<String>>,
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

    /// Where a tunnel to `endpoint` leads through this process. It never leads outside the cluster, whatever address a
    /// broker registers. Nor does it lead to a Unix socket, whose callers need no certificate.
    pub fn relay_target(&self, endpoint: &str) -> Option<Endpoint> {
        let controller = self.controller.read();
        let is_node = controller
            .as_ref()
            .is_some_and(|controller| controller.is_controller(endpoint))
            || (self.broker.read().is_some() && self.identified.read().contains(endpoint));
        endpoint
            .parse()
            .ok()
            .filter(|address| is_node && matches!(address, Endpoint::Tcp(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Silent;

    impl BrokerLinks for Silent {
        fn answer(&self, _: Option<v1::Grantee>) -> v1::BrokerPingReply {
            v1::BrokerPingReply::default()
        }

        fn answered(&self, _: Mono, _: &v1::BrokerPingReply) {}
    }

    #[test]
    fn a_broker_relays_only_to_tcp_addresses_of_identified_nodes() {
        let links = SharedLinks::default();
        links
            .identified
            .write()
            .extend(["node:1", "unix:///node"].map(String::from));
        assert_eq!(links.relay_target("node:1"), None, "a gateway is no relay");
        links.set_broker(Arc::new(Silent));
        let targets = ["node:1", "node:2", "unix:///node"].map(|endpoint| links.relay_target(endpoint));
        assert_eq!(targets, [Some(Endpoint::tcp("node", 1)), None, None]);
    }
}
