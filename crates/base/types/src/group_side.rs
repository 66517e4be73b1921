//! In which of two mirrored clusters a group runs.

/// Where a group has last run. Its coordinator stores this in the group's own records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupSide {
    /// The group has never had members here.
    Source,
    Here,
    /// The group has had members here, and has gone back to the source cluster since.
    Returned,
}
