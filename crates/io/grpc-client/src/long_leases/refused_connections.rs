//! Decides whether a refused connection proves that a controller's process has ended.
//!
//! When a pod is replaced, DNS returns its old IP address for a while. Another pod may get this address and refuse the
//! connection, although the controller runs elsewhere. Such an address is silent between its two owners. The address of
//! a killed process refuses connections at once.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::Duration;

use strom_transport::Endpoint;
use strom_types::Mono;

use super::WrongNode;

/// Twice the time for which the DNS of Kubernetes caches an address.
const STALE_NAME_MAX: Duration = Duration::from_secs(60);
/// After this time, an attempt has probably sent its first packet again, and reached the address's next owner.
const PROMPT_MAX: Duration = Duration::from_millis(900);

#[derive(Debug, Default)]
pub struct RefusedConnections {
    /// The endpoints that may not lead to their controller.
    doubts: BTreeMap<String, Doubt>,
}

#[derive(Debug)]
struct Doubt {
    at: Mono,
    /// `None` if no node has replied.
    wrong_node: Option<WrongNode>,
}

impl RefusedConnections {
    /// The controller has responded, so its name leads to it again.
    pub fn reached(&mut self, endpoint: &str) {
        self.doubts.remove(endpoint);
    }

    /// Another node has responded. If that node stops, a refused connection proves nothing about the controller.
    /// Returns `false` if the endpoint is already known to lead to this node.
    pub fn misdirected(&mut self, endpoint: &str, to: WrongNode, now: Mono) -> bool {
        let wrong_node = Some(to);
        let earlier = self
            .doubts
            .insert(endpoint.to_owned(), Doubt { at: now, wrong_node });
        earlier.is_none_or(|earlier| earlier.wrong_node != wrong_node)
    }

    /// Records an attempt that began at `asked` and has failed `now`, with an `error` if no connection was made.
    /// Returns a time at which the controller provably did not run.
    pub fn failed(
        &mut self,
        endpoint: &str,
        error: Option<ErrorKind>,
        asked: Mono,
        now: Mono,
    ) -> Option<Mono> {
        let is_unreachable = matches!(
            error,
            Some(ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)
        );
        // With TLS, another service at the address fails the handshake.
        let is_other_service = error == Some(ErrorKind::AddrNotAvailable);
        if (is_unreachable || is_other_service || now.since(asked) > PROMPT_MAX) && can_move(endpoint) {
            let silent = Doubt {
                at: now,
                wrong_node: None,
            };
            self.doubts.insert(endpoint.to_owned(), silent);
        }
        self.doubts
            .retain(|_, doubt| asked.since(doubt.at) < STALE_NAME_MAX);
        // A process removes the file of its unix socket when it stops.
        let is_refused = matches!(error, Some(ErrorKind::ConnectionRefused | ErrorKind::NotFound));
        (is_refused && !self.doubts.contains_key(endpoint)).then_some(asked)
    }
}

/// Whether the endpoint has the name of another host.
fn can_move(endpoint: &str) -> bool {
    endpoint.parse::<Endpoint>().is_ok_and(|endpoint| {
        !endpoint.is_local()
            && matches!(&endpoint, Endpoint::Tcp(address) if address.host.parse::<IpAddr>().is_err())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "controller-0.example:9190";
    const REFUSED: Option<ErrorKind> = Some(ErrorKind::ConnectionRefused);

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn a_killed_process_is_recognized_at_once() {
        let mut connections = RefusedConnections::default();
        assert_eq!(
            connections.failed(POD, Some(ErrorKind::ConnectionReset), at(1), at(1)),
            None
        );
        assert_eq!(connections.failed(POD, REFUSED, at(1), at(1)), Some(at(1)));
    }

    #[test]
    fn a_name_that_was_silent_may_lead_to_another_pod() {
        for (error, began) in [(None, 0), (Some(ErrorKind::HostUnreachable), 2), (REFUSED, 1)] {
            let mut connections = RefusedConnections::default();
            assert_eq!(connections.failed(POD, error, at(began), at(2)), None);
            assert_eq!(connections.failed(POD, REFUSED, at(61), at(61)), None);
            assert_eq!(connections.failed(POD, REFUSED, at(62), at(62)), Some(at(62)));
        }
    }

    #[test]
    fn the_end_of_the_wrong_node_proves_nothing() {
        let mut connections = RefusedConnections::default();
        connections.misdirected(POD, WrongNode::OtherCluster, at(2));
        assert_eq!(connections.failed(POD, REFUSED, at(61), at(61)), None);
        assert_eq!(connections.failed(POD, REFUSED, at(62), at(62)), Some(at(62)));
    }

    #[test]
    fn a_name_that_has_led_to_another_service_proves_nothing() {
        let mut connections = RefusedConnections::default();
        connections.failed(POD, Some(ErrorKind::AddrNotAvailable), at(0), at(0));
        assert_eq!(connections.failed(POD, REFUSED, at(1), at(1)), None);
    }

    #[test]
    fn a_wrong_node_is_reported_once_even_if_the_name_was_silent_before() {
        let mut connections = RefusedConnections::default();
        connections.failed(POD, None, at(0), at(2));
        assert!(connections.misdirected(POD, WrongNode::OtherCluster, at(3)));
        assert!(!connections.misdirected(POD, WrongNode::OtherCluster, at(4)));
    }

    #[test]
    fn fixed_addresses_and_names_that_respond_again_are_trusted() {
        let mut connections = RefusedConnections::default();
        let endpoints = [
            "192.0.2.1:9190",
            "[2001:db8::1]:9190",
            "localhost:9190",
            "unix:///c.sock",
            POD,
        ];
        for endpoint in endpoints {
            connections.failed(endpoint, None, at(0), at(2));
        }
        connections.reached(POD);
        for endpoint in endpoints {
            assert_eq!(
                connections.failed(endpoint, REFUSED, at(3), at(3)),
                Some(at(3)),
                "{endpoint}"
            );
        }
    }
}
