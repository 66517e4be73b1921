//! Unsafe settings that gateways report.

use strom_proto::v1::NodeProblem;
use strom_proto::v1::node_description::State;
use strom_proto::v1::node_problem::Kind;

use super::{GATEWAY, causes, healthy, status};
use crate::{Facts, FindingKind, diagnose};

const SECOND_GATEWAY: &str = "10.0.0.2:9092";

/// The gateways are the nodes 3 and 4.
fn with_two_gateways() -> Facts {
    let mut facts = healthy();
    facts.nodes.nodes.push(facts.nodes.nodes[3].clone());
    status(&mut facts, 4).addresses = vec![SECOND_GATEWAY.to_owned()];
    facts
}

#[test]
fn gateways_with_the_same_unsafe_setting_share_a_finding_that_fails_no_check() {
    for kind in [
        Kind::NoAuthorizer,
        Kind::IgnoredClass,
        Kind::SigningClient,
        Kind::PublicIssuer,
        Kind::UnverifiedClaim,
        Kind::UnreservedUsers,
    ] {
        let mut facts = with_two_gateways();
        for node in [3, 4] {
            status(&mut facts, node).problems.push(NodeProblem {
                kind: kind.into(),
                detail: "detail".to_owned(),
                ..NodeProblem::default()
            });
        }
        let [finding] = &diagnose(&facts)[..] else {
            panic!("{kind:?}: {:?}", causes(&facts))
        };
        assert_eq!(finding.kind, FindingKind::UnsafeAccess);
        assert_eq!(finding.names, [GATEWAY, SECOND_GATEWAY]);
        assert_eq!(finding.evidence[1..], ["Detail."]);
        assert!(!finding.makes_unhealthy && !finding.fails_doctor);
    }
}

#[test]
fn a_gateway_needs_an_authorizer_if_another_one_has_it() {
    let mut facts = with_two_gateways();
    let mut open_gateways = |first, second, state: State| {
        status(&mut facts, 3).has_authorizer = first;
        status(&mut facts, 4).has_authorizer = second;
        facts.nodes.nodes[4].state = state.into();
        let findings = diagnose(&facts).into_iter();
        let unsafe_access = findings.filter(|finding| finding.kind == FindingKind::UnsafeAccess);
        Vec::from_iter(unsafe_access.flat_map(|finding| finding.names))
    };
    assert_eq!(
        open_gateways(Some(true), Some(false), State::Running),
        [SECOND_GATEWAY]
    );
    assert_eq!(open_gateways(Some(true), Some(false), State::Stopped), [""; 0]);
    assert_eq!(open_gateways(Some(true), None, State::Running), [""; 0]);
    assert_eq!(open_gateways(Some(false), Some(false), State::Running), [""; 0]);
}
