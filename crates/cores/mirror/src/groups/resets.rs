//! Decides whether a reset or a deletion of offsets here would last, and makes resets last.
//!
//! A reset is an anonymous commit, like each commit of a consumer that uses `assign()`. Such a commit supersedes the
//! offset that the source has at that moment. The next commit at the source is newer again.

use strom_types::{ErrorCode, GroupSide};

use super::{GroupAtTarget, GroupFacts, GroupStep, GroupTracker, NO_OFFSET, Presence, TopicRole};

impl<K: Ord> GroupFacts<K> {
    /// Checks an anonymous commit. `step` is the outcome of these facts.
    pub fn check_commit(&self, step: GroupStep) -> Result<(), ErrorCode> {
        if self.source.members > 0 && self.scope.role > TopicRole::FailedOver {
            Err(ErrorCode::NonEmptyGroup)
        } else if self.source.has_unstable || step == GroupStep::HandBack {
            Err(ErrorCode::CoordinatorLoadInProgress)
        } else {
            Ok(())
        }
    }

    /// Nothing remains of a deleted group, so the source's offsets would be copied like those of a new one.
    pub fn check_deletion(&self, keys: &[K]) -> Result<(), ErrorCode> {
        match self.source.has_unstable || keys.iter().any(|key| self.source.offsets.contains_key(key)) {
            true => Err(ErrorCode::NonEmptyGroup),
            false => Ok(()),
        }
    }
}

impl<K: Ord + Clone> GroupTracker<K> {
    /// Whether an anonymous commit in this partition lasts without a request to the source.
    pub fn is_superseded(&self, key: &K) -> bool {
        self.presence != Some(Presence::Present) && self.superseded.contains_key(key)
    }

    /// Whether no run at the source is known that followed the last one here.
    pub fn has_run_here_last(&self, here: &GroupAtTarget<K>) -> bool {
        here.side == GroupSide::Here && self.overtaken_at.is_none()
    }

    /// Call this before an anonymous commit. `facts` may be missing only if the group has run here last. Returns false if
    /// an earlier commit has superseded the source's offset already.
    pub fn supersede(&mut self, key: &K, facts: Option<&GroupFacts<K>>) -> bool {
        let offset = match facts {
            Some(facts) => facts.source.offsets.get(key).map(|commit| commit.offset),
            None => self.source.as_ref().and_then(|known| known.get(key)).copied(),
        };
        self.superseded
            .insert(key.clone(), offset.unwrap_or(NO_OFFSET))
            .is_none()
    }

    /// Undoes [`supersede`](Self::supersede) after the commit has failed.
    pub fn reinstate(&mut self, key: &K) {
        self.superseded.remove(key);
    }

    pub(super) fn expire_superseded(&mut self, facts: &GroupFacts<K>) {
        self.superseded.retain(|key, offset| {
            let commit = facts.source.offsets.get(key);
            !facts.here.has_members
                && facts.here.offsets.contains_key(key)
                && commit.is_none_or(|commit| commit.position_here() == commit.role.position_here(*offset))
        });
    }

    /// A group can be reset at the source before it goes back. The reset is copied only after that.
    pub(super) fn update_outdated(&mut self, facts: &GroupFacts<K>) {
        let GroupFacts { here, source, .. } = facts;
        for (key, handled) in self.source.iter().flatten() {
            if here.side == GroupSide::Here
                && let Some((commit, &offset)) = source.offsets.get(key).zip(here.offsets.get(key))
                && commit.offset < offset.min(*handled)
            {
                self.outdated.insert(key.clone(), offset);
            }
        }
        self.outdated
            .retain(|key, offset| !here.has_members && here.offsets.get(key) == Some(&*offset));
    }
}
