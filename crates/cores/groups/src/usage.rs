//! How much memory groups and their members take.

/// Memory that a string takes. For many short strings this is mostly overhead.
pub(crate) fn text_bytes(text: &str) -> usize {
    const OVERHEAD: usize = 32;
    text.len() + OVERHEAD
}

/// What the members of all groups take.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) members: usize,
    pub(crate) bytes: usize,
}

impl Usage {
    /// The total after the share of one group has changed from `before` to `after`.
    pub(crate) fn replace(self, before: Usage, after: Usage) -> Usage {
        Usage {
            members: (self.members + after.members).saturating_sub(before.members),
            bytes: (self.bytes + after.bytes).saturating_sub(before.bytes),
        }
    }
}
