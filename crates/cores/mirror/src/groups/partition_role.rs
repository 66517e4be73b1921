//! Decides what a group's offset in one cluster means in the other one.

use strom_types::Offset;

/// What a partition is to a mirror.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PartitionRole {
    /// The mirror does not copy it, or has given up its source.
    Outside,
    Following,
    /// The copy has stopped, and the source may have other records at its offsets.
    Failed,
    /// Promoted, and its new records get the same offsets at the source.
    CopiedBack,
    /// Promoted at this offset, without a reverse copy.
    Promoted(Offset),
    /// Both clusters have the same records before this offset.
    Diverged(Offset),
}

/// An offset of a group at the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SourceCommit {
    pub offset: Offset,
    pub role: PartitionRole,
}

impl PartitionRole {
    /// Where a group continues here if it has this offset at the source.
    pub(super) fn position_here(self, offset: Offset) -> Option<Offset> {
        match self {
            Self::Outside | Self::Failed => None,
            Self::Following | Self::CopiedBack => Some(offset),
            Self::Promoted(equal_end) | Self::Diverged(equal_end) => Some(offset.min(equal_end)),
        }
    }

    /// Whether offsets of this cluster have the same meaning at the source.
    pub fn shares_offsets(self) -> bool {
        matches!(self, Self::Following | Self::CopiedBack)
    }
}

impl SourceCommit {
    pub(super) fn position_here(self) -> Option<Offset> {
        self.role.position_here(self.offset)
    }
}
