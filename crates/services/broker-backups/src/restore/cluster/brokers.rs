//! Decides when enough brokers have started for the restore of a cluster. Those that start later get no partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use strom_metadata::Image;
use strom_types::{BrokerId, TopicId};
use tokio::time::Instant;

/// Brokers that are started together register within this time.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
/// Without `strom.restore.brokers`, a cluster is meant to be smaller than the original if no broker starts for this long.
const SMALLER_AFTER: Duration = Duration::from_secs(30);

/// The brokers in service, in ascending order.
pub(super) struct ActiveBrokers {
    ids: Vec<BrokerId>,
    since: Instant,
}

impl ActiveBrokers {
    pub(super) fn new() -> Self {
        ActiveBrokers {
            ids: Vec::new(),
            since: Instant::now(),
        }
    }

    pub(super) fn update(&mut self, image: &Image) {
        let active = image.brokers().filter(|broker| broker.is_active());
        let ids: Vec<BrokerId> = active.map(|broker| broker.id).collect();
        if ids != self.ids {
            (self.ids, self.since) = (ids, Instant::now());
        }
    }

    /// Whether this broker is the first one, and no other has just started or stopped.
    pub(super) fn is_settled_for(&self, own: BrokerId) -> bool {
        self.ids.first() == Some(&own) && self.unchanged_for() >= SETTLED_AFTER
    }

    pub(super) fn count(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn unchanged_for(&self) -> Duration {
        self.since.elapsed()
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct WantedBrokers {
    /// The highest replication factor.
    replicas: usize,
    /// The brokers that had replicas in the original cluster.
    original: usize,
    /// `strom.restore.brokers`.
    configured: Option<usize>,
}

impl WantedBrokers {
    pub(super) fn new(metadata: &Image, left_out: &BTreeSet<TopicId>, configured: Option<i64>) -> Self {
        let (mut replicas, mut original) = (0, BTreeSet::new());
        for (_, state) in metadata
            .partitions()
            .filter(|(key, _)| !left_out.contains(&key.topic_id))
        {
            replicas = state.target_replicas().count().max(replicas);
            original.extend(state.target_replicas());
        }
        WantedBrokers {
            replicas,
            original: original.len(),
            configured: configured.and_then(|count| usize::try_from(count).ok()),
        }
    }

    /// Why the restore cannot begin with this many brokers.
    pub(super) fn obstacle(self, active: usize, unchanged_for: Duration) -> Option<String> {
        let reason = match self.configured {
            _ if active < self.replicas => format!("the topics have up to {} replicas", self.replicas),
            Some(count) if active < count => format!("strom.restore.brokers is {count}"),
            None if active < self.original && unchanged_for < SMALLER_AFTER => {
                format!("the original cluster had {} brokers", self.original)
            }
            _ => return None,
        };
        Some(format!("{reason}, and only {active} brokers are in service"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_waits_for_brokers_that_start_late() {
        for (configured, active, seconds, waits) in [
            (None, 5, 3, false),
            (None, 3, 10, true),
            (None, 3, 30, false),
            (None, 1, 900, true),
            (Some(3), 3, 3, false),
            (Some(6), 5, 900, true),
            (Some(1), 1, 900, true),
        ] {
            let wanted = WantedBrokers {
                replicas: 2,
                original: 5,
                configured,
            };
            let obstacle = wanted.obstacle(active, Duration::from_secs(seconds));
            assert_eq!(obstacle.is_some(), waits, "{configured:?} {active} {seconds}");
        }
    }
}
