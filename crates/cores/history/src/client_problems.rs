//! The requests that a gateway has recently refused or throttled, by client and reason.

use std::collections::BTreeMap;

use strom_proto::v1::ClientProblem;
use strom_proto::v1::client_problem::Kind;
use strom_types::Mono;

use crate::text::cut;

/// For each kind, so that failed logins with invented names cannot displace other problems.
const PROBLEMS_MAX: usize = 50;
/// A problem has ended after three times its usual pause, within these limits.
const QUIET_MS_MIN: u64 = 20_000;
const QUIET_MS_MAX: u64 = 120_000;

/// One refused or throttled request. The fields are those of [`ClientProblem`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientEvent<'a> {
    pub kind: Kind,
    pub user: &'a str,
    pub client_id: &'a str,
    pub operation: &'a str,
    pub resource_type: &'a str,
    pub resource: &'a str,
    pub host: &'a str,
    pub detail: &'a str,
}

#[derive(Debug, Default)]
pub struct ClientProblems(BTreeMap<Kind, BTreeMap<[String; 5], Occurrences>>);

#[derive(Debug, Default)]
struct Occurrences {
    count: u64,
    first: Mono,
    last: Mono,
    host: String,
    detail: String,
}

impl Occurrences {
    fn have_ended(&self, now: Mono) -> bool {
        let usual_pause = self.last.ms_since(self.first) / self.count.max(1);
        now.ms_since(self.last) > (3 * usual_pause).clamp(QUIET_MS_MIN, QUIET_MS_MAX)
    }
}

impl ClientProblems {
    pub fn record(&mut self, now: Mono, event: ClientEvent<'_>) {
        let key = [
            event.user,
            event.client_id,
            event.operation,
            event.resource_type,
            event.resource,
        ]
        .map(cut);
        let problems = self.0.entry(event.kind).or_default();
        if problems.len() < PROBLEMS_MAX || problems.contains_key(&key) {
            let occurrences = problems.entry(key).or_insert_with(|| Occurrences {
                first: now,
                ..Occurrences::default()
            });
            (occurrences.count, occurrences.last) = (occurrences.count + 1, now);
            (occurrences.host, occurrences.detail) = (cut(event.host), cut(event.detail));
        }
    }

    /// Also forgets the problems that have ended.
    pub fn report(&mut self, now: Mono) -> Vec<ClientProblem> {
        let mut report = Vec::new();
        for (kind, problems) in &mut self.0 {
            problems.retain(|_, occurrences| !occurrences.have_ended(now));
            report.extend(problems.iter().map(|(key, occurrences)| {
                let [user, client_id, operation, resource_type, resource] = key.clone();
                ClientProblem {
                    kind: (*kind).into(),
                    user,
                    client_id,
                    operation,
                    resource_type,
                    resource,
                    host: occurrences.host.clone(),
                    detail: occurrences.detail.clone(),
                    count: occurrences.count,
                    first_ms_ago: now.ms_since(occurrences.first),
                    last_ms_ago: now.ms_since(occurrences.last),
                }
            }));
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::TEXT_CHARS_MAX;

    fn at(seconds: u64) -> Mono {
        Mono(seconds * 1_000_000_000)
    }

    fn event(kind: Kind, user: &str) -> ClientEvent<'_> {
        ClientEvent {
            kind,
            user,
            ..ClientEvent::default()
        }
    }

    #[test]
    fn a_rare_problem_is_remembered_for_longer() {
        let mut problems = ClientProblems::default();
        for second in 0..=60 {
            problems.record(at(second), event(Kind::Quota, "often"));
            if second % 15 == 0 {
                problems.record(at(second), event(Kind::Quota, "rarely"));
            }
        }
        let mut counts = |second| Vec::from_iter(problems.report(at(second)).iter().map(|one| one.count));
        assert_eq!(
            [counts(80), counts(81), counts(97)],
            [vec![61, 5], vec![5], vec![]]
        );
    }

    #[test]
    fn invented_names_displace_nothing() {
        let mut problems = ClientProblems::default();
        for number in 0..1000 {
            problems.record(at(0), event(Kind::FailedLogin, &number.to_string().repeat(300)));
        }
        problems.record(at(0), event(Kind::MissingAcl, "alice"));
        let report = problems.report(at(0));
        assert_eq!(report.len(), PROBLEMS_MAX + 1);
        assert_eq!(report[0].user.len(), TEXT_CHARS_MAX);
    }
}
