//! A partition that is a copy of one in another cluster. Until it is promoted, only the mirror writes to it.

use strom_log::Log;
use strom_metadata::{MirrorPartitionState, Mirrors};
use strom_records::BatchHeader;
use strom_types::{ErrorCode, Offset, TopicIdPartition};

use super::Partition;

/// How a partition belongs to a mirror.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum MirrorRole {
    /// Not at all.
    #[default]
    None,
    /// It follows its source, and clients can only read it.
    Copy,
    /// It follows its source, and the mirror forwards clients' writes there.
    Forwarding,
    /// An ordinary partition. Its records before this offset were copied.
    Promoted(Offset),
}

impl MirrorRole {
    pub(crate) fn of(mirrors: &Mirrors, key: TopicIdPartition) -> Self {
        match mirrors.partition(key).map(MirrorPartitionState::promoted_offset) {
            None => MirrorRole::None,
            Some(Some(offset)) => MirrorRole::Promoted(offset),
            Some(None) if mirrors.forwards_writes(key.topic_id) => MirrorRole::Forwarding,
            Some(None) => MirrorRole::Copy,
        }
    }

    pub(super) fn is_mirroring(self) -> bool {
        matches!(self, MirrorRole::Copy | MirrorRole::Forwarding)
    }

    /// Whether consumers may still know leader epochs of the source cluster. They would reset their position if they
    /// learned that this log does not have them.
    pub(super) fn hides_epochs(self) -> bool {
        self != MirrorRole::None
    }

    /// Fails for a copy, which clients must not change.
    pub(super) fn check_own(self) -> Result<(), ErrorCode> {
        match self.is_mirroring() {
            true => Err(ErrorCode::TopicAuthorizationFailed),
            false => Ok(()),
        }
    }

    /// Checks whether a batch that was produced here may be appended.
    pub(super) fn admit(self, log: &Log, header: &BatchHeader) -> Result<(), ErrorCode> {
        self.check_own()?;
        let MirrorRole::Promoted(promoted) = self else {
            return Ok(());
        };
        if !header.producer_id.may_collide() {
            return Ok(());
        }
        // A producer of the source cluster had the same id. The log could mistake this batch for a duplicate. With this
        // error, the producer continues with a new epoch.
        let known = log
            .last_batch_of(header.producer_id)
            .map_err(|error| error.code())?;
        match known {
            Some((epoch, last)) if epoch == header.producer_epoch && last < promoted => {
                Err(ErrorCode::UnknownProducerId)
            }
            _ => Ok(()),
        }
    }

    /// A transaction of this cluster cannot have written to a copy, so a coordinator's marker is not needed there.
    pub(super) fn is_marker_needless(self, is_of_coordinator: bool) -> Result<bool, ErrorCode> {
        match is_of_coordinator {
            true => Ok(self.is_mirroring()),
            false => self.check_own().map(|()| false),
        }
    }
}

impl Partition {
    /// Call this before the partition can lead, and when the metadata changes.
    pub(crate) fn set_mirror_role(&self, role: MirrorRole) {
        let mut inner = self.inner.lock();
        if std::mem::replace(&mut inner.mirror, role) != role {
            self.release_writes(inner);
        }
    }

    pub fn forwards_writes(&self) -> bool {
        self.inner.lock().mirror == MirrorRole::Forwarding
    }
}
