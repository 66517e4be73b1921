//! Decides whether a group may get new members here.

use std::time::Duration;

use strom_types::{GroupSide, Mono, quantity};
use thiserror::Error;

use super::{
    GroupAtTarget, GroupFacts, GroupMode, GroupScope, GroupTopics, GroupTracker, PartitionRole, Presence,
    TopicRole,
};

/// Members at the source that have been gone for less than this may only be restarting.
const RESTART_MAX: Duration = Duration::from_secs(30);

/// What the members of a group wait for.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum GroupWait {
    #[error("the first check")]
    FirstCheck,
    #[error("its coordinator")]
    Coordinator,
    #[error("the end of its {} at the source", quantity(*count, "member"))]
    Members { count: usize },
    #[error("{} seconds without members at the source", RESTART_MAX.as_secs())]
    Restart,
    #[error("a heartbeat of its members here, or the end of their sessions")]
    MembersHere,
    #[error("the end of a transaction at the source")]
    Transaction,
    #[error("the failover or promotion of its topics")]
    Failover,
    #[error("the copies of its topics")]
    Topics,
    #[error("the copy of the records before its offset in {0}")]
    Records(String),
    #[error("the copy of {} in {partition}, which it may have written", quantity(*count, "record"))]
    Written { partition: String, count: i64 },
    #[error("the end offsets of {0}, to which it may have written")]
    WrittenEnd(String),
    #[error("the failover or a new copy of a failed topic that it reads")]
    FailedTopic,
    #[error("the failover or a new copy of the failed partition {0}, which may contain its state")]
    FailedState(String),
    #[error("its offsets ({0})")]
    Offsets(String),
    #[error("its configs ({0})")]
    Configs(String),
    #[error("the source ({0}). If it is gone, fail all topics over or delete the mirror")]
    Source(String),
}

impl GroupWait {
    /// Whether a member that waits must give up its work. Otherwise it may be admitted in a moment.
    pub fn locks_out(&self) -> bool {
        !matches!(self, Self::FirstCheck | Self::Coordinator | Self::MembersHere)
    }
}

impl GroupMode {
    fn check_standby(self, side: GroupSide, scope: GroupScope) -> Result<(), GroupWait> {
        let may_follow = scope.role > TopicRole::Promoted && (scope.is_known || side != GroupSide::Here);
        match self == GroupMode::Standby && may_follow {
            true => Err(GroupWait::Failover),
            false => Ok(()),
        }
    }
}

impl GroupTopics {
    /// Whether the group may begin without a request to the source.
    pub fn has_lost_source(self, side: GroupSide) -> bool {
        let failed_over = TopicRole::FailedOver;
        self.mirror == failed_over || (side == GroupSide::Here && self.here == Some(failed_over))
    }
}

impl<K: Ord + Clone> GroupTracker<K> {
    /// A group that begins without its last offsets could skip records, or still run at the source. So it must have run
    /// here last, or have lost the source.
    pub fn admit_without_source(
        &self,
        mode: GroupMode,
        here: &GroupAtTarget<K>,
        topics: GroupTopics,
        reason: String,
    ) -> Result<(), GroupWait> {
        let scope = topics.scope(0, false);
        if scope.role == TopicRole::FailedOver {
            return Ok(());
        }
        if !here.has_members {
            mode.check_standby(here.side, scope)?;
        }
        match self.has_run_here_last(here) {
            true => Ok(()),
            false => Err(GroupWait::Source(reason)),
        }
    }

    /// Call this after [`observe`](Self::observe). A group whose offsets are copied still needs its last copy.
    pub fn admit(&self, now: Mono, facts: &GroupFacts<K>) -> Result<(), GroupWait> {
        let (side, role) = (facts.here.side, facts.scope.role);
        let (count, is_overtaken) = (facts.source.members, self.is_overtaken(&facts.here));
        if role <= TopicRole::FailedOver || (facts.here.has_members && count == 0 && !is_overtaken) {
            return Ok(());
        }
        facts.mode.check_standby(side, facts.scope)?;
        let is_recent = matches!(self.presence, Some(Presence::GoneSince(at)) if now.since(at) < RESTART_MAX);
        let mut commits = facts.source.offsets.values();
        if count > 0 {
            Err(GroupWait::Members { count })
        } else if is_overtaken {
            Err(GroupWait::MembersHere)
        } else if side == GroupSide::Here {
            Ok(())
        } else if facts.source.has_unstable {
            Err(GroupWait::Transaction)
        } else if commits.any(|commit| commit.role == PartitionRole::Failed) {
            // It would begin at an old offset, or at none.
            Err(GroupWait::FailedTopic)
        } else if role == TopicRole::Missing {
            Err(GroupWait::Topics)
        } else if is_recent && role == TopicRole::Following && facts.mode != GroupMode::Forwarding {
            Err(GroupWait::Restart)
        } else {
            Ok(())
        }
    }
}
