//! Groups whose members wait until the group may begin here.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_locks::Mutex;
use strom_mirror::GroupWait;
use strom_types::{ErrorCode, Mono};
use tokio::sync::Notify;
use tokio::time::timeout;

/// How long an admission waits for a member. The group's offsets are not copied meanwhile.
const ADMITTED_FOR: Duration = Duration::from_secs(10);
/// How long it lasts after the first member. Later members need a new check.
const USED_FOR: Duration = Duration::from_secs(1);
/// A group is forgotten if no member has tried to join for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// How often to check whether a group may begin.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a request waits before it is refused. Java's Streams client sends the next one without a pause.
const HOLD_MAX: Duration = Duration::from_millis(500);
/// Members of further groups have to try again later.
const GROUPS_MAX: usize = 10_000;

struct JoiningGroup {
    asked_at: Mono,
    /// A member has been refused since the last check began.
    is_wanted: bool,
    /// No member with another protocol type has tried to join.
    is_consumer: bool,
    checked_at: Option<Mono>,
    /// The end of the admission.
    admitted_until: Result<Mono, GroupWait>,
}

/// Members ask to join, and the task that copies the offsets admits their groups.
#[derive(Default)]
pub(crate) struct GroupGate {
    groups: Mutex<BTreeMap<String, JoiningGroup>>,
    asked: Notify,
    admitted: Notify,
}

impl GroupGate {
    /// Call this when a new member wants to join. With this error, clients of all protocols try again.
    pub(crate) async fn pass(
        &self,
        group: &str,
        is_consumer: bool,
        now: impl Fn() -> Mono,
    ) -> Result<(), ErrorCode> {
        let passed = async {
            loop {
                let admitted = self.admitted.notified();
                if self.join(group, is_consumer, now()) {
                    return;
                }
                admitted.await;
            }
        };
        let passed = timeout(HOLD_MAX, passed).await;
        passed.map_err(|_| ErrorCode::CoordinatorLoadInProgress)
    }

    /// Returns whether the member may join now.
    fn join(&self, name: &str, is_consumer: bool, now: Mono) -> bool {
        let mut groups = self.groups.lock();
        if groups.len() >= GROUPS_MAX && !groups.contains_key(name) {
            return false;
        }
        let group = groups.entry(name.to_owned()).or_insert(JoiningGroup {
            asked_at: now,
            is_wanted: false,
            is_consumer,
            checked_at: None,
            admitted_until: Err(GroupWait::FirstCheck),
        });
        group.asked_at = now;
        group.is_consumer &= is_consumer;
        group.is_wanted = !group.is_admitted(now);
        if group.is_wanted {
            self.asked.notify_one();
        } else if let Ok(until) = &mut group.admitted_until {
            *until = (*until).min(now + USED_FOR);
        }
        !group.is_wanted
    }

    /// Waits until a group may be due.
    pub(crate) async fn asked(&self) {
        let _ = timeout(CHECK_INTERVAL, self.asked.notified()).await;
    }

    /// The groups to check now.
    pub(crate) fn due(&self, now: Mono) -> Vec<String> {
        let mut groups = self.groups.lock();
        groups.retain(|_, group| now.since(group.asked_at) < FORGOTTEN_AFTER);
        let due = groups.iter_mut().filter(|(_, group)| {
            let was_checked = group.checked_at.is_some_and(|at| now.since(at) < CHECK_INTERVAL);
            group.is_wanted && !was_checked && !group.is_admitted(now)
        });
        let due = due.map(|(name, group)| {
            group.is_wanted = false;
            name.clone()
        });
        due.collect()
    }

    /// Sets the result of a check.
    pub(crate) fn decide(&self, group: &str, now: Mono, admission: Result<(), GroupWait>) {
        let is_admitted = admission.is_ok();
        if let Some(group) = self.groups.lock().get_mut(group) {
            group.checked_at = Some(now);
            group.admitted_until = admission.map(|()| now + ADMITTED_FOR);
        }
        if is_admitted {
            self.admitted.notify_waiters();
        }
    }

    /// Whether members may be joining now, so that the group's offsets must not change.
    pub(crate) fn is_admitted(&self, group: &str, now: Mono) -> bool {
        let groups = self.groups.lock();
        groups.get(group).is_some_and(|group| group.is_admitted(now))
    }

    pub(crate) fn is_locked_out(&self, group: &str) -> bool {
        let groups = self.groups.lock();
        groups
            .get(group)
            .is_some_and(|group| group.admitted_until.as_ref().is_err_and(GroupWait::locks_out))
    }

    pub(crate) fn is_consumer(&self, group: &str) -> bool {
        self.groups
            .lock()
            .get(group)
            .is_some_and(|group| group.is_consumer)
    }

    /// What members wait for, by group.
    pub(crate) fn waiting(&self) -> BTreeMap<String, GroupWait> {
        let groups = self.groups.lock();
        let waiting = groups.iter();
        let waiting =
            waiting.filter_map(|(name, group)| Some((name.clone(), group.admitted_until.clone().err()?)));
        waiting.collect()
    }
}

impl JoiningGroup {
    fn is_admitted(&self, now: Mono) -> bool {
        self.admitted_until.as_ref().is_ok_and(|until| now < *until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_wait_until_the_group_is_admitted() {
        let at = |ms| Mono(0) + Duration::from_millis(ms);
        let gate = GroupGate::default();
        assert!(!gate.join("g", true, at(0)));
        assert_eq!(gate.due(at(0)), ["g"]);
        gate.decide("g", at(100), Err(GroupWait::Restart));
        assert_eq!(gate.waiting().get("g"), Some(&GroupWait::Restart));
        assert!(gate.due(at(700)).is_empty(), "its members may have stopped");
        assert!(!gate.join("g", true, at(700)));
        assert_eq!(gate.due(at(700)), ["g"]);
        gate.decide("g", at(700), Ok(()));
        assert!(gate.join("g", true, at(5_000)));
        assert!(gate.is_admitted("g", at(5_100)));
        assert!(gate.waiting().is_empty());
        // That member has left. The group may have gone back to the source meanwhile.
        assert!(!gate.join("g", true, at(7_000)));
        assert_eq!(gate.due(at(7_000)), ["g"]);
    }
}
