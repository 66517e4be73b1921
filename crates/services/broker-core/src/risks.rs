//! Risks that the broker's tasks have noticed, for its status reports.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_proto::v1::NodeProblem;
use strom_proto::v1::node_problem::Kind;
use strom_types::Mono;

/// For each kind. Limits the size of a report.
const REPORTED_MAX: usize = 8;

struct Risk {
    detail: String,
    until: Mono,
}

/// By kind and subject, such as a partition or a directory.
#[derive(Default)]
pub struct Risks(Mutex<BTreeMap<Kind, BTreeMap<String, Risk>>>);

impl Risks {
    /// `None` ends the risk.
    pub fn set(&self, kind: Kind, subject: &str, detail: Option<String>) {
        self.set_until(kind, subject, detail, Mono(u64::MAX));
    }

    pub fn set_until(&self, kind: Kind, subject: &str, detail: Option<String>, until: Mono) {
        let mut all = self.0.lock();
        let risks = all.entry(kind).or_default();
        match detail {
            Some(detail) => risks.insert(subject.to_owned(), Risk { detail, until }),
            None => risks.remove(subject),
        };
    }

    pub fn problems(&self, now: Mono) -> Vec<NodeProblem> {
        let (mut all, mut problems) = (self.0.lock(), Vec::new());
        for (kind, risks) in &mut *all {
            risks.retain(|_, risk| now < risk.until);
            problems.extend(risks.values().take(REPORTED_MAX).map(|risk| NodeProblem {
                kind: (*kind).into(),
                path: String::new(),
                detail: risk.detail.clone(),
            }));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_risk_is_reported_until_it_ends_or_lapses() {
        let risks = Risks::default();
        risks.set(Kind::KeptLogs, "", Some("kept".to_owned()));
        for partition in 0..20 {
            let detail = Some("missing".to_owned());
            risks.set_until(Kind::MissingProducers, &partition.to_string(), detail, Mono(5));
        }
        assert_eq!(risks.problems(Mono(4)).len(), 1 + REPORTED_MAX);
        assert_eq!(risks.problems(Mono(5)).len(), 1);
        risks.set(Kind::KeptLogs, "", None);
        assert!(risks.problems(Mono(5)).is_empty());
    }
}
