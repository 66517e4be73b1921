//! The routes of this process's connections, by endpoint.

use std::collections::BTreeMap;

use strom_links::{Peer, Topology};
use strom_transport::Route;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct PeerRoutes {
    by_endpoint: BTreeMap<String, RoleRoutes>,
}

/// Both have the same value. The connections to a broker can break without those to the controller in its process.
#[derive(Default)]
struct RoleRoutes {
    controller: watch::Sender<Route>,
    broker: watch::Sender<Route>,
}

impl PeerRoutes {
    fn of(&mut self, endpoint: &str) -> &RoleRoutes {
        self.by_endpoint.entry(endpoint.to_owned()).or_default()
    }

    pub(crate) fn subscribe(&mut self, endpoint: &str, is_for_controller: bool) -> watch::Receiver<Route> {
        let routes = self.of(endpoint);
        let route = if is_for_controller {
            &routes.controller
        } else {
            &routes.broker
        };
        route.subscribe()
    }

    /// Breaks all connections to the endpoint.
    pub(crate) fn set(&mut self, endpoint: &str, route: Route) {
        let routes = self.of(endpoint);
        routes.controller.send_replace(route.clone());
        routes.broker.send_replace(route);
    }

    /// Breaks the connections to brokers that have just been fenced or demoted. Their calls may hang, and another
    /// broker can answer them now.
    pub(crate) fn follow(&mut self, before: &Topology, now: &Topology) {
        let standing = |peer: Option<&Peer>| peer?.live_broker().map(|broker| (broker.epoch, broker.demoted));
        self.by_endpoint.retain(|endpoint, routes| {
            let [before, after] = [before, now].map(|topology| standing(topology.peers.get(endpoint)));
            if before.is_some_and(|(epoch, _)| after != before && after != Some((epoch, false))) {
                routes.broker.send_modify(|_| {});
            }
            now.peers.contains_key(endpoint) || !routes.controller.is_closed() || !routes.broker.is_closed()
        });
    }
}

#[cfg(test)]
mod tests {
    use strom_links::PeerBroker;
    use strom_types::{BrokerEpoch, BrokerId};

    use super::*;

    fn topology((fenced, demoted): (bool, bool)) -> Topology {
        let broker = PeerBroker {
            id: BrokerId(1),
            epoch: BrokerEpoch(1),
            rack: None,
            fenced,
            demoted,
        };
        let peer = Peer {
            broker: Some(broker),
            ..Peer::default()
        };
        Topology {
            peers: [("b:1".to_owned(), peer)].into(),
            ..Topology::default()
        }
    }

    #[test]
    fn only_the_connections_to_a_broker_that_has_lost_its_leaderships_break() {
        let (healthy, fenced, demoted) = ((false, false), (true, false), (false, true));
        for (before, after, breaks) in [
            (healthy, fenced, true),
            (healthy, demoted, true),
            (demoted, fenced, true),
            (healthy, healthy, false),
            (demoted, healthy, false),
            (fenced, demoted, false),
        ] {
            let mut routes = PeerRoutes::default();
            let receivers = [false, true].map(|is_for_controller| routes.subscribe("b:1", is_for_controller));
            routes.follow(&topology(before), &topology(after));
            assert_eq!(
                receivers.map(|route| route.has_changed().unwrap()),
                [breaks, false]
            );
        }
    }
}
