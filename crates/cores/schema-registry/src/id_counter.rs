//! Chooses schema ids, so that none is used twice: not after a deletion, a loss of records, or in a copy of the topic.

use std::collections::BTreeMap;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::json;
use crate::record::{Key, Record};
use crate::subject::Context;

/// The original of a copy may have given this many more ids to clients, which cache them.
const SKIPPED_IDS: i32 = 10_000;
/// The number of ranges of that size from which a registry chooses one after an incident.
const RANGES: i32 = 1_000;

/// What the cluster knows about the topic and its ids, apart from the topic's records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Differs in every restored or mirrored copy of the topic, and changes with a failover.
    pub id: String,
    /// Names the events after which records may carry unknown ids, such as a mirror or a restore. It changes with each
    /// of them, and is empty in an ordinary cluster.
    pub incidents: String,
    /// Clients may have these ids, even if the topic has lost them.
    pub given: HighestIds,
}

impl Origin {
    /// Another cluster may have made a skip from the same state. The first range is therefore left to a takeover, and each
    /// incident in each cluster chooses another one.
    fn skipped_ids(&self) -> i32 {
        if self.incidents.is_empty() {
            return SKIPPED_IDS;
        }
        let bytes = self.id.bytes().chain(self.incidents.bytes());
        SKIPPED_IDS * (2 + bytes.fold(0, |hash, byte| (hash * 31 + i32::from(byte)) % RANGES))
    }
}

/// The highest schema id of each context. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HighestIds {
    by_context: OrdMap<Context, i32>,
    /// Applies to all contexts, also to those that are not listed.
    floor: i32,
}

impl HighestIds {
    pub fn new(floor: i32, by_context: &BTreeMap<String, i32>) -> Self {
        let mut ids = HighestIds {
            floor,
            ..Default::default()
        };
        for (context, id) in by_context {
            ids.raise(&Context::parse(context), *id);
        }
        ids
    }

    /// The ids after a change, which ends with the counter.
    pub fn after(change: &[Record]) -> Option<Self> {
        let counter: CounterValue = json::parse(change.last()?.value.as_deref()?).ok()?;
        Some(Self::new(counter.floor, &counter.highest_ids))
    }

    pub fn floor(&self) -> i32 {
        self.floor
    }

    pub fn by_context(&self) -> BTreeMap<String, i32> {
        let listed = self.by_context.iter();
        listed
            .map(|(context, id)| (context.as_str().to_owned(), *id))
            .collect()
    }

    pub fn merge(&mut self, other: &Self) {
        self.floor = self.floor.max(other.floor);
        for (context, id) in &other.by_context {
            self.raise(context, *id);
        }
    }

    /// The part that exceeds `known`, if any.
    pub fn above(&self, known: &Self) -> Option<Self> {
        let listed = self.by_context.iter();
        let by_context: OrdMap<Context, i32> = listed
            .filter(|(context, id)| **id > known.get(context))
            .map(|(context, id)| (context.clone(), *id))
            .collect();
        let floor = self.floor;
        (floor > known.floor || !by_context.is_empty()).then_some(HighestIds { by_context, floor })
    }

    fn get(&self, context: &Context) -> i32 {
        self.by_context.get(context).copied().unwrap_or(0).max(self.floor)
    }

    fn raise(&mut self, context: &Context, id: i32) {
        if id > self.get(context) {
            self.by_context.insert(context.clone(), id);
        }
    }

    fn skipping(&self, count: i32) -> Self {
        let skip = |context: &Context| (context.clone(), self.get(context).saturating_add(count));
        HighestIds {
            by_context: self.by_context.keys().map(skip).collect(),
            floor: self.floor.saturating_add(count),
        }
    }
}

/// The value of the NOOP record that ends each batch. It outlasts the records of deleted schemas.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CounterValue {
    origin: String,
    /// Strom 0.4 does not write this.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    incidents: String,
    highest_ids: BTreeMap<String, i32>,
    floor: i32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct IdCounter {
    highest: HighestIds,
    last_writer: LastWriter,
    /// Ids to skip after an imported one, because its registry may have given out the next ones.
    import_margin: i32,
}

#[derive(Clone, Debug, Default)]
enum LastWriter {
    #[default]
    None,
    OtherRegistry,
    Strom {
        origin: String,
        incidents: String,
    },
}

impl IdCounter {
    /// Call this for every record, and then [`Self::replay`] if it is a counter.
    pub(crate) fn replay_any(&mut self) {
        self.last_writer = LastWriter::OtherRegistry;
    }

    pub(crate) fn replay(&mut self, value: CounterValue) {
        self.highest
            .merge(&HighestIds::new(value.floor, &value.highest_ids));
        self.last_writer = LastWriter::Strom {
            origin: value.origin,
            incidents: value.incidents,
        };
    }

    pub(crate) fn record(&mut self, context: &Context, id: i32) {
        let is_imported = id > self.highest(context).saturating_add(1);
        let margin = if is_imported { self.import_margin } else { 0 };
        self.highest.raise(context, id.saturating_add(margin));
    }

    pub(crate) fn highest(&self, context: &Context) -> i32 {
        self.highest.get(context)
    }

    /// Whether the id is among the next ones that this counter gives out.
    pub(crate) fn is_upcoming(&self, context: &Context, id: i32) -> bool {
        (1..=SKIPPED_IDS).contains(&id.saturating_sub(self.highest(context)))
    }

    pub(crate) fn highest_ids(&self) -> &HighestIds {
        &self.highest
    }

