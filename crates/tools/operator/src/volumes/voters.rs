//! Decides whether the controller quorum needs the volume of a controller.

use std::collections::BTreeSet;

/// The voters, as the quorum's leader reports them.
#[derive(Clone, Debug, Default)]
pub(super) struct Voters {
    pub(super) has_leader: bool,
    pub(super) all: BTreeSet<i32>,
    /// The leader has not heard from these recently.
    pub(super) silent: BTreeSet<i32>,
    /// These lack a committed entry.
    pub(super) lagging: BTreeSet<i32>,
}

impl Voters {
    /// Returns the first reason to keep the volume of `controller`. `lost` has all controllers with a lost volume.
    pub(super) fn can_spare(&self, controller: i32, lost: &BTreeSet<i32>) -> Result<(), String> {
        if !self.has_leader {
            return Err("the controller quorum has no leader".to_owned());
        }
        if self.all.contains(&controller) && !self.silent.contains(&controller) {
            return Err(format!("controller {controller} is still running"));
        }
        let is_in_sync = |id: &&i32| !self.silent.contains(*id) && !self.lagging.contains(*id);
        if self.all.difference(lost).filter(is_in_sync).count() <= self.all.len() / 2 {
            return Err("the controllers that are in sync are not a majority".to_owned());
        }
        Ok(())
    }
}
