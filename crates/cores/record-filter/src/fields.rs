//! Looks up fields in JSON text. Skips all other fields without keeping them in memory.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::comparison::{Comparison, FieldValue, Number};

/// Indexes of comparisons, as a set of bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ComparisonSet(u64);

impl ComparisonSet {
    pub(super) const SIZE_MAX: usize = 64;

    pub(super) fn insert(&mut self, index: usize) {
        self.0 |= 1_u64
            .checked_shl(u32::try_from(index).unwrap_or(u32::MAX))
            .unwrap_or(0);
    }

    pub(super) fn contains(self, index: usize) -> bool {
        let mut one = ComparisonSet::default();
        one.insert(index);
        self.0 & one.0 != 0
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn add(&mut self, other: Self) {
        self.0 |= other.0;
    }

    /// The indexes in ascending order.
    fn iter(self) -> impl Iterator<Item = usize> {
        let mut left = self.0;
        std::iter::from_fn(move || {
            let index = usize::try_from(left.trailing_zeros())
                .ok()
                .filter(|_| left != 0)?;
            left &= left - 1;
            Some(index)
        })
    }
}

/// A position in the JSON text. Lists do not count as levels: a comparison holds if it holds for one of the items.
pub(super) struct FieldReader<'a> {
    pub(super) comparisons: &'a [Comparison],
    /// The comparisons whose path leads to this position.
    pub(super) open: ComparisonSet,
    /// Number of objects around this position.
    pub(super) depth: usize,
    /// The comparisons that hold.
    pub(super) holding: &'a mut ComparisonSet,
}

impl FieldReader<'_> {
    /// Tests the comparisons whose path ends here.
    fn test(&mut self, value: FieldValue<'_>) {
        for index in self.open.iter() {
            let comparison = self.comparisons.get(index);
            let comparison = comparison.filter(|comparison| comparison.path.len() == self.depth);
            if comparison.is_some_and(|comparison| comparison.holds(value)) {
                self.holding.insert(index);
            }
        }
    }

    /// The comparisons that continue in the field `name` of this object.
    fn inside(&self, name: &str) -> ComparisonSet {
        let mut inside = ComparisonSet::default();
        for index in self.open.iter() {
            let comparison = self.comparisons.get(index);
            let step = comparison.and_then(|comparison| comparison.path.get(self.depth));
            if step.is_some_and(|step| step == name) {
                inside.insert(index);
            }
        }
        inside
    }

    /// A position inside this one.
    fn inner(&mut self, open: ComparisonSet, depth: usize) -> FieldReader<'_> {
        FieldReader {
            comparisons: self.comparisons,
            open,
            depth,
            holding: self.holding,
        }
    }
}

impl<'de> DeserializeSeed<'de> for FieldReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldReader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E: Error>(mut self, value: bool) -> Result<(), E> {
        self.test(FieldValue::Boolean(value));
        Ok(())
    }

    fn visit_i64<E: Error>(mut self, value: i64) -> Result<(), E> {
        self.test(FieldValue::Number(Number::Integer(value.into())));
        Ok(())
    }

    fn visit_u64<E: Error>(mut self, value: u64) -> Result<(), E> {
        self.test(FieldValue::Number(Number::Integer(value.into())));
        Ok(())
    }

    fn visit_f64<E: Error>(mut self, value: f64) -> Result<(), E> {
        self.test(FieldValue::Number(Number::Float(value)));
        Ok(())
    }

    fn visit_str<E: Error>(mut self, value: &str) -> Result<(), E> {
        self.test(FieldValue::Text(value));
        Ok(())
    }

    /// Null is the same as a missing field.
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        self.test(FieldValue::Composite);
        let (open, depth) = (self.open, self.depth);
        while items.next_element_seed(self.inner(open, depth))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<(), A::Error> {
        self.test(FieldValue::Composite);
        let depth = self.depth + 1;
        while let Some(inside) = fields.next_key_seed(FieldName(&self))? {
            if inside.is_empty() {
                fields.next_value::<IgnoredAny>()?;
            } else {
                fields.next_value_seed(self.inner(inside, depth))?;
            }
        }
        Ok(())
    }
}

/// Reads the name of a field, and returns the comparisons that continue in it.
struct FieldName<'a, 'b>(&'a FieldReader<'b>);

impl<'de> DeserializeSeed<'de> for FieldName<'_, '_> {
    type Value = ComparisonSet;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<ComparisonSet, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName<'_, '_> {
    type Value = ComparisonSet;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<ComparisonSet, E> {
        Ok(self.0.inside(name))
    }
}
