//! Decides whether one JSON Schema accepts the messages of another one.
//!
//! Schemas can contain themselves, and `$ref`s can form long chains. So the check does not recurse. It assumes that each
//! pair of nodes is compatible until a comparison finds a fault. Then it compares the pairs again that relied on it.

mod combinations;
mod comparison;
mod containers;
mod descriptions;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::comparison::{Comparison, Finding};
use super::graph::{Graph, NodeId, ROOT};
use crate::incompatibility::{ComparisonBudget, ENTRY_UNITS, Incompatibility, REASONS_MAX, TooComplex};

/// The time for looking up a pair, a name or a value.
const LOOKUP_UNITS: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pair {
    reader: NodeId,
    writer: NodeId,
    /// Inside `not`, the two schemas change roles.
    is_swapped: bool,
}

#[derive(Default)]
struct Verdict {
    has_failed: bool,
    is_queued: bool,
    /// The pairs that have assumed that this one is compatible.
    dependents: BTreeSet<Pair>,
}

struct Verdicts<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    pairs: BTreeMap<Pair, Verdict>,
    queue: VecDeque<Pair>,
    budget: ComparisonBudget,
}

pub(super) fn incompatibilities(reader: &Graph, writer: &Graph) -> Result<Vec<Incompatibility>, TooComplex> {
    let root = Pair {
        reader: ROOT,
        writer: ROOT,
        is_swapped: false,
    };
    let mut verdicts = Verdicts {
        reader,
        writer,
        pairs: BTreeMap::new(),
        queue: VecDeque::from([root]),
        budget: ComparisonBudget::new(),
    };
    while let Some(pair) = verdicts.queue.pop_front() {
        verdicts.decide(pair)?;
    }
    verdicts.explain(root)
}

impl Verdicts<'_> {
    /// Whether `pair` is compatible, as far as is known. If that changes, `dependent` is compared again.
    fn holds(&mut self, pair: Pair, dependent: Pair) -> Result<bool, TooComplex> {
        let mut units = LOOKUP_UNITS;
        let verdict = self.pairs.entry(pair).or_insert_with(|| {
            units += ENTRY_UNITS;
            self.queue.push_back(pair);
            Verdict {
                is_queued: true,
                ..Verdict::default()
            }
        });
        if !verdict.has_failed {
            verdict.dependents.insert(dependent);
        }
        self.budget.take(units)?;
        Ok(!verdict.has_failed)
    }

    fn decide(&mut self, pair: Pair) -> Result<(), TooComplex> {
        let has_failed = !Comparison::findings(self, pair)?.is_empty();
        let verdict = self.pairs.entry(pair).or_default();
        verdict.is_queued = false;
        verdict.has_failed = has_failed;
        if !has_failed {
            return Ok(());
        }
        for dependent in std::mem::take(&mut verdict.dependents) {
            let verdict = self.pairs.entry(dependent).or_default();
            if !verdict.has_failed && !verdict.is_queued {
                verdict.is_queued = true;
                self.queue.push_back(dependent);
            }
        }
        Ok(())
    }

    /// Lists the faults below `root`, each with its shortest path.
    fn explain(&mut self, root: Pair) -> Result<Vec<Incompatibility>, TooComplex> {
        let mut reasons = Vec::new();
        // For each pair that was reached, the pair that contains it and its place there.
        let mut outer: BTreeMap<Pair, (Pair, String)> = BTreeMap::new();
        let mut open = VecDeque::from([root]);
        while let Some(pair) = open.pop_front() {
            for (place, finding) in Comparison::findings(self, pair)? {
                match finding {
                    Finding::Inner(inner) if inner == root || outer.contains_key(&inner) => {}
                    Finding::Inner(inner) => {
                        outer.insert(inner, (pair, place));
                        open.push_back(inner);
                    }
                    Finding::Fault { .. } if reasons.len() == REASONS_MAX => return Ok(reasons),
                    Finding::Fault { rule, detail } => {
                        let last = (pair, place);
                        let steps = std::iter::successors(Some(&last), |(inner, _)| outer.get(inner));
                        let places: Vec<&str> = steps.map(|(_, place)| place.as_str()).collect();
                        let pointer: String = places.into_iter().rev().collect();
                        self.budget.take(pointer.len())?;
                        reasons.push(Incompatibility {
                            rule,
                            description: descriptions::description(rule),
                            path: format!("#/{}", pointer.strip_prefix('/').unwrap_or_default()),
                            detail,
                        });
                    }
                }
            }
        }
        Ok(reasons)
    }
}
