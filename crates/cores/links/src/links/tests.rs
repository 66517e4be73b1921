//! Tests of the links of a gateway with three brokers and three controllers.

use strom_types::{BrokerEpoch, BrokerId, NodeId};

use super::*;
use crate::GatewayStance;
use crate::topology::PeerBroker;

const QUICK: Option<u64> = Some(1);
const SLOW: Option<u64> = Some(450);

struct Gateway {
    links: Links,
    now: Mono,
    paths: BTreeMap<(String, PathId), PathRoute>,
    reroutes: Vec<(String, Option<PathRoute>)>,
    pings: usize,
}

fn topology(brokers: i32) -> Topology {
    let broker = |id| Peer {
        broker: Some(PeerBroker {
            id: BrokerId(id),
            epoch: BrokerEpoch(1),
            rack: None,
            fenced: false,
            demoted: false,
        }),
        ..Peer::default()
    };
    let controller = |id| Peer {
        broker: None,
        has_controller: true,
        controller_id: Some(NodeId(id)),
    };
    let brokers = (0..brokers).map(|id| (format!("b{id}"), broker(id)));
    Topology {
        index: MetadataOffset(9),
        cluster_id: "ours".into(),
        has_pings: true,
        peers: brokers
            .chain((0..3).map(|id| (format!("c{id}"), controller(id))))
            .collect(),
    }
}

fn reply_of(peer: &Peer, sent_at: Mono) -> v1::PingReply {
    v1::PingReply {
        sent_at: sent_at.0,
        broker: peer.broker.as_ref().map(|broker| v1::BrokerPingReply {
            cluster_id: "ours".into(),
            broker_id: broker.id.get(),
            broker_epoch: broker.epoch.get(),
            contact_age_ms: Some(0),
            ..Default::default()
        }),
        controller: peer.has_controller.then(|| v1::ControllerPingReply {
            cluster_id: "ours".into(),
            node_id: peer.controller_id.map_or(0, NodeId::get),
            has_quorum: true,
        }),
        ..Default::default()
    }
}

impl Gateway {
    fn new(topology: Topology) -> Self {
        let mut gateway = Gateway {
            links: Links::new(LinkTimes::default(), true),
            now: Mono(0),
            paths: BTreeMap::new(),
            reroutes: Vec::new(),
            pings: 0,
        };
        gateway.links.follow(Arc::new(topology), BTreeSet::new());
        gateway.run(4, |_, _| QUICK);
        gateway
    }

    /// `network` returns the round-trip time in milliseconds, or `None` if the ping is lost.
    fn run(&mut self, rounds: u32, network: impl Fn(&str, (PathId, &PathRoute)) -> Option<u64>) {
        for _ in 0..rounds {
            self.now = self.now + LinkTimes::default().round;
            for (endpoint, effect) in self.links.round(self.now) {
                match effect {
                    LinkEffect::Open(id, route) => drop(self.paths.insert((endpoint, id), route)),
                    LinkEffect::Close(id) => drop(self.paths.remove(&(endpoint, id))),
                    LinkEffect::Reroute(route) => self.reroutes.push((endpoint, route)),
                    LinkEffect::Ping(id) => {
                        self.pings += 1;
                        if let Some(millis) = network(&endpoint, (id, &self.paths[&(endpoint.clone(), id)])) {
                            self.answer(&endpoint, id, millis);
                        }
                    }
                }
            }
        }
    }

    fn answer(&mut self, endpoint: &str, id: PathId, millis: u64) {
        let reply = reply_of(&self.links.topology().peers[endpoint], self.now);
        let at = self.now + Duration::from_millis(millis);
        if let Some(LinkEffect::Reroute(route)) = self.links.answered(at, endpoint, id, &reply) {
            self.reroutes.push((endpoint.to_owned(), route));
        }
    }

