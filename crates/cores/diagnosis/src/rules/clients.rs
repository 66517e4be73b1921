//! Clients that suffer: their requests are refused, throttled, fail or wait, or their connections are closed.

mod advice;
mod connections;
mod errors;
mod known_causes;
mod refusals;
mod reports;

use strom_proto::v1::client_problem::Kind;

use self::reports::ProblemReport;
use crate::facts::Facts;
use crate::finding::Finding;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let (mut failures, mut closures, mut refused) = (Vec::new(), Vec::new(), Vec::new());
    for (gateway, reported_ms_ago) in facts.current_statuses() {
        for problem in &gateway.client_problems {
            let reports = match problem.kind() {
                Kind::Unknown => continue,
                Kind::Error if errors::lacks_topic(facts, problem) => &mut refused,
                Kind::Error | Kind::Waiting | Kind::Abandoned => &mut failures,
                Kind::ConnectionLimit | Kind::ClosedConnection => &mut closures,
                Kind::FailedLogin
                | Kind::MissingAcl
                | Kind::RecordTooLarge
                | Kind::InvalidRecord
                | Kind::Quota
                | Kind::UnknownTopic => &mut refused,
            };
            reports.push(ProblemReport {
                gateway,
                problem,
                reported_ms_ago,
            });
        }
    }
    errors::add(facts, failures, findings);
    findings.extend(connections::findings(facts, closures));
    findings.extend(refusals::findings(refused));
}
