//! Merges the findings that have the same cause, and puts new problems before old ones.

use std::collections::BTreeMap;

use crate::finding::{Finding, FindingKind, Severity};

/// Problems began together if their starts are less than this time apart. One may be the cause of the other, and their
/// ages are not exact enough to order them.
const TOGETHER_MS: u64 = 30_000;
/// Clients can show the problem of a node this much later, because `max.poll.interval.ms` is their longest default timeout.
const EFFECT_DELAY_MS_MAX: u64 = 300_000;
/// Merging adds evidence up to this number of sentences.
const EVIDENCE_MAX: usize = 5;
const MORE_EVIDENCE: &str = "There are more cases.";

/// Leaves one finding for each kind and cause. It has the subject and the advice of the most severe one.
pub(super) fn merged(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort_by_key(|finding| finding.severity);
    let (mut merged, mut positions) = (Vec::new(), BTreeMap::new());
    for finding in findings {
        let position = positions.entry((finding.kind, finding.cause.clone()));
        let position = *position.or_insert(merged.len());
        match merged.get_mut(position) {
            Some(first) => merge(first, finding),
            None => merged.push(finding),
        }
    }
    merged
}

fn merge(first: &mut Finding, other: Finding) {
    first.age_ms = first.age_ms.max(other.age_ms);
    first.makes_unhealthy |= other.makes_unhealthy;
    first.symptoms.extend(other.symptoms);
    first.groups.extend(other.groups);
    first.addresses.extend(other.addresses);
    for sentence in other.evidence {
        let is_known = first.evidence.contains(&sentence);
        if !is_known && first.evidence.last().is_none_or(|last| last != MORE_EVIDENCE) {
            let has_room = first.evidence.len() < EVIDENCE_MAX;
            first.evidence.push(if has_room {
                sentence
            } else {
                MORE_EVIDENCE.to_owned()
            });
        }
    }
}

/// The order of findings, whatever their age. What happens now comes before a risk that may have existed for days.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// A failure that can cause all others.
    WholeCluster,
    Failure,
    Warning,
    /// Only a notice, because an outage can look like a restart at first.
    MissingNode,
    /// A warning that hurts no client yet.
    StandingRisk,
    PastWarning,
    Notice,
    PastNotice,
    /// How the cluster is set up. It may stay so for years.
    Setup,
}

impl Urgency {
    fn of(finding: &Finding) -> Self {
        use FindingKind as K;
        use Severity::{Failure, Notice, Warning};
        match (finding.severity, finding.kind) {
            (Failure, K::Unreachable | K::NoQuorum | K::LostMetadata) => Urgency::WholeCluster,
            (Failure, _) => Urgency::Failure,
            (_, K::ResourceLimit) if finding.fails_doctor => Urgency::StandingRisk,
            (_, kind) if kind.is_about_setup() => Urgency::Setup,
            (Warning, _) if finding.is_event => Urgency::PastWarning,
            (Notice, _) if finding.is_event => Urgency::PastNotice,
            // As a warning, a damaged log has been set aside, and stays until an operator deletes it.
            (
                Warning,
                K::Balancer
                | K::DamagedBackup
                | K::DamagedLog
                | K::DisputedSetting
                | K::ExpiringCertificate
                | K::FillingDisk
                | K::IncompleteBackup
                | K::KeptLogs
                | K::MisplacedKey
                | K::NearlyFullDisk
                | K::NoRestorePoints
                | K::SafeMode
                | K::UnpinnedRestore,
            ) => Urgency::StandingRisk,
            (Warning, _) => Urgency::Warning,
            (Notice, K::BadZone | K::BadMachine | K::CutOffNode | K::BrokenLink | K::Restarting) => {
                Urgency::MissingNode
            }
            (Notice, _) => Urgency::Notice,
        }
    }
}

/// Among present warnings, a layer can cause the problems of later layers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    /// The network, a node or its storage.
    Infrastructure,
    MissingNode,
    Other,
}

struct RankedFinding {
    finding: Finding,
    urgency: Urgency,
    layer: Layer,
    /// The position that the rules have given it.
    number: usize,
    /// The best urgency and age of the finding itself and of its possible effects.
    rank: Rank,
}

type Rank = (Urgency, u64);

impl RankedFinding {
    fn new((number, finding): (usize, Finding)) -> Self {
        let urgency = Urgency::of(&finding);
        let layer = match urgency {
            Urgency::Warning if finding.kind.is_about_infrastructure() => Layer::Infrastructure,
            Urgency::MissingNode => Layer::MissingNode,
            _ => Layer::Other,
        };
        RankedFinding {
            rank: (urgency, age_ms(&finding)),
            finding,
            urgency,
            layer,
            number,
        }
    }

    /// Possible causes come first in this order, which does not depend on ages.
    fn causal_order(&self) -> (Layer, FindingKind, usize) {
        (self.layer, self.finding.kind, self.number)
    }

    /// Whether it may cause a finding of a later layer, even if they did not begin together.
    fn may_cause(&self, effect: &Self) -> bool {
        let (own_ms, effect_ms) = (age_ms(&self.finding), age_ms(&effect.finding));
        match (self.layer, effect.layer, effect.urgency) {
            (Layer::MissingNode, Layer::Other, Urgency::Warning) => true,
            (Layer::Infrastructure, Layer::Other, Urgency::Warning) => {
                self.finding.age_ms.is_none()
                    || own_ms.saturating_sub(effect_ms) < EFFECT_DELAY_MS_MAX
                    || !self.finding.groups.is_disjoint(&effect.finding.groups)
            }
            _ => false,
        }
    }
}

/// An unknown age counts as old.
fn age_ms(finding: &Finding) -> u64 {
    finding.age_ms.unwrap_or(u64::MAX)
}

/// Sorts by urgency, and then from new to old. A possible cause moves up to its first effect.
///
/// Only the differences between ages count, so the order stays the same while time passes.
pub(super) fn sorted(findings: Vec<Finding>) -> Vec<Finding> {
    let mut causes = Vec::from_iter(findings.into_iter().enumerate().map(RankedFinding::new));
    causes.sort_by_key(RankedFinding::causal_order);
    let mut ranked: Vec<RankedFinding> = Vec::new();
    // The best rank of each urgency and age. Groups are sampled together, so even thousands of them have few ages.
    let mut by_age: BTreeMap<(Urgency, u64), Rank> = BTreeMap::new();
    for mut cause in causes.into_iter().rev() {
        let (urgency, age_ms) = (cause.urgency, age_ms(&cause.finding));
        let newest = (urgency, age_ms.saturating_sub(TOGETHER_MS - 1));
        let oldest = (urgency, age_ms.saturating_add(TOGETHER_MS - 1));
        let together = by_age.range(newest..=oldest).map(|(_, rank)| *rank);
        cause.rank = together.fold(cause.rank, Ord::min);
        // Only nodes have findings in the other layers, so they are few.
        if cause.layer != Layer::Other {
            let effects = ranked.iter().filter(|effect| cause.may_cause(effect));
            cause.rank = effects.map(|effect| effect.rank).fold(cause.rank, Ord::min);
        }
        by_age.insert((urgency, age_ms), cause.rank);
        ranked.push(cause);
    }
    ranked.sort_by_key(|one| (one.rank, one.causal_order()));
    ranked.into_iter().map(|one| one.finding).collect()
}
