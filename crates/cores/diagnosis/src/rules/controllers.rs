//! A quorum without a leader, and controllers that are down or have no vote.

use super::restarts::RESTART_MS_MAX;
use super::witnesses::controller_answers_pings;
use crate::facts::{Facts, QuorumFacts};
use crate::finding::FindingKind::{ControllerDown, CutOffNode, NoQuorum, NonVotingController, Restarting};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, sentence};

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    match &facts.quorum {
        QuorumFacts::Unknown => {}
        QuorumFacts::NoLeader { error, gateway } => findings.push(
            Finding::new(
                Failure,
                NoQuorum,
                Subject::Controllers,
                "The controllers have lost their quorum",
            )
            .evidence("The server answers, but it reaches no active controller.")
            .evidence(sentence(error))
            .symptom("Topics cannot be created or changed, and no leader can be elected.")
            .advice("Start the controllers that are down. A majority must run and reach each other. If most of their disks are \
                 lost, run strom cluster recover.")
            .command("strom quorum status")
            .since(gateway.without_quorum_ms),
        ),
        QuorumFacts::Active { voters, silent } => {
            let spare = (voters.saturating_sub(1) / 2).saturating_sub(silent.len());
            let since_election = (!facts.nodes.nodes.is_empty()).then_some(facts.nodes.observed_ms);
            for (id, silent_ms) in silent {
                let silent_ms = silent_ms.or(since_election);
                let finding = match silent_ms.is_some_and(|ms| controller_answers_pings(facts, *id, ms)) {
                    true => cut_off_voter(*id),
                    false => silent_voter(*id, silent_ms),
                };
                findings.push(finding.since(silent_ms).symptom(format!("{spare} more of the {voters} controllers may fail.")));
            }
            findings.extend(
                facts
                    .observers
                    .iter()
                    .map(|id| observer(*id, *voters, facts.observers.len())),
            );
        }
    }
}

/// It is a warning if the cluster has the controllers to tolerate a failure, but does not.
fn observer(id: i32, voters: usize, observers: usize) -> Finding {
    let tolerated = voters.saturating_sub(1) / 2;
    let severity = if tolerated == 0 && voters + observers >= 3 {
        Warning
    } else {
        Notice
    };
    let cause = format!("Controller {id} runs, but has no vote in the quorum");
    Finding::new(severity, NonVotingController, Subject::Controllers, cause)
        .evidence(
            "It is an observer. Listing it in strom.controller.bootstrap does not change an existing quorum.",
        )
        .symptom(match voters {
            1 => "The cluster cannot make changes while its only voter is down.".to_owned(),
            _ => format!("{tolerated} of the {voters} voters may fail."),
        })
        .advice("Make it a voter. If you have removed it from the quorum, stop it.")
        .command(format!("strom quorum add {id}"))
}

fn cut_off_voter(id: i32) -> Finding {
    let cause = format!("Controller {id} runs, but is cut off from the active controller");
    let mut finding = Finding::new(Warning, CutOffNode, Subject::Controllers, cause);
    finding.controller = Some(id);
    finding
        .evidence(
            "It answers the pings of most other nodes, but the active controller does not hear from it.",
        )
        .advice(
            "Check the firewall rules and routes between the controllers. If they are right, read its log.",
        )
        .command("strom quorum status")
}

/// Controllers do not report why they stop.
fn silent_voter(id: i32, silent_ms: Option<u64>) -> Finding {
    let mut finding = match silent_ms {
        Some(..RESTART_MS_MAX) => Finding::new(
            Notice,
            Restarting,
            Subject::Controllers,
            format!("Controller {id} is down or cut off, and may be restarting"),
        ),
        _ => Finding::new(
            Failure,
            ControllerDown,
            Subject::Controllers,
            format!("Controller {id} is down, or is cut off from the network"),
        ),
    };
    finding.controller = Some(id);
    let since = silent_ms.map_or_else(
        || "since the last election".to_owned(),
        |ms| format!("for {}", duration(ms)),
    );
    finding
        .evidence(format!("The active controller has not heard from it {since}."))
        .advice(format!(
            "Start it, or restart it if it hangs. If it runs, check its network. If its disk was lost, start it with an empty one, and run `strom quorum replace {id}`."
        ))
        .command("strom quorum status")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observers_are_a_warning_if_their_votes_would_tolerate_a_failure() {
        for (voters, observers, severity) in [
            (1, vec![1, 2], Warning),
            (2, vec![2], Warning),
            (1, vec![1], Notice),
            (3, vec![3], Notice),
        ] {
            let silent = [].into();
            let facts = Facts {
                quorum: QuorumFacts::Active { voters, silent },
                observers: observers.iter().copied().collect(),
                ..Facts::default()
            };
            let found = crate::diagnose(&facts)
                .into_iter()
                .map(|one| (one.severity, one.command));
            let expected = observers
                .iter()
                .map(|id| (severity, Some(format!("strom quorum add {id}"))));
            assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
        }
    }
}
