//! What the operator reports about volumes, as Kubernetes events.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::Mono;

/// A lasting event is repeated, because Kubernetes deletes events after an hour.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// The reason of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Growing,
    CannotGrow,
    Lost,
    Replaced,
    NotReplaced,
    CheckFailed,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Event {
    pub(super) reason: Reason,
    /// Contains no figure that changes all the time, because only equal events are suppressed.
    pub(super) message: String,
}

impl Reason {
    pub(super) fn because(self, message: impl Into<String>) -> Event {
        Event {
            reason: self,
            message: message.into(),
        }
    }

    pub(super) fn name(self) -> String {
        format!("Volume{self:?}")
    }

    pub(super) fn is_warning(self) -> bool {
        !matches!(self, Reason::Growing | Reason::Replaced)
    }
}

/// When the events of the last round were reported, by the uid of their object.
#[derive(Debug, Default)]
pub(super) struct RecentEvents {
    previous_round: BTreeMap<(String, Event), Mono>,
    this_round: BTreeMap<(String, Event), Mono>,
}

impl RecentEvents {
    pub(super) fn begin_round(&mut self) {
        self.previous_round = std::mem::take(&mut self.this_round);
    }

    /// An event that returns after a pause is due again, so that an object's latest event shows its current state.
    pub(super) fn is_due(&mut self, uid: &str, event: &Event, now: Mono) -> bool {
        let key = (uid.to_owned(), event.clone());
        let reported = self
            .previous_round
            .remove(&key)
            .filter(|at| now.since(*at) < REPEAT_INTERVAL);
        self.this_round.insert(key, reported.unwrap_or(now));
        reported.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_reported_when_it_begins_and_rarely_while_it_lasts() {
        let mut recent = RecentEvents::default();
        let rounds = [
            (0, "lost"),
            (1, "lost"),
            (2, "blocked"),
            (3, "lost"),
            (32, "lost"),
            (33, "lost"),
            (34, "lost"),
        ];
        let due = rounds.map(|(minute, message)| {
            recent.begin_round();
            recent.is_due(
                "claim",
                &Reason::Lost.because(message),
                Mono(0) + Duration::from_secs(minute * 60),
            )
        });
        assert_eq!(due, [true, false, true, true, false, true, false]);
    }
}
