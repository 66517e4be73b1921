//! Whether a parser reads a schema as a new version, or as one that a registry has stored.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// Refuses what Strom's registry does not accept as a new version.
    Strict,
    /// Also reads what other registries accept. The limits of work and depth are the same.
    Lenient,
}
