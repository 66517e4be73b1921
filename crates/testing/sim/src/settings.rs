//! Settings of a run.

use crate::mutants::Mutant;
use crate::scenario::Scenario;

/// A seed and its settings: the same ones always lead to the same run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    pub seed: u64,
    /// The rule that is switched off.
    pub mutant: Option<Mutant>,
    /// Prints the trace to standard output.
    pub print: bool,
    pub scenario: Scenario,
}
