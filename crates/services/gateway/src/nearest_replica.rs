//! Lets consumers read from a replica in their own rack (KIP-392), or in that of their gateway.

use std::collections::BTreeSet;
use std::time::Duration;

use strom_locks::Mutex;
use strom_metadata::{Image, PartitionState};
use strom_types::{BrokerId, Mono, TopicIdPartition};

use crate::client_software::{JAVA_CLIENT, is_librdkafka};

/// How long a consumer reads from the leader after a follower has failed to answer it.
const LEADER_ONLY: Duration = Duration::from_secs(60);
/// Minimum time between the starts of two fetches of a consumer without a backlog, if leaders confirm their ends. It limits
/// the traffic between racks that the confirmations cause.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(10);
/// How long a redirect is remembered. librdkafka pauses a partition that is redirected more often.
const REDIRECT_PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of redirects that a connection remembers. Further partitions wait for the next period.
const REDIRECTS_MAX: usize = 10_000;
/// The oldest librdkafka that is redirected. Version 1 waits up to five minutes for a follower that has stopped, and 2.1.0
/// can crash when a redirect expires.
const LIBRDKAFKA_MIN: (u16, u16) = (2, 2);

/// Whether the consumer of a connection may read from followers, and when.
#[derive(Debug, Default)]
pub(crate) struct FollowerReads {
    leader_only_until: Mutex<Option<Mono>>,
    next_fetch: Mutex<Mono>,
}

impl FollowerReads {
    pub(crate) fn are_allowed(&self, now: Mono) -> bool {
        self.leader_only_until.lock().is_none_or(|until| now >= until)
    }

    /// Called if the follower does not have the offset, is no longer a replica, or runs a version that does not serve
    /// consumers.
    pub(crate) fn record_failure(&self, now: Mono) {
        *self.leader_only_until.lock() = Some(now + LEADER_ONLY);
    }

    /// Called when leaders are asked to confirm the ends in the replies of followers.
    pub(crate) fn record_confirmation(&self, now: Mono) {
        *self.next_fetch.lock() = now + CONFIRMATION_INTERVAL;
    }

    /// How long a consumer without a backlog waits before its fetch begins.
    pub(crate) fn pause(&self, now: Mono) -> Duration {
        self.next_fetch.lock().since(now)
    }
}

/// The partitions for which a connection's consumer was recently sent to a follower's own gateway.
///
/// A consumer that requests such a partition again gets its records here. It probably cannot reach that gateway.
#[derive(Debug, Default)]
pub(crate) struct Redirects(Mutex<RedirectPeriod>);

#[derive(Debug, Default)]
struct RedirectPeriod {
    end: Mono,
    partitions: BTreeSet<TopicIdPartition>,
}

impl Redirects {
    pub(crate) fn allows(&self, now: Mono, partition: TopicIdPartition) -> bool {
        let period = self.0.lock();
        let has_room = period.partitions.len() < REDIRECTS_MAX;
        now >= period.end || (has_room && !period.partitions.contains(&partition))
    }

    pub(crate) fn record(&self, now: Mono, partitions: &[TopicIdPartition]) {
        if partitions.is_empty() {
            return;
        }
        let mut period = self.0.lock();
        if now >= period.end {
            period.end = now + REDIRECT_PERIOD;
            period.partitions.clear();
        }
        let room = REDIRECTS_MAX.saturating_sub(period.partitions.len());
        period.partitions.extend(partitions.iter().take(room));
    }
}

/// Whether a client library returns to the leader when the follower to which it was redirected stops. Java's client and
/// recent versions of librdkafka do. franz-go and KafkaJS can wait for that follower for minutes.
pub(crate) fn returns_to_leader(software: &str, version: &str) -> bool {
    software == JAVA_CLIENT
        || is_librdkafka(software) && librdkafka_version(version).is_some_and(|found| found >= LIBRDKAFKA_MIN)
}

/// The major and minor version. Some bindings put their own version first, as in `2.3.0-rdkafka-2.2.0`.
fn librdkafka_version(version: &str) -> Option<(u16, u16)> {
    let mut numbers = version.rsplit("rdkafka-").next()?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Returns an in-sync follower in the consumer's rack, or `None` if the leader is in that rack.
pub(crate) fn follower_in_rack(image: &Image, state: &PartitionState, rack: &str) -> Option<BrokerId> {
    let is_there = |id: &BrokerId| {
        let broker = image.broker(*id);
        broker.is_some_and(|broker| {
            broker.is_active() && !broker.demoted && broker.rack.as_deref() == Some(rack)
        })
    };
    if state.leader.as_ref().is_none_or(is_there) {
        return None;
    }
    state.isr.iter().copied().find(|id| is_there(id))
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    fn partition(index: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::ZERO, index)
    }

    #[test]
    fn only_libraries_that_return_to_the_leader_are_redirected() {
        for (software, version, returns) in [
            ("apache-kafka-java", "2.8.2", true),
            ("librdkafka", "2.2.0", true),
            ("librdkafka", "2.16.1-RC1", true),
            ("librdkafka", "3.0.0", true),
            ("confluent-kafka-python", "2.16.1-rdkafka-2.16.1", true),
            ("confluent-kafka-go", "2.3.0", true),
            ("librdkafka", "1.9.2", false),
            ("librdkafka", "2.1.0", false),
            ("confluent-kafka-python", "2.3.0-rdkafka-1.9.2", false),
            ("librdkafka", "unknown", false),
            ("kgo", "2.3.0", false),
        ] {
            let found = returns_to_leader(software, version);
            assert_eq!(found, returns, "{software} {version}");
        }
    }

    #[test]
    fn only_a_confirmation_delays_the_next_fetch() {
        let (reads, start) = (FollowerReads::default(), Mono(5));
        assert_eq!(reads.pause(start), Duration::ZERO);
        reads.record_confirmation(start);
        assert_eq!(reads.pause(start), CONFIRMATION_INTERVAL);
        assert_eq!(reads.pause(start + CONFIRMATION_INTERVAL * 2), Duration::ZERO);
    }

    #[test]
    fn each_partition_is_redirected_once_in_a_period() {
        let (redirects, start) = (Redirects::default(), Mono(5));
        assert!(redirects.allows(start, partition(0)));
        redirects.record(start, &[partition(0)]);
        let soon = start + REDIRECT_PERIOD / 2;
        assert!(!redirects.allows(soon, partition(0)));
        assert!(redirects.allows(soon, partition(1)));
        let later = start + REDIRECT_PERIOD;
        assert!(redirects.allows(later, partition(0)));
        redirects.record(later, &[partition(1)]);
        assert!(redirects.allows(later, partition(0)));
    }

    #[test]
    fn partitions_beyond_the_limit_are_served_instead_of_redirected_again() {
        let redirects = Redirects::default();
        let all: Vec<_> = (0..).map(partition).take(REDIRECTS_MAX + 5).collect();
        redirects.record(Mono(0), &all);
        assert_eq!(redirects.0.lock().partitions.len(), REDIRECTS_MAX);
        assert!(all.iter().all(|partition| !redirects.allows(Mono(0), *partition)));
    }
}
