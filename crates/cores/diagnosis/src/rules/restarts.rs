//! Nodes that restart again and again.

use strom_proto::v1::node_description::State;
use strom_proto::v1::{NodeDescription, NodeStatus};

use crate::finding::FindingKind::RestartLoop;
use crate::finding::Severity::{Failure, Warning};
use crate::finding::{Finding, Subject};
use crate::text::duration;

/// A node that was stopped is expected back within this time.
pub(super) const RESTART_MS_MAX: u64 = 120_000;
const RESTARTS_MIN: usize = 3;
/// After a run of this length, the loop is an event. That ends once the node has also run twice as long as before.
const STABLE_MS_MIN: u64 = 30_000;

/// Whether a node was stopped on purpose, and is still expected back.
pub(super) fn was_just_stopped(node: &NodeDescription) -> bool {
    node.state() == State::Stopped && node.reported_ms_ago < RESTART_MS_MAX
}

/// `name` starts a sentence.
pub(super) fn restart_loop(
    name: &str,
    subject: Subject,
    node: &NodeDescription,
    status: &NodeStatus,
) -> Option<Finding> {
    let runs = &node.earlier_runs;
    // The first run may have been long. Those after it show whether the node was restarted on purpose.
    let later = runs.iter().skip(1).rev();
    let short = Vec::from_iter(later.take_while(|run| run.has_crashed || run.uptime_ms < RESTART_MS_MAX));
    let is_planned = node.state() == State::Stopped && status.uptime_ms >= RESTART_MS_MAX;
    let longest_ms = short.iter().map(|run| run.uptime_ms).max()?;
    let is_stable = status.uptime_ms > STABLE_MS_MIN.max(longest_ms.saturating_mul(2));
    let restarts = short.len() + 1;
    if restarts < RESTARTS_MIN || is_stable || is_planned {
        return None;
    }
    let (severity, now) = match node.state() {
        State::Running => (
            Warning,
            format!("It has now been running for {}.", duration(status.uptime_ms)),
        ),
        _ => (
            Failure,
            format!("It has now been down for {}.", duration(node.reported_ms_ago)),
        ),
    };
    let (ending, advice) = match short.iter().any(|run| run.has_crashed) {
        true => (
            "It ended without a shutdown",
            "Read the end of its last log, and check whether it was killed for lack of memory.",
        ),
        false => (
            "It was asked to stop",
            "Find out what stops it, such as a failing liveness probe.",
        ),
    };
    let mut finding = Finding::new(
        severity,
        RestartLoop,
        subject,
        format!("{name} restarts again and again"),
    )
    .evidence(format!(
        "It has restarted {restarts} times. {ending}, after {} at most.",
        duration(longest_ms)
    ))
    .evidence(now);
    finding.is_event = severity == Warning && status.uptime_ms > STABLE_MS_MIN;
    // An event has happened at the last start. The pauses between the runs are unknown.
    let earlier = short.iter().filter(|_| !finding.is_event);
    let uptimes = earlier.map(|run| run.uptime_ms).chain([status.uptime_ms]);
    let age_ms = uptimes.fold(node.reported_ms_ago, u64::saturating_add);
    Some(finding.advice(advice).since(age_ms))
}
