//! Selects the controller to call: the last known leader, or another one after a failure.

use strom_proto::convert::error_code;
use strom_types::ErrorCode;

use crate::CallError;

#[derive(Clone, Debug)]
pub struct LeaderSearch {
    endpoints: Vec<String>,
    target: String,
}

impl LeaderSearch {
    /// `endpoints` are those of all controllers. The search begins with the first.
    pub fn new(endpoints: Vec<String>) -> Self {
        LeaderSearch {
            target: endpoints.first().cloned().unwrap_or_default(),
            endpoints,
        }
    }

    pub fn target(&self) -> &str {
        &self.target
    }

    /// Call this when a call to `called` has failed. It switches to another controller, unless the leader itself
    /// refused the call.
    pub fn failed(&mut self, called: &str, error: &CallError) {
        if error.is_of_leader() {
            return;
        }
        let leader = match error {
            CallError::Refused(error) if error_code(error.code) == ErrorCode::NotController => {
                error.leader_endpoint.as_str()
            }
            _ => "",
        };
        self.switch(called, leader);
    }

    /// Sets the endpoints of all controllers.
    pub fn follow(&mut self, endpoints: Vec<String>) {
        self.endpoints = endpoints;
    }

    /// Switches from `failed` to the `leader`, or to the next controller if that is empty. Does nothing if `failed`
    /// is no longer the target.
    pub fn switch(&mut self, failed: &str, leader: &str) {
        if self.target != failed {
            return;
        }
        self.target = if leader.is_empty() {
            next_after(&self.endpoints, failed)
        } else {
            leader.to_owned()
        };
    }
}

/// The endpoint after `current`. The last is followed by the first.
pub(crate) fn next_after(endpoints: &[String], current: &str) -> String {
    let at = endpoints.iter().position(|endpoint| endpoint == current);
    let next = at.map_or(0, |at| at + 1) % endpoints.len().max(1);
    endpoints.get(next).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use strom_proto::v1::ServiceError;

    use super::*;

    fn search() -> LeaderSearch {
        LeaderSearch::new(vec!["a:1".into(), "b:1".into()])
    }

    #[test]
    fn a_hint_wins_over_the_list() {
        let mut search = search();
        search.switch("a:1", "c:1");
        assert_eq!(search.target(), "c:1");
        search.switch("a:1", "");
        assert_eq!(search.target(), "c:1", "an old failure changes nothing");
        search.switch("c:1", "");
        assert_eq!(search.target(), "a:1");
    }

    #[test]
    fn the_search_leaves_a_silent_controller_but_not_a_leader_that_refuses() {
        let mut search = search();
        let refused = |code: ErrorCode| {
            CallError::Refused(ServiceError {
                code: code as i32,
                leader_endpoint: "b:1".into(),
                ..Default::default()
            })
        };
        search.failed("a:1", &refused(ErrorCode::PolicyViolation));
        assert_eq!(search.target(), "a:1");
        let lost = CallError::Indeterminate {
            target: "a:1".into(),
            reason: "no answer".into(),
        };
        search.failed("a:1", &lost);
        assert_eq!(search.target(), "b:1");
        search.failed("b:1", &refused(ErrorCode::NotController));
        assert_eq!(
            search.target(),
            "b:1",
            "its hint names itself, since it has just become the leader"
        );
    }
}
