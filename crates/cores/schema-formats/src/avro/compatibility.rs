//! Decides whether one Avro schema can read all messages of another one.
//!
//! Types can contain themselves, and named ones can form long chains. So the check does not recurse. It collects all
//! pairs of types that meet, assumes that they resolve, and then spreads each failure to the pairs that depend on it.

use std::collections::{BTreeMap, VecDeque};

use super::resolution::{Resolution, Type};
use crate::incompatibility::{ComparisonBudget, ENTRY_UNITS, Incompatibility, REASONS_MAX, TooComplex};

/// A type of the reader and one of the writer, by their indexes.
type Key = (usize, usize);

struct Pair {
    resolution: Resolution,
    /// The pair fails when this many more of its parts have failed.
    failures_left: usize,
}

struct Pairs(BTreeMap<Key, Pair>);

/// Returns why the pair `root` does not resolve. `readers` and `writers` return the types of the two schemas.
pub(super) fn incompatibilities<'a>(
    root: Key,
    readers: impl Fn(usize) -> Option<Type<'a>>,
    writers: impl Fn(usize) -> Option<Type<'a>>,
) -> Result<Vec<Incompatibility>, TooComplex> {
    let mut budget = ComparisonBudget::new();
    let (mut pairs, mut open) = (Pairs(BTreeMap::new()), vec![root]);
    while let Some(key) = open.pop() {
        if let Some((reader, writer)) = readers(key.0).zip(writers(key.1))
            && !pairs.0.contains_key(&key)
        {
            let pair = Pair::new(Resolution::of(reader, writer, &readers, &mut budget)?);
            let Resolution { faults, parts, .. } = &pair.resolution;
            let details: usize = faults.iter().map(|fault| fault.detail.len()).sum();
            budget.take(ENTRY_UNITS * (1 + faults.len() + parts.len()) + details)?;
            open.extend(pair.parts());
            pairs.0.insert(key, pair);
        }
    }
    pairs.spread_failures();
    Ok(pairs.explain(root))
}

impl Pair {
    fn new(resolution: Resolution) -> Self {
        let failures_left = match resolution.without_branch {
            Some(_) => resolution.parts.len(),
            None => usize::from(resolution.faults.is_empty()),
        };
        Pair {
            resolution,
            failures_left,
        }
    }

    fn parts(&self) -> impl Iterator<Item = Key> {
        self.resolution
            .parts
            .iter()
            .map(|part| (part.reader, part.writer))
    }

    fn has_failed(&self) -> bool {
        self.failures_left == 0
    }
}

impl Pairs {
    fn spread_failures(&mut self) {
        let mut dependents: BTreeMap<Key, Vec<Key>> = BTreeMap::new();
        for (key, pair) in &self.0 {
            pair.parts()
                .for_each(|part| dependents.entry(part).or_default().push(*key));
        }
        let failed = self.0.iter().filter(|(_, pair)| pair.has_failed());
        let mut failed: Vec<Key> = failed.map(|(key, _)| *key).collect();
        while let Some(part) = failed.pop() {
            for key in dependents.remove(&part).unwrap_or_default() {
                if let Some(pair) = self.0.get_mut(&key).filter(|pair| !pair.has_failed()) {
                    pair.failures_left -= 1;
                    failed.extend(pair.has_failed().then_some(key));
                }
            }
        }
    }

    /// Lists the faults of the failed pairs below `root`, each with its shortest path.
    fn explain(&self, root: Key) -> Vec<Incompatibility> {
        let mut reasons = Vec::new();
        // For each pair that was reached, the pair that contains it and its place there.
        let mut outer: BTreeMap<Key, Option<(Key, &str)>> = BTreeMap::from([(root, None)]);
        let mut open = VecDeque::from([root]);
        while let Some(key) = open.pop_front() {
            let Some(Pair { resolution, .. }) = self.0.get(&key).filter(|pair| pair.has_failed()) else {
                continue;
            };
            let faults = resolution.faults.iter().chain(&resolution.without_branch);
            for fault in faults.take(REASONS_MAX - reasons.len()) {
                let step = |inner: &Key| outer.get(inner).copied().flatten();
                let steps =
                    std::iter::successors(Some((key, fault.place.as_str())), |(inner, _)| step(inner));
                let places: Vec<&str> = steps.map(|(_, place)| place).collect();
                reasons.push(Incompatibility {
                    rule: fault.rule,
                    description: description(fault.rule),
                    path: places.into_iter().rev().collect(),
                    detail: fault.detail.clone(),
                });
            }
            for part in &resolution.parts {
                outer
                    .entry((part.reader, part.writer))
                    .or_insert_with_key(|inner| {
                        open.push_back(*inner);
                        Some((key, &part.place))
                    });
            }
        }
        reasons
    }
}

fn description(rule: &str) -> &'static str {
    match rule {
        "NAME_MISMATCH" => {
            "The {reader} schema (path '{path}') names a type differently than the {writer} schema"
        }
        "FIXED_SIZE_MISMATCH" => {
            "A fixed type has another size in the {reader} schema (path '{path}') than in the {writer} schema"
        }
        "MISSING_ENUM_SYMBOLS" => {
            "An enum in the {reader} schema (path '{path}') lacks symbols of the {writer} schema"
        }
        "MISSING_UNION_BRANCH" => {
            "The {reader} schema (path '{path}') has no branch for a type of the {writer} schema"
        }
        "AMBIGUOUS_FIELD_ALIAS" => {
            "A field of the {reader} schema (path '{path}') matches several fields of the {writer} schema"
        }
        "READER_FIELD_MISSING_DEFAULT_VALUE" => {
            "A field of the {reader} schema (path '{path}') has no default value, and the {writer} schema lacks it"
        }
        _ => "A type in the {reader} schema (path '{path}') cannot read the type in the {writer} schema",
    }
}
