//! Makes librdkafka follow its transaction coordinator to another gateway.
//!
//! It takes the coordinator's address from its metadata, and keeps it until FindCoordinator names another broker. In Kafka, a
//! broker whose address is dead also stops being the coordinator. In Strom, only its gateway may be gone.

use strom_locks::Mutex;
use strom_types::BrokerId;

/// No broker has this id, so librdkafka drops the address and refreshes its metadata. After an error or -1, it would return to
/// the same address until its next regular refresh, which takes five minutes by default.
pub(crate) const UNKNOWN_BROKER: i32 = -2;

/// librdkafka repeats each successful lookup once. Another id in that reply would close a working connection, again and again.
const ANSWERS_MAX: u8 = 2;

/// The transaction coordinator that a connection's last lookup has returned, and how many in a row have returned it.
///
/// Their times do not matter. If the old address drops packets, each attempt to connect takes as long as the client allows.
#[derive(Debug, Default)]
pub(crate) struct CoordinatorLookups(Mutex<Option<(BrokerId, u8)>>);

impl CoordinatorLookups {
    /// A client that keeps asking for the same coordinator may be unable to reach it. One lookup must then return
    /// [`UNKNOWN_BROKER`].
    pub(crate) fn allows(&self, coordinator: BrokerId) -> bool {
        let mut last = self.0.lock();
        let answers = match *last {
            Some((id, answers)) if id == coordinator => answers,
            _ => 0,
        };
        *last = (answers < ANSWERS_MAX).then_some((coordinator, answers + 1));
        last.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_third_equal_answer_is_refused() {
        let lookups = CoordinatorLookups::default();
        let allowed = [1, 1, 2, 2, 2, 2, 2, 2].map(|id| lookups.allows(BrokerId(id)));
        assert_eq!(allowed, [true, true, true, true, false, true, true, false]);
    }
}
