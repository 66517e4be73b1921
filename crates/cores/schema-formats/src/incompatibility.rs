//! Why consumers with one schema cannot read the messages of another one.

use thiserror::Error;

/// The number of rules that one comparison reports.
pub(crate) const REASONS_MAX: usize = 50;
/// The time and memory for a pair of types or for a finding, in the units of a [`ComparisonBudget`].
pub(crate) const ENTRY_UNITS: usize = 200;

/// A rule that a pair of schemas breaks. The reader is the schema of consumers, and the writer that of producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The name that registries use for the rule, such as `TYPE_MISMATCH`.
    pub rule: &'static str,
    /// A sentence without a period. It contains `{reader}` and then `{writer}`, which become "new" and "old", and `{path}`.
    pub description: &'static str,
    /// A JSON pointer into the reader's schema. It continues in the definition of a type that is only named there.
    pub path: String,
    /// The types, names or symbols that break the rule.
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the schemas are too complex to compare")]
pub struct TooComplex;

/// Limits the work of one comparison, which can grow with the product of the schemas' sizes. A unit is about the time and
/// the memory for one byte of a name.
pub(crate) struct ComparisonBudget(usize);

impl ComparisonBudget {
    pub(crate) fn new() -> Self {
        ComparisonBudget(64 << 20)
    }

    pub(crate) fn take(&mut self, units: usize) -> Result<(), TooComplex> {
        self.0 = self.0.checked_sub(units).ok_or(TooComplex)?;
        Ok(())
    }
}
