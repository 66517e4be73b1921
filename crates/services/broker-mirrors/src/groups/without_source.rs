//! Decides whether a group may begin here although the source does not return its state.

/// What is known of the group.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupEvidence {
    /// Whether the last complete list of the source's groups contains it. `None` = there was no such list.
    pub(super) was_listed: Option<bool>,
    /// The source does not answer. Otherwise it refuses to return the group's state.
    pub(super) is_unreachable: bool,
    /// It has copied offsets in topics that follow the source.
    pub(super) follows_source: bool,
    /// An operator has given up the source for its topics, or for all topics of the mirror.
    pub(super) is_failed_over: bool,
}

impl GroupEvidence {
    /// A group that begins without its offsets could skip records. So it must be certain that it has none at the source,
    /// or that they are lost.
    pub(super) fn may_begin(&self) -> bool {
        let is_unknown_there = self.is_unreachable && self.was_listed == Some(false);
        !self.follows_source && (self.is_failed_over || is_unknown_there)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_without_offsets_at_the_source_begin() {
        let refused = GroupEvidence {
            was_listed: Some(false),
            is_unreachable: false,
            follows_source: false,
            is_failed_over: false,
        };
        let unreachable = GroupEvidence {
            is_unreachable: true,
            ..refused
        };
        let with_list = |was_listed| GroupEvidence {
            was_listed,
            ..unreachable
        };
        let failed_over = GroupEvidence {
            is_failed_over: true,
            ..refused
        };
        let partly_failed_over = GroupEvidence {
            follows_source: true,
            ..failed_over
        };
        let cases = [
            (refused, false),
            (unreachable, true),
            (with_list(None), false),
            (with_list(Some(true)), false),
            (failed_over, true),
            (partly_failed_over, false),
        ];
        for (evidence, may_begin) in cases {
            assert_eq!(evidence.may_begin(), may_begin, "{evidence:?}");
        }
    }
}
