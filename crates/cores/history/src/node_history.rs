//! What the active controller knows about brokers and gateways: their last reports, and how their processes ended.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use strom_proto::v1::node_description::State;
use strom_proto::v1::{NodeDescription, NodeRun, NodeStatus};
use strom_types::Mono;

use crate::text::cut;

/// Nodes report every two seconds.
const SILENT_MS: u64 = 8_000;
/// A gateway that is gone may have been replaced by one with another name.
const GATEWAY_KEPT_MS: u64 = 300_000;
const BROKER_KEPT_MS: u64 = 7 * 86_400_000;
/// Covers several of the longest pauses that Kubernetes makes between restarts.
const RUNS_KEPT_MS: u64 = 1_800_000;
const RUNS_MAX: usize = 10;
const NODES_MAX: usize = 10_000;
const LINK_PROBLEMS_MAX: usize = 64;
const SOCKETS_MAX: usize = 16;
/// More than the registry has.
const KEYS_MAX: usize = 512;

/// Usually stays the same when the node restarts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeName {
    Broker(i32),
    Gateway {
        machine: String,
        addresses: Vec<String>,
        /// Gateways behind a load balancer advertise the same addresses, and can share a machine.
        admin_socket: String,
    },
}

impl NodeName {
    pub fn of(status: &NodeStatus) -> Self {
        let gateway = || NodeName::Gateway {
            machine: status.machine.clone(),
            addresses: status.addresses.clone(),
            admin_socket: status
                .bound_addresses
                .first()
                .map_or(admin_port(status), String::as_str)
                .to_owned(),
        };
        status.broker_id.map_or_else(gateway, NodeName::Broker)
    }
}

#[derive(Debug, Default)]
pub struct NodeHistory(BTreeMap<NodeName, NodeRecord>);

#[derive(Debug, Default)]
struct NodeRecord {
    status: NodeStatus,
    reported: Mono,
    /// Identifies the stream of the last report.
    stream: u64,
    /// The stream has ended while the node was reporting.
    has_ended: bool,
    /// With the time of their last report.
    earlier_runs: VecDeque<(Mono, NodeRun)>,
}

impl NodeHistory {
    pub fn record(&mut self, now: Mono, stream: u64, mut status: NodeStatus) {
        limit_links(&mut status);
        limit_keys(&mut status);
        status.bound_addresses.truncate(SOCKETS_MAX);
        let name = NodeName::of(&status);
        if !self.0.contains_key(&name) {
            self.forget_old(now);
            self.adopt_earlier_run(now, &name, &status);
            if self.0.len() == NODES_MAX && !self.0.contains_key(&name) {
                return;
            }
        }
        let node = self.0.entry(name).or_default();
        if node.status.incarnation != status.incarnation && !node.status.incarnation.is_empty() {
            let run = NodeRun {
                uptime_ms: node.status.uptime_ms,
                has_crashed: !node.status.is_stopping,
            };
            node.earlier_runs.truncate(RUNS_MAX - 1);
            node.earlier_runs.push_front((node.reported, run));
        }
        (node.status, node.reported, node.stream, node.has_ended) = (status, now, stream, false);
    }

    pub fn end_stream(&mut self, now: Mono, stream: u64, name: &NodeName) {
        if let Some(node) = self.0.get_mut(name).filter(|node| node.stream == stream) {
            // The connection of a process that hangs ends, too, but later.
            node.has_ended = now.ms_since(node.reported) < SILENT_MS;
        }
    }

    pub fn describe(&mut self, now: Mono) -> Vec<NodeDescription> {
        self.forget_old(now);
        self.0.values().map(|node| node.describe(now)).collect()
    }

    /// A gateway that returns under another name keeps its record.
    fn adopt_earlier_run(&mut self, now: Mono, name: &NodeName, status: &NodeStatus) {
        let candidates = self
            .0
            .iter()
            .filter(|(_, node)| is_earlier_run(node.state(now), &node.status, status));
        let best = candidates.max_by_key(|(_, node)| admin_port(&node.status) == admin_port(status));
        if let Some(node) = best
            .map(|(name, _)| name.clone())
            .and_then(|name| self.0.remove(&name))
        {
            self.0.insert(name.clone(), node);
        }
    }

    fn forget_old(&mut self, now: Mono) {
        self.0.retain(|name, node| match name {
            NodeName::Broker(_) => now.ms_since(node.reported) < BROKER_KEPT_MS,
            NodeName::Gateway { .. } => now.ms_since(node.reported) < GATEWAY_KEPT_MS,
        });
    }
}

/// Two gateways cannot run at once if they share a socket. Releases before 0.5 report only their admin port. Their
/// addresses stand in for the others, but do not prove that a silent process has ended.
fn is_earlier_run(state: State, old: &NodeStatus, new: &NodeStatus) -> bool {
    if state == State::Running || old.machine != new.machine || old.broker_id.or(new.broker_id).is_some() {
        return false;
    }
    if old.bound_addresses.is_empty() || new.bound_addresses.is_empty() {
        return admin_port(old) == admin_port(new)
            || state != State::Silent && old.addresses == new.addresses;
    }
    let collide = |one: SocketAddr, other: SocketAddr| {
        one.port() == other.port()
            && (one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified())
    };
    sockets(old).any(|socket| sockets(new).any(|other| collide(socket, other)))
}