    /// The number of contexts that have ever had a schema.
    pub(crate) fn contexts(&self) -> usize {
        self.highest.by_context.len()
    }

    /// The counter for the next batch. It continues after all known ids, and skips more if there may be unknown ones.
    pub(crate) fn continued(&self, origin: &Origin) -> IdCounter {
        let mut known = self.highest.clone();
        known.merge(&origin.given);
        let is_ordinary = origin.incidents.is_empty();
        let skipped = match &self.last_writer {
            LastWriter::None if is_ordinary => 0,
            LastWriter::Strom {
                origin: id,
                incidents,
            } if *id == origin.id => {
                if *incidents == origin.incidents {
                    0
                } else if incidents.is_empty() && self.highest.floor > SKIPPED_IDS {
                    // An older gateway has dropped the incidents, but the ids are in a distant range. A rolling upgrade
                    // would use up all ids if each of its changes skipped millions.
                    SKIPPED_IDS
                } else {
                    origin.skipped_ids()
                }
            }
            _ => origin.skipped_ids(),
        };
        IdCounter {
            highest: known.skipping(skipped),
            last_writer: self.last_writer.clone(),
            import_margin: if is_ordinary { 0 } else { SKIPPED_IDS },
        }
    }

    pub(crate) fn to_record(&self, origin: &Origin) -> Record {
        Key::Noop.record(&CounterValue {
            origin: origin.id.clone(),
            incidents: origin.incidents.clone(),
            highest_ids: self.highest.by_context(),
            floor: self.highest.floor,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(id: &str, incidents: &str) -> Origin {
        Origin {
            id: id.to_owned(),
            incidents: incidents.to_owned(),
            given: HighestIds::default(),
        }
    }

    fn ids(floor: i32, listed: &[(&str, i32)]) -> HighestIds {
        let listed = listed.iter().map(|(context, id)| ((*context).to_owned(), *id));
        HighestIds::new(floor, &listed.collect())
    }

    /// Commits `id` in the default context, or else the next one. Returns it.
    fn register(counter: &mut IdCounter, origin: &Origin, id: Option<i32>) -> i32 {
        let (mut next, context) = (counter.continued(origin), Context::default());
        let id = id.unwrap_or(next.highest(&context) + 1);
        next.record(&context, id);
        counter.replay(json::parse(&next.to_record(origin).value.unwrap()).unwrap());
        id
    }

    #[test]
    fn a_takeover_and_restores_of_the_same_state_continue_in_different_ranges() {
        let mut counter = IdCounter::default();
        counter.replay_any();
        let ranges =
            [("original", ""), ("copy", "restored"), ("other copy", "restored")].map(|(id, incidents)| {
                register(&mut counter.clone(), &origin(id, incidents), None) / SKIPPED_IDS
            });
        let [takeover, first, second] = ranges;
        assert!(
            takeover == 1 && first > 1 && second > 1 && first != second,
            "{ranges:?}"
        );
    }

    #[test]
    fn a_topic_that_has_lost_records_continues_after_the_given_ids() {
        let (mut counter, mut origin) = (IdCounter::default(), origin("own", ""));
        assert_eq!(register(&mut counter, &origin, None), 1);
        origin.given = ids(0, &[(".", 1)]);
        assert_eq!(register(&mut counter, &origin, None), 2);
        origin.given = ids(0, &[(".", 5), (".x", 9)]);
        for mut counter in [counter, IdCounter::default()] {
            assert_eq!(register(&mut counter, &origin, None), 6);
            assert_eq!(counter.highest(&Context::parse(".x")), 9);
        }
    }

    #[test]
    fn each_incident_skips_once() {
        let (mut counter, mut last) = (IdCounter::default(), 1);
        assert_eq!(register(&mut counter, &origin("own", ""), None), last);
        for incidents in ["foreign", "foreign, unclean 3", "foreign, unclean 4"] {
            let origin = origin("own", incidents);
            let first = register(&mut counter, &origin, None);
            assert!(first > last + 2 * SKIPPED_IDS, "{incidents}: {first}");
            last = register(&mut counter, &origin, None);
            assert_eq!(last, first + 1);
        }
    }

    #[test]
    fn a_change_by_an_older_gateway_costs_few_ids() {
        let (mut counter, origin) = (IdCounter::default(), origin("own", "foreign"));
        let first = register(&mut counter, &origin, None);
        counter.last_writer = LastWriter::Strom {
            origin: origin.id.clone(),
            incidents: String::new(),
        };
        assert_eq!(register(&mut counter, &origin, None), first + SKIPPED_IDS + 1);
    }

    #[test]
    fn the_ids_after_an_imported_one_are_skipped_only_if_records_may_carry_them() {
        let imported = 50_000_000;
        for (incidents, margin) in [("", 0), ("foreign", SKIPPED_IDS)] {
            let (mut counter, origin) = (IdCounter::default(), origin("own", incidents));
            register(&mut counter, &origin, Some(imported));
            register(&mut counter, &origin, Some(7));
            assert_eq!(register(&mut counter, &origin, None), imported + margin + 1);
        }
    }

    #[test]
    fn only_higher_ids_need_to_be_recorded() {
        let known = ids(3, &[(".", 5), (".x", 9)]);
        assert_eq!(ids(2, &[(".", 5), (".y", 3)]).above(&known), None);
        assert_eq!(ids(4, &[]).above(&known), Some(ids(4, &[])));
        let higher = ids(0, &[(".", 6), (".x", 9)]);
        assert_eq!(higher.above(&known), Some(ids(0, &[(".", 6)])));
    }
}
