//! Proof that no controller leads. Then no controller can have fenced this broker, and its lease stays valid without
//! an acknowledged heartbeat.

use std::collections::BTreeMap;

use strom_types::Mono;

/// The last time at which each controller provably did not lead: it refused a connection, so its process had ended,
/// or it replied that it neither leads nor knows a leader. A missing reply proves nothing.
///
/// If there is a proof for every controller, it counts like a heartbeat that was sent at the earliest of these times,
/// provided that the lease is still valid when the last proof arrives. A controller that fences this broker later
/// must have become the leader after that time, and a new leader gives every broker a full session. So a broker that
/// cannot reach the controllers stops serving when its lease ends, but a broker whose controllers have lost their
/// majority continues.
#[derive(Debug, Default)]
pub(super) struct NoLeaderProof {
    not_leading_at: BTreeMap<String, Option<Mono>>,
}

impl NoLeaderProof {
    /// Sets the endpoints of the controllers that may lead.
    pub(super) fn follow(&mut self, endpoints: &[String]) {
        let known = std::mem::take(&mut self.not_leading_at);
        let seen = |endpoint: &String| (endpoint.clone(), known.get(endpoint).copied().flatten());
        self.not_leading_at = endpoints.iter().map(seen).collect();
    }

    /// Records when a controller provably did not lead. `None` = it may lead.
    pub(super) fn record(&mut self, endpoint: &str, at: Option<Mono>) {
        if let Some(not_leading_at) = self.not_leading_at.get_mut(endpoint) {
            *not_leading_at = at;
        }
    }

    /// No controller led at this time, so any later leader was elected after it.
    pub(super) fn since(&self) -> Option<Mono> {
        let all: Option<Vec<Mono>> = self.not_leading_at.values().copied().collect();
        all?.into_iter().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_controller_needs_a_proof_and_the_earliest_time_counts() {
        let endpoints = ["a:1".to_owned(), "b:1".to_owned(), "c:1".to_owned()];
        let mut no_leader = NoLeaderProof::default();
        no_leader.follow(&endpoints);
        no_leader.record("a:1", Some(Mono(30)));
        no_leader.record("b:1", Some(Mono(10)));
        no_leader.record("unknown:1", Some(Mono(20)));
        assert_eq!(no_leader.since(), None, "nothing is known of c");
        no_leader.record("c:1", Some(Mono(20)));
        assert_eq!(no_leader.since(), Some(Mono(10)));
        no_leader.record("b:1", None);
        assert_eq!(no_leader.since(), None, "b may lead again");
        assert_eq!(NoLeaderProof::default().since(), None);
    }

    #[test]
    fn an_added_controller_needs_a_proof_too() {
        let endpoints =
            |names: &[&str]| -> Vec<String> { names.iter().map(|name| (*name).to_owned()).collect() };
        let mut no_leader = NoLeaderProof::default();
        no_leader.follow(&endpoints(&["a:1", "b:1"]));
        no_leader.record("a:1", Some(Mono(10)));
        no_leader.record("b:1", Some(Mono(20)));
        no_leader.follow(&endpoints(&["b:1", "c:1"]));
        assert_eq!(no_leader.since(), None, "nothing is known of c");
        no_leader.record("c:1", Some(Mono(30)));
        assert_eq!(no_leader.since(), Some(Mono(20)), "a has left");
    }
}
