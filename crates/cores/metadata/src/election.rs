//! Leader election with the order of candidates from KIP-966.

use strom_types::BrokerId;

/// The input of an election. `replicas` is in assignment order.
#[derive(Clone, Copy, Debug)]
pub struct Candidates<'a> {
    pub replicas: &'a [BrokerId],
    pub isr: &'a [BrokerId],
    pub elr: &'a [BrokerId],
    pub last_known_elr: &'a [BrokerId],
    /// Replicas that started on an empty disk and were not in sync since.
    pub started_empty: &'a [BrokerId],
    /// Replicas that started empty and must not lead. They are being added, and all other replicas have more records.
    pub incomplete: &'a [BrokerId],
    /// The current leader, which stays if possible.
    pub current: Option<BrokerId>,
    /// The first replica replaces the current leader, if possible.
    pub prefer_first: bool,
    /// Allows a leader that may lack committed records, if there is no other candidate.
    pub allow_unclean: bool,
}

/// The list that the leader was chosen from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ElectionKind {
    InSync,
    Eligible,
    /// Committed records may be lost.
    Unclean,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ElectedLeader {
    pub leader: BrokerId,
    pub kind: ElectionKind,
}

/// Elects a live replica from the ISR, then from the ELR. If unclean elections are allowed, the last known ELR follows,
/// then other replicas, and those that started empty at last. Returns `None` if the partition must wait without a
/// leader.
pub fn elect(candidates: Candidates<'_>, live: impl Fn(BrokerId) -> bool) -> Option<ElectedLeader> {
    let first_of = |members: &[BrokerId]| {
        candidates
            .replicas
            .iter()
            .copied()
            .find(|id| members.contains(id) && live(*id))
    };
    let may_lead = |id: BrokerId| candidates.isr.contains(&id) && live(id);
    let preferred = candidates
        .replicas
        .first()
        .copied()
        .filter(|id| candidates.prefer_first && may_lead(*id));
    let in_sync = preferred
        .or_else(|| candidates.current.filter(|id| may_lead(*id)))
        .or_else(|| first_of(candidates.isr));
    let elected_as = |kind| move |leader| ElectedLeader { leader, kind };
    in_sync
        .map(elected_as(ElectionKind::InSync))
        .or_else(|| first_of(candidates.elr).map(elected_as(ElectionKind::Eligible)))
        .or_else(|| {
            let first_kept = |members: &[BrokerId]| {
                let kept = |id: &BrokerId| {
                    members.contains(id) && !candidates.started_empty.contains(id) && live(*id)
                };
                candidates.replicas.iter().copied().find(kept)
            };
            let first_empty = || {
                let can_lead = |id: &BrokerId| !candidates.incomplete.contains(id) && live(*id);
                candidates.replicas.iter().copied().find(can_lead)
            };
            let unclean = first_kept(candidates.last_known_elr)
                .or_else(|| first_kept(candidates.replicas))
                .or_else(first_empty);
            unclean
                .filter(|_| candidates.allow_unclean)
                .map(elected_as(ElectionKind::Unclean))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(list: &[i32]) -> Vec<BrokerId> {
        list.iter().copied().map(BrokerId).collect()
    }

    struct Case {
        what: &'static str,
        isr: &'static [i32],
        elr: &'static [i32],
        known: &'static [i32],
        started_empty: &'static [i32],
        incomplete: &'static [i32],
        current: Option<i32>,
        prefer_first: bool,
        unclean: bool,
        live: &'static [i32],
        want: Option<(i32, ElectionKind)>,
    }

    const CASE: Case = Case {
        what: "",
        isr: &[],
        elr: &[],
        known: &[],
        started_empty: &[],
        incomplete: &[],
        current: None,
        prefer_first: false,
        unclean: false,
        live: &[1, 2, 3],
        want: None,
    };

    fn cases() -> Vec<Case> {
        use ElectionKind::{Eligible, InSync, Unclean};
        vec![
            Case {
                what: "the current leader stays",
                isr: &[1, 2],
                current: Some(2),
                want: Some((2, InSync)),
                ..CASE
            },
            Case {
                what: "the preferred leader takes over on request",
                isr: &[2, 1],
                current: Some(2),
                prefer_first: true,
                want: Some((1, InSync)),
                ..CASE
            },
            Case {
                what: "a preferred leader outside the ISR does not",
                isr: &[2],
                elr: &[1],
                current: Some(2),
                prefer_first: true,
                want: Some((2, InSync)),
                ..CASE
            },
            Case {
                what: "assignment order, not ISR order",
                isr: &[3, 2],
                live: &[2, 3],
                want: Some((2, InSync)),
                ..CASE
            },
            Case {
                what: "a dead leader is replaced",
                isr: &[1, 3],
                current: Some(1),
                live: &[3],
                want: Some((3, InSync)),
                ..CASE
            },
            Case {
                what: "then the ELR",
                elr: &[3, 2],
                current: Some(1),
                live: &[2, 3],
                want: Some((2, Eligible)),
                ..CASE
            },
            Case {
                what: "a dead ISR does not block a live ELR",
                isr: &[1],
                elr: &[2],
                live: &[2],
                want: Some((2, Eligible)),
                ..CASE
            },
            Case {
                what: "no eligible replica is live",
                isr: &[],
                elr: &[1],
                known: &[2],
                live: &[2, 3],
                ..CASE
            },
            Case {
                what: "no unclean election unless allowed",
                known: &[2],
                ..CASE
            },
            Case {
                what: "an unclean election prefers the last known ELR",
                known: &[3],
                unclean: true,
                want: Some((3, Unclean)),
                ..CASE
            },
            Case {
                what: "a dead last known member is not elected (KIP-966's inverted test)",
                known: &[1],
                unclean: true,
                live: &[3],
                want: Some((3, Unclean)),
                ..CASE
            },
            Case {
                what: "a replica that started empty is not preferred for its former eligibility",
                known: &[1],
                started_empty: &[1, 2],
                unclean: true,
                want: Some((3, Unclean)),
                ..CASE
            },
            Case {
                what: "a replica that started empty is elected if there is no other",
                known: &[1],
                started_empty: &[1, 2],
                unclean: true,
                live: &[2],
                want: Some((2, Unclean)),
                ..CASE
            },
            Case {
                what: "a replica that is being added is not elected",
                started_empty: &[2, 3],
                incomplete: &[2],
                unclean: true,
                live: &[2, 3],
                want: Some((3, Unclean)),
                ..CASE
            },
            Case {
                what: "a replica that is being added is not elected even if it is the only one",
                started_empty: &[2],
                incomplete: &[2],
                unclean: true,
                live: &[2],
                ..CASE
            },
            Case {
                what: "an unclean election is the last resort",
                elr: &[3],
                unclean: true,
                want: Some((3, Eligible)),
                ..CASE
            },
            Case {
                what: "no replica is live",
                isr: &[1],
                unclean: true,
                live: &[],
                ..CASE
            },
        ]
    }

    #[test]
    fn the_order_of_candidates() {
        let replicas = ids(&[1, 2, 3]);
        for case in cases() {
            let candidates = Candidates {
                replicas: &replicas,
                isr: &ids(case.isr),
                elr: &ids(case.elr),
                last_known_elr: &ids(case.known),
                started_empty: &ids(case.started_empty),
                incomplete: &ids(case.incomplete),
                current: case.current.map(BrokerId),
                prefer_first: case.prefer_first,
                allow_unclean: case.unclean,
            };
            let got = elect(candidates, |id| case.live.contains(&id.get()));
            let want = case.want.map(|(leader, kind)| ElectedLeader {
                leader: BrokerId(leader),
                kind,
            });
            assert_eq!(got, want, "{}", case.what);
        }
    }
}
