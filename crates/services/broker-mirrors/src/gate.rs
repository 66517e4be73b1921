//! Groups whose members wait until the group may begin here.

use std::collections::HashMap;
use std::time::Duration;

use strom_locks::Mutex;
use strom_types::{ErrorCode, Mono};
use tokio::sync::Notify;

/// How long members may join after the group was admitted. Its offsets are not copied meanwhile.
const ADMITTED_FOR: Duration = Duration::from_secs(60);
/// A group is forgotten if no member has tried to join for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// How often to check whether a group may begin.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Members of further groups have to try again later.
const GROUPS_MAX: usize = 10_000;

/// Whether a group may have members here.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    Begins,
    /// It has to wait for this.
    Waits(String),
}

struct JoiningGroup {
    asked_at: Mono,
    checked_at: Option<Mono>,
    admission: Admission,
}

/// Members ask to join, and the task that copies the offsets admits their groups.
#[derive(Default)]
pub(crate) struct GroupGate {
    groups: Mutex<HashMap<String, JoiningGroup>>,
    asked: Notify,
}

impl GroupGate {
    /// Call this when a member wants to join a group that may have members at the source. With this error, clients try again.
    pub(crate) fn join(&self, group: &str, now: Mono) -> Result<(), ErrorCode> {
        let mut groups = self.groups.lock();
        groups.retain(|_, group| now.since(group.asked_at) < FORGOTTEN_AFTER);
        let has_room = groups.len() < GROUPS_MAX;
        match groups.get_mut(group) {
            Some(known) => {
                known.asked_at = now;
                if known.is_admitted(now) {
                    return Ok(());
                }
            }
            None if has_room => {
                let joining = JoiningGroup {
                    asked_at: now,
                    checked_at: None,
                    admission: Admission::Waits("the first check".to_owned()),
                };
                groups.insert(group.to_owned(), joining);
            }
            None => {}
        }
        drop(groups);
        self.asked.notify_one();
        Err(ErrorCode::CoordinatorLoadInProgress)
    }

    /// Waits until a member has asked to join.
    pub(crate) async fn asked(&self) {
        self.asked.notified().await;
    }

    /// The groups to check now.
    pub(crate) fn due(&self, now: Mono) -> Vec<String> {
        let mut groups = self.groups.lock();
        let due = groups.iter_mut().filter(|(_, group)| {
            let was_checked = group.checked_at.is_some_and(|at| now.since(at) < CHECK_INTERVAL);
            !was_checked && !group.is_admitted(now)
        });
        let due = due.map(|(name, group)| {
            group.checked_at = Some(now);
            name.clone()
        });
        due.collect()
    }

    /// Sets the result of a check.
    pub(crate) fn decide(&self, group: &str, now: Mono, admission: Admission) {
        if let Some(group) = self.groups.lock().get_mut(group) {
            group.checked_at = Some(now);
            group.admission = admission;
        }
    }

    /// Call this when the group has members here.
    pub(crate) fn forget(&self, group: &str) {
        self.groups.lock().remove(group);
    }

    /// Whether members may be joining now, so that the group's offsets must not change.
    pub(crate) fn is_admitted(&self, group: &str, now: Mono) -> bool {
        let groups = self.groups.lock();
        groups.get(group).is_some_and(|group| group.is_admitted(now))
    }

    /// What the members of a group wait for, if there are any.
    pub(crate) fn waits_for(&self, group: &str) -> Option<String> {
        match &self.groups.lock().get(group)?.admission {
            Admission::Begins => None,
            Admission::Waits(reason) => Some(reason.clone()),
        }
    }
}

impl JoiningGroup {
    fn is_admitted(&self, now: Mono) -> bool {
        let is_recent = self.checked_at.is_some_and(|at| now.since(at) < ADMITTED_FOR);
        self.admission == Admission::Begins && is_recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_wait_until_the_group_is_admitted() {
        let at = |ms| Mono(0) + Duration::from_millis(ms);
        let gate = GroupGate::default();
        let waits = Err(ErrorCode::CoordinatorLoadInProgress);
        assert_eq!(gate.join("g", at(0)), waits);
        assert_eq!(gate.due(at(0)), ["g"]);
        assert_eq!(gate.due(at(100)), Vec::<String>::new());
        gate.decide("g", at(100), Admission::Waits("members".to_owned()));
        assert_eq!(gate.waits_for("g").as_deref(), Some("members"));
        assert_eq!(gate.join("g", at(700)), waits);
        assert_eq!(gate.due(at(700)), ["g"]);
        gate.decide("g", at(700), Admission::Begins);
        assert_eq!(gate.join("g", at(800)), Ok(()));
        assert!(gate.is_admitted("g", at(900)));
        assert_eq!(gate.waits_for("g"), None);
        // The clients have stopped. Members at the source may have continued meanwhile.
        assert_eq!(gate.join("g", at(120_000)), waits);
        assert_eq!(gate.due(at(120_000)), ["g"]);
    }
}