    /// The changes of routes since the last call: `direct`, `none`, or the first letter of the relay.
    fn changes(&mut self) -> Vec<String> {
        let describe = |(endpoint, route)| match route {
            None => format!("{endpoint} none"),
            Some(PathRoute::Direct) => format!("{endpoint} direct"),
            Some(PathRoute::Tunnel(relay)) => format!("{endpoint} {}", &relay[..1]),
        };
        self.reroutes.drain(..).map(describe).collect()
    }

    fn report(&self) -> LinkReport {
        self.links.report(self.now)
    }

    fn states(&self) -> Vec<State> {
        self.report()
            .problems
            .iter()
            .map(v1::LinkProblem::state)
            .collect()
    }
}

/// Only the direct path to `b0` has this round-trip time.
fn link_to_b0(millis: Option<u64>) -> impl Fn(&str, (PathId, &PathRoute)) -> Option<u64> {
    move |to, (_, route)| {
        if to == "b0" && *route == PathRoute::Direct {
            millis
        } else {
            QUICK
        }
    }
}

fn all_paths_to(peers: &str, millis: Option<u64>) -> impl Fn(&str, (PathId, &PathRoute)) -> Option<u64> {
    move |to, _| if to.starts_with(peers) { millis } else { QUICK }
}

#[test]
fn a_tunnel_bypasses_a_link_before_it_is_bad_and_ends_30_s_after_the_repair() {
    for fault in [None, SLOW] {
        let mut gateway = Gateway::new(topology(3));
        gateway.run(5, link_to_b0(fault));
        assert_eq!(gateway.changes(), ["b0 b"]);
        gateway.run(100, link_to_b0(fault));
        assert_eq!(
            (gateway.states(), gateway.report().bad_brokers),
            (vec![State::Bypassed], vec![])
        );
        gateway.run(20, |_, _| QUICK);
        assert_eq!(gateway.states(), [State::Bypassed]);
        gateway.run(1, |_, _| QUICK);
        assert!(gateway.states().is_empty());
        gateway.run(39, |_, _| QUICK);
        assert!(gateway.changes().is_empty());
        gateway.run(1, |_, _| QUICK);
        assert_eq!(gateway.changes(), ["b0 direct"]);
        assert_eq!((gateway.states(), gateway.paths.len()), (vec![], 6));
    }
}

#[test]
fn a_flapping_link_is_bypassed_once() {
    for (down, up) in [(1, 1), (2, 2), (3, 8), (8, 20)] {
        let mut gateway = Gateway::new(topology(3));
        for _ in 0..10 {
            gateway.run(down, link_to_b0(None));
            gateway.run(up, link_to_b0(QUICK));
        }
        assert_eq!(gateway.changes(), ["b0 b"], "{down} {up}");
    }
}

#[test]
fn short_interruptions_are_reported_if_they_repeat() {
    let states_after = |interruptions, up| {
        let mut gateway = Gateway::new(topology(3));
        for _ in 0..interruptions {
            gateway.run(2, all_paths_to("b0", None));
            gateway.run(up, |_, _| QUICK);
        }
        let (states, bad_brokers) = (gateway.states(), gateway.report().bad_brokers);
        gateway.run(20, |_, _| QUICK);
        assert_eq!((gateway.changes(), gateway.states()), (vec![], vec![]));
        assert_eq!(bad_brokers, []);
        states
    };
    assert_eq!(states_after(3, 6), []);
    assert_eq!(states_after(4, 6), [State::Flapping]);
    assert_eq!(states_after(10, 30), []);
}

#[test]
fn a_peer_that_is_slow_or_paused_gets_no_tunnel() {
    let mut gateway = Gateway::new(topology(3));
    for _ in 0..10 {
        gateway.run(5, all_paths_to("b0", None));
        gateway.run(1, |_, _| QUICK);
        gateway.run(3, all_paths_to("b0", SLOW));
        gateway.run(3, |_, _| QUICK);
    }
    assert_eq!((gateway.changes(), gateway.states()), (vec![], vec![State::Slow]));
    assert!(!gateway.report().bad_brokers[0].is_silent);
}

