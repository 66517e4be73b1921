//! Incidents of clients whose requests a gateway refuses.

use strom_proto::v1::ClientProblem;
use strom_proto::v1::client_problem::Kind;

use super::{causes, healthy, status};
use crate::{Facts, diagnose};

fn refused(kind: Kind, resource: &str, first_ms_ago: u64) -> Facts {
    let mut facts = healthy();
    status(&mut facts, 3).client_problems.push(ClientProblem {
        kind: kind.into(),
        user: "User:app".to_owned(),
        operation: "READ".to_owned(),
        resource_type: "TOPIC".to_owned(),
        resource: resource.to_owned(),
        count: 9,
        first_ms_ago,
        ..ClientProblem::default()
    });
    facts
}

#[test]
fn no_acl_with_a_wildcard_is_suggested() {
    let command = |name| {
        diagnose(&refused(Kind::MissingAcl, name, 0))
            .remove(0)
            .command
            .unwrap()
    };
    assert!(command("orders").starts_with("strom acl add"));
    assert_eq!(command("*"), "strom acl list");
}

#[test]
fn a_missing_topic_is_named_once_it_has_been_missing_for_a_while() {
    assert_eq!(causes(&refused(Kind::UnknownTopic, "ordres", 2_000)), [""; 0]);
    assert_eq!(
        causes(&refused(Kind::UnknownTopic, "ordres", 12_000)),
        ["Notice: The topic ordres does not exist, but a client keeps asking for it"]
    );
}
