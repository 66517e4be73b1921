//! An application that has used the classic protocol can continue with this one once all its members have left. The
//! group keeps its offsets.

use std::sync::Arc;

use strom_types::ErrorCode;

use super::group::StreamsGroup;
use crate::classic::{ClassicGroup, ClassicState};
use crate::consumer::Refusal;
use crate::context::Context;
use crate::record::{Record, StreamsGroupEpoch, StreamsGroupRecord, TargetEpoch};

impl StreamsGroup {
    /// The Streams group that replaces an empty classic group, for a member that is about to join it. The caller then
    /// stores the classic group with [`StreamsGroup::keep_classic`].
    pub(crate) fn replacing(
        classic: &mut ClassicGroup,
        cx: &mut Context<'_>,
    ) -> Result<StreamsGroup, Refusal> {
        if classic.state == ClassicState::Dead {
            return Err(Refusal::new(
                ErrorCode::CoordinatorNotAvailable,
                "the group is being deleted",
            ));
        }
        if classic.state != ClassicState::Empty || !classic.pending_join.is_empty() {
            return Err(Refusal::new(
                ErrorCode::GroupIdNotFound,
                "The group has members that use the classic protocol. Stop all of them before you start members with \
                 group.protocol=streams.",
            ));
        }
        classic.suspend(cx);
        let mut group = StreamsGroup::new(Arc::clone(&classic.id));
        if !classic.is_pristine() {
            group.draft.records.push(Record::GroupTombstone {
                group: Arc::clone(&classic.id),
            });
        }
        // The epochs continue from the generation, since they must never decrease.
        let epoch = classic.generation;
        if epoch > group.latest.metadata.epoch {
            group.write(StreamsGroupRecord::Metadata(Some(StreamsGroupEpoch {
                epoch,
                ..group.latest.metadata
            })));
            group.write(StreamsGroupRecord::TargetEpoch(Some(TargetEpoch {
                assignment_epoch: epoch,
                // If the member is refused, the group remains empty, and keeps its offsets as long as before.
                timestamp: classic.state_since.unwrap_or(cx.wall),
            })));
        }
        group.committed = group.latest.clone();
        group.start_endpoint_epochs(cx);
        Ok(group)
    }

    /// Stores the group to restore if the change cannot be written.
    pub(crate) fn keep_classic(&mut self, classic: Box<ClassicGroup>) {
        self.draft.upgraded = Some(classic);
    }
}