#[test]
fn calls_to_a_silent_peer_fail_until_it_answers() {
    let mut gateway = Gateway::new(topology(3));
    gateway.run(100, all_paths_to("b0", None));
    assert_eq!(
        (gateway.changes(), gateway.states()),
        (vec!["b0 none".to_owned()], vec![State::Silent])
    );
    assert!(gateway.report().bad_brokers[0].is_silent && gateway.paths.len() <= 6 + 1 + RELAYS_TRIED);
    gateway.run(20, |_, _| QUICK);
    assert_eq!(
        (gateway.changes(), gateway.states()),
        (vec!["b0 direct".to_owned()], vec![])
    );
}

#[test]
fn connections_that_hang_are_replaced() {
    let mut gateway = Gateway::new(topology(3));
    gateway.run(5, |to, (id, _)| (to != "b0" || id != PathId(1)).then_some(1));
    assert_eq!(gateway.changes(), ["b0 direct"]);
}

#[test]
fn another_relay_replaces_one_that_has_gone() {
    let mut gateway = Gateway::new(topology(3));
    gateway.run(9, link_to_b0(None));
    let relay = gateway.reroutes.remove(0).1.unwrap();
    gateway.run(5, |to, path| {
        link_to_b0(None)(to, path).filter(|_| *path.1 != relay)
    });
    assert_eq!(gateway.changes(), ["b0 b"]);
}

#[test]
fn a_controller_relays_only_to_controllers() {
    let mut gateway = Gateway::new(topology(3));
    gateway.run(20, |to, (_, route)| match route {
        PathRoute::Direct => (to == "c1").then_some(1),
        PathRoute::Tunnel(_) => QUICK,
    });
    assert_eq!(
        gateway.changes(),
        ["c0 c", "c2 c", "b0 none", "b1 none", "b2 none"]
    );
}

#[test]
fn controllers_with_unknown_ids_relay_to_each_other() {
    let mut known = topology(0);
    known
        .peers
        .values_mut()
        .for_each(|peer| peer.controller_id = None);
    let mut gateway = Gateway::new(known);
    gateway.run(20, |to, (_, route)| {
        (to != "c0" || *route != PathRoute::Direct).then_some(1)
    });
    assert_eq!(gateway.changes(), ["c0 c"]);
}

#[test]
fn a_gateway_steps_aside_while_it_has_lost_the_brokers() {
    let stances = |gateway: &Gateway| [true, false].map(|other| GatewayStance::new(&gateway.report(), other));
    let mut gateway = Gateway::new(topology(3));
    gateway.now = gateway.now + Duration::from_secs(60);
    gateway.run(5, all_paths_to("b", None));
    assert_eq!(
        stances(&gateway),
        [GatewayStance::Serving; 2],
        "its own pause does not count"
    );
    gateway.run(1, all_paths_to("b", None));
    assert_eq!(
        stances(&gateway),
        [GatewayStance::SteppedAside, GatewayStance::LastResort]
    );
    gateway.run(6, |_, _| None);
    assert_eq!(stances(&gateway), [GatewayStance::SteppedAside; 2]);
    gateway.run(20, |_, _| Some(2_000));
    assert_eq!(
        stances(&gateway),
        [GatewayStance::SteppedAside, GatewayStance::LastResort],
        "slow contact does not bring it back"
    );
    gateway.run(4, |_, _| QUICK);
    assert_eq!(stances(&gateway), [GatewayStance::Serving; 2]);
}

#[test]
fn a_gateway_steps_aside_if_no_broker_answers_within_a_second() {
    for (millis, has_lost_brokers) in [(900, false), (1_700, true)] {
        let mut gateway = Gateway::new(topology(3));
        gateway.run(8, |_, _| Some(millis));
        assert_eq!(gateway.report().has_lost_brokers, has_lost_brokers, "{millis} ms");
    }
}

