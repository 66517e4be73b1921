//! Whether a parser reads a schema for the registry or for the tools.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Refuses what Strom's registry does not accept.
    Strict,
    /// Also reads what other registries accept. The limits of work and depth are the same.
    Lenient,
}
