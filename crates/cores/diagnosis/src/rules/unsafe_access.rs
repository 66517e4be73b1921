//! Settings of gateways that give clients more access than the operator may expect, with one finding for all gateways.

use std::collections::BTreeSet;

use strom_proto::v1::NodeStatus;
use strom_proto::v1::node_description::State;
use strom_proto::v1::node_problem::Kind;

use super::gateways::{gateway_name, reports};
use crate::facts::Facts;
use crate::finding::FindingKind::UnsafeAccess;
use crate::finding::Severity::Warning;
use crate::finding::{Finding, Subject};
use crate::text::{listed, sentence};

const EVIDENCE_MAX: usize = 5;
const OTHERS_HAVE_AUTHORIZER: &str = "other gateways have an authorizer";

/// The kind of problem that gateways report, the cause and the advice.
const PROBLEMS: [(Kind, &str, &str); 6] = [
    (
        Kind::NoAuthorizer,
        "Gateways without an authorizer allow everything",
        "Check that `strom acl list` has the rights of all clients, because the others will be refused. Then set \
         authorizer.class.name and super.users on all gateways, and restart them.",
    ),
    (
        Kind::PublicIssuer,
        "Anyone can get a token from the identity provider and log in",
        "Set strom.oauthbearer.required.claims, such as hd=example.com for Google or repository_owner=example for GitHub \
         Actions, and restart the gateways.",
    ),
    (
        Kind::SigningClient,
        "Clients have certificates with which they can log in as any user",
        "Give them X.509 version 3 certificates with CA:FALSE (`openssl req -addext basicConstraints=critical,CA:FALSE`). \
         Then remove the old certificates from the truststore, or replace the authority that has signed them.",
    ),
    (
        Kind::UnreservedUsers,
        "Tokens can get the rights of users with a password",
        "Set strom.oauthbearer.reserved.users=password_users, and restart the gateways. If these users log in both ways on \
         purpose, set it to password_super_users instead.",
    ),
    (
        Kind::UnverifiedClaim,
        "Gateways accept tokens that may be meant for other services",
        "Set sasl.oauthbearer.expected.issuer, and restart the gateways. If no audience is expected, setting one refuses all \
         current tokens. So first restart the gateways with sasl.oauthbearer.allow.unverified.audience=true, and let the \
         provider add an audience. When the older tokens have expired, restart them with \
         sasl.oauthbearer.expected.audience. In between, tokens for any service are accepted, and this finding is gone.",
    ),
    (
        Kind::IgnoredClass,
        "Gateways allow what Java classes would deny",
        "Strom cannot load Java classes. Deny with ACLs what they have denied. Then remove the keys, and restart the gateways.",
    ),
];

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let running = reports(facts).filter(|(node, _)| node.state() == State::Running);
    let gateways = Vec::from_iter(running.map(|(_, status)| status));
    let has_authorizer = gateways.iter().any(|status| status.has_authorizer == Some(true));
    for (kind, cause, advice) in PROBLEMS {
        let (mut names, mut details) = (BTreeSet::new(), BTreeSet::new());
        for status in &gateways {
            let mut own = reported(status, kind);
            if kind == Kind::NoAuthorizer && has_authorizer && status.has_authorizer == Some(false) {
                own.push(OTHERS_HAVE_AUTHORIZER);
            }
            names.extend((!own.is_empty()).then(|| gateway_name(facts, status)));
            details.extend(own);
        }
        if !names.is_empty() {
            let mut finding = Finding::new(Warning, UnsafeAccess, Subject::Cluster, cause)
                .evidence(format!("This concerns {}.", listed(&names)))
                .advice(advice)
                .names(names);
            finding
                .evidence
                .extend(details.into_iter().take(EVIDENCE_MAX).map(sentence));
            findings.push(finding);
        }
    }
}

fn reported(status: &NodeStatus, kind: Kind) -> Vec<&str> {
    let problems = status.problems.iter().filter(|problem| problem.kind() == kind);
    problems.map(|problem| problem.detail.as_str()).collect()
}
