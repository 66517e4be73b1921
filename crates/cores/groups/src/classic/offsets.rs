//! Which requests may commit or delete offsets of a classic group.

use strom_types::ErrorCode;

use super::group::ClassicGroup;
use super::state::ClassicState;
use crate::event::OffsetCommit;

impl ClassicGroup {
    pub(crate) fn check_commit(&self, commit: &OffsetCommit) -> Result<(), ErrorCode> {
        if self.state == ClassicState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        // A simple consumer or an admin client.
        if commit.generation < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        if commit.is_anonymous() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&commit.member_id, commit.group_instance_id.as_deref())?;
        if !self.is_current(commit.generation) {
            return Err(ErrorCode::IllegalGeneration);
        }
        // During PreparingRebalance members may still commit offsets of partitions that they are about to lose.
        if self.state == ClassicState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Within a transaction, members may also commit during a rebalance, since they have to finish what they have
    /// begun.
    pub(crate) fn check_txn_commit(&self, commit: &OffsetCommit) -> Result<(), ErrorCode> {
        if self.state == ClassicState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        if commit.is_anonymous() || commit.generation < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        self.check_member(&commit.member_id, commit.group_instance_id.as_deref())?;
        match self.is_current(commit.generation) {
            true => Ok(()),
            false => Err(ErrorCode::IllegalGeneration),
        }
    }

    pub(crate) fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            ClassicState::Dead => Err(ErrorCode::GroupIdNotFound),
            ClassicState::Empty => Ok(()),
            _ if self.is_consumer_group() => Ok(()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }
}