#[test]
fn a_gateway_stays_aside_while_its_links_are_mostly_down() {
    let mut gateway = Gateway::new(topology(3));
    let mut flap = |down, up| {
        gateway.run(down, |_, _| None);
        gateway.run(up, |_, _| QUICK);
        gateway.report().has_lost_brokers
    };
    assert_eq!([(); 6].map(|()| flap(1, 2)), [false; 6]);
    assert!(!flap(0, 12));
    assert_eq!([(); 4].map(|()| flap(3, 2)), [false, true, true, true]);
    assert!(!flap(0, 2));
}

#[test]
fn the_last_live_broker_of_a_large_cluster_is_a_steady_contact() {
    let mut topology = topology(100);
    let brokers = topology
        .peers
        .values_mut()
        .filter_map(|peer| peer.broker.as_mut());
    brokers.skip(1).for_each(|broker| broker.fenced = true);
    let mut gateway = Gateway::new(topology);
    gateway.run(20, |to, _| (to == "b0").then_some(1));
    assert!(!gateway.report().has_lost_brokers);
}

#[test]
fn demoted_brokers_are_no_contact_but_a_quorum_without_brokers_is() {
    let has_lost_brokers = |change: fn(&mut PeerBroker), silent| {
        let mut topology = topology(2);
        topology
            .peers
            .values_mut()
            .filter_map(|peer| peer.broker.as_mut())
            .for_each(change);
        let mut gateway = Gateway::new(topology);
        gateway.run(20, all_paths_to(silent, None));
        gateway.report().has_lost_brokers
    };
    assert!(has_lost_brokers(
        |broker| broker.demoted = broker.id.get() == 0,
        "b1"
    ));
    assert!(!has_lost_brokers(|broker| broker.fenced = true, "b"));
}

#[test]
fn a_gateway_with_slow_links_steps_aside_only_beside_a_demoted_broker() {
    let has_lost_brokers = |demoted: &str, near: &[&str]| {
        let mut topology = topology(3);
        if let Some(peer) = topology.peers.get_mut(demoted) {
            peer.broker.as_mut().unwrap().demoted = true;
        }
        let mut gateway = Gateway::new(topology);
        gateway.run(20, |to, (_, route)| {
            match near.contains(&to) && *route == PathRoute::Direct {
                true => QUICK,
                false => SLOW,
            }
        });
        gateway.report().has_lost_brokers
    };
    assert!(has_lost_brokers("b0", &["b0"]));
    assert!(!has_lost_brokers("b0", &["b0", "b1"]));
    assert!(!has_lost_brokers("b0", &[]));
    assert!(!has_lost_brokers("none", &["b0"]));
}

#[test]
fn only_the_expected_node_counts() {
    let topology = topology(3);
    let counts = |endpoint, reply| {
        let reply = topology.verified(endpoint, reply);
        reply.broker.is_some() || reply.controller.is_some()
    };
    for (called, answers, is_right) in [
        ("b0", "b0", true),
        ("b0", "b1", false),
        ("c0", "c1", false),
        ("b0", "c0", false),
    ] {
        assert_eq!(
            counts(called, reply_of(&topology.peers[answers], Mono(0))),
            is_right
        );
    }
    let mut foreign = reply_of(&topology.peers["b0"], Mono(0));
    foreign.broker.as_mut().unwrap().cluster_id = "theirs".into();
    assert!(!counts("b0", foreign));
}

#[test]
fn pings_need_their_feature_level_and_are_rarer_in_a_large_cluster() {
    let old = Gateway::new(Topology {
        has_pings: false,
        ..topology(3)
    });
    assert_eq!((old.pings, old.report()), (0, LinkReport::default()));
    for (brokers, per_round) in [(97, PINGS_PER_ROUND), (397, 400 / PERIOD_ROUNDS_MAX)] {
        let mut large = Gateway::new(topology(brokers));
        large.pings = 0;
        for _ in 0..20 {
            large.run(1, |_, _| QUICK);
            assert_eq!(large.report().without_quorum, None);
        }
        assert_eq!(large.pings, 20 * per_round);
    }
}