fn sockets(status: &NodeStatus) -> impl Iterator<Item = SocketAddr> {
    status.bound_addresses.iter().filter_map(|text| text.parse().ok())
}

fn admin_port(status: &NodeStatus) -> &str {
    status.admin_address.rsplit(':').next().unwrap_or_default()
}

fn limit_keys(status: &mut NodeStatus) {
    if let Some(keys) = &mut status.configured_keys {
        keys.names = keys.names.iter().take(KEYS_MAX).map(|name| cut(name)).collect();
    }
}

fn limit_links(status: &mut NodeStatus) {
    status.rack = cut(&status.rack);
    status.link_problems.truncate(LINK_PROBLEMS_MAX);
    status.link_problems.shrink_to_fit();
    for problem in &mut status.link_problems {
        problem.error = cut(&problem.error);
        for peer in problem.peer.iter_mut().chain(&mut problem.relay) {
            peer.endpoint = cut(&peer.endpoint);
        }
    }
}

impl NodeRecord {
    fn state(&self, now: Mono) -> State {
        match self.has_ended {
            _ if self.status.is_stopping => State::Stopped,
            true => State::Crashed,
            false if now.ms_since(self.reported) >= SILENT_MS => State::Silent,
            false => State::Running,
        }
    }

    fn describe(&self, now: Mono) -> NodeDescription {
        let (reported_ms_ago, state) = (now.ms_since(self.reported), self.state(now));
        let runs = self.earlier_runs.iter().rev();
        let recent = runs.filter(|(ended, _)| now.ms_since(*ended) < RUNS_KEPT_MS);
        NodeDescription {
            status: Some(self.status.clone()),
            state: state.into(),
            reported_ms_ago,
            earlier_runs: recent.map(|(_, run)| *run).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::{LinkPeer, LinkProblem};

    use super::*;
    use crate::text::TEXT_CHARS_MAX;

    const NAME: NodeName = NodeName::Broker(1);

    fn at(seconds: u64) -> Mono {
        Mono(seconds * 1_000_000_000)
    }

    fn status(incarnation: u8, is_stopping: bool) -> NodeStatus {
        NodeStatus {
            broker_id: Some(1),
            incarnation: vec![incarnation].into(),
            is_stopping,
            ..NodeStatus::default()
        }
    }

    #[test]
    fn the_end_of_the_stream_shows_how_a_process_ended() {
        for (is_stopping, ended, state) in [
            (false, 1, State::Crashed),
            (false, 15, State::Silent),
            (true, 1, State::Stopped),
        ] {
            let mut nodes = NodeHistory::default();
            nodes.record(at(0), 7, status(1, is_stopping));
            nodes.end_stream(at(ended), 7, &NAME);
            assert_eq!(nodes.describe(at(20))[0].state(), state);
        }
    }

    #[test]
    fn the_stream_of_an_earlier_process_does_not_end_the_next_one() {
        let mut nodes = NodeHistory::default();
        nodes.record(at(0), 1, status(1, true));
        nodes.record(at(1), 2, status(2, false));
        nodes.record(at(2), 3, status(3, false));
        nodes.end_stream(at(3), 2, &NAME);
        let node = nodes.describe(at(3)).remove(0);
        assert_eq!(node.state(), State::Running);
        assert_eq!(
            Vec::from_iter(node.earlier_runs.iter().map(|run| run.has_crashed)),
            [false, true]
        );
        assert_eq!(nodes.describe(at(1802))[0].earlier_runs, []);
    }

    #[test]
    fn a_gateway_that_returns_with_another_address_is_the_same_node() {
        let gateway = |host: &str, admin: &str, is_stopping| NodeStatus {
            addresses: vec![format!("{host}:9092")],
            admin_address: admin.to_owned(),
            incarnation: host.as_bytes().to_vec().into(),
            is_stopping,
            ..NodeStatus::default()
        };
        for (is_stopping, admin, runs) in [
            (true, "10.0.0.2:9644", vec![1]),
            (true, "10.0.0.1:9645", vec![0, 0]),
            (false, "10.0.0.2:9644", vec![0, 0]),
        ] {
            let mut nodes = NodeHistory::default();
            nodes.record(at(0), 1, gateway("old", "10.0.0.1:9644", is_stopping));
            nodes.record(at(1), 2, gateway("new", admin, false));
            let described = nodes.describe(at(1));
            assert_eq!(
                Vec::from_iter(described.iter().map(|node| node.earlier_runs.len())),
                runs
            );
        }
    }

    /// Behind a load balancer, which gives all gateways one address.
    fn twin(incarnation: u8, kafka: &str, admin: &str) -> NodeStatus {
        NodeStatus {
            addresses: vec!["balancer:9092".to_owned()],
            admin_address: admin.to_owned(),
            bound_addresses: vec![admin.to_owned(), kafka.to_owned()],
            incarnation: vec![incarnation].into(),
            ..NodeStatus::default()
        }
    }

    #[test]
    fn gateways_of_one_machine_can_advertise_the_same_address() {
        let (first, mut second) = (
            twin(1, "[::]:9092", "[::]:9644"),
            twin(2, "[::]:9093", "[::]:9645"),
        );
        second.is_stopping = true;
        let mut nodes = NodeHistory::default();
        nodes.record(at(0), 1, first.clone());
        nodes.record(at(0), 2, second);
        // The second one returns with another admin port.
        nodes.record(at(1), 3, twin(3, "[::]:9093", "[::]:9646"));
        nodes.record(at(2), 1, first);
        let described = nodes.describe(at(2));
        let runs = Vec::from_iter(described.iter().map(|node| node.earlier_runs.len()));
        assert_eq!(runs, [0, 1]);
        // Both hang, and a third one starts.
        let later = at(60);
        nodes.record(later, 4, twin(4, "[::]:9094", "[::]:9647"));
        assert_eq!(nodes.describe(later).len(), 3);
    }

    #[test]
    fn only_a_gateway_with_one_of_its_sockets_takes_the_record_of_a_silent_or_crashed_one() {
        for (kafka, admin, runs) in [
            ("10.0.0.1:9092", "10.0.0.1:40001", vec![1]),
            ("10.0.0.1:9093", "10.0.0.1:9644", vec![1]),
            ("0.0.0.0:9092", "0.0.0.0:9644", vec![1]),
            ("10.0.0.1:9093", "10.0.0.1:9645", vec![0, 0]),
            ("10.0.0.2:9092", "10.0.0.2:9644", vec![0, 0]),
        ] {
            for ended in [1, 15] {
                let (mut nodes, first) = (NodeHistory::default(), twin(1, "10.0.0.1:9092", "10.0.0.1:9644"));
                nodes.record(at(0), 1, first.clone());
                nodes.end_stream(at(ended), 1, &NodeName::of(&first));
                nodes.record(at(20), 2, twin(2, kafka, admin));
                let described = nodes.describe(at(20));
                assert_eq!(
                    Vec::from_iter(described.iter().map(|node| node.earlier_runs.len())),
                    runs
                );
            }
        }
    }

    #[test]
    fn the_addresses_of_a_gateway_without_sockets_count_only_after_its_end() {
        for (has_stopped, admin, nodes_after) in [
            (true, "[::]:40002", 1),
            (false, "[::]:40002", 2),
            (false, "[::]:40001", 1),
        ] {
            let (mut nodes, mut old) = (NodeHistory::default(), twin(1, "[::]:9092", "[::]:40001"));
            old.bound_addresses.clear();
            old.is_stopping = has_stopped;
            nodes.record(at(0), 1, old);
            nodes.record(at(20), 2, twin(2, "[::]:9092", admin));
            assert_eq!(nodes.describe(at(20)).len(), nodes_after);
        }
    }

    #[test]
    fn an_upgraded_gateway_prefers_the_record_with_its_admin_port() {
        for (upgraded, other) in [("[::]:1", "[::]:2"), ("[::]:2", "[::]:1")] {
            let mut nodes = NodeHistory::default();
            let mut old = [twin(1, "", upgraded), twin(2, "", other)];
            for is_stopping in [false, true] {
                for (stream, status) in (1..).zip(&mut old) {
                    (status.bound_addresses, status.is_stopping) = (Vec::new(), is_stopping);
                    nodes.record(at(0), stream, status.clone());
                }
            }
            nodes.record(at(1), 3, twin(3, "[::]:9092", upgraded));
            let stopped = nodes.0.values().filter(|node| node.status.is_stopping);
            assert_eq!(
                Vec::from_iter(stopped.map(|node| &*node.status.admin_address)),
                [other]
            );
        }
    }

    #[test]
    fn link_problems_are_kept_within_limits() {
        let report = |problems: usize, chars: usize| {
            let text = "é".repeat(chars);
            let peer = LinkPeer {
                endpoint: text.clone(),
                ..LinkPeer::default()
            };
            let problem = LinkProblem {
                peer: Some(peer.clone()),
                relay: Some(peer),
                error: text.clone(),
                ..LinkProblem::default()
            };
            NodeStatus {
                link_problems: vec![problem; problems],
                rack: text,
                has_stepped_aside: true,
                ..NodeStatus::default()
            }
        };
        let mut nodes = NodeHistory::default();
        nodes.record(at(0), 1, report(100, 1000));
        let kept = nodes.describe(at(0)).remove(0).status;
        assert_eq!(kept, Some(report(LINK_PROBLEMS_MAX, TEXT_CHARS_MAX)));
    }

    #[test]
    fn a_gateway_that_is_gone_is_forgotten() {
        let mut nodes = NodeHistory::default();
        nodes.record(at(0), 1, NodeStatus::default());
        assert_eq!([299, 300].map(|second| nodes.describe(at(second)).len()), [1, 0]);
    }
}
