//! Client traffic by topic. The counters of a topic live as long as its partitions on this broker.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use strom_locks::Mutex;

#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// As in Kafka, a request counts once for each partition that it names.
#[derive(Debug, Default)]
pub struct Traffic {
    pub records_in: Count,
    pub bytes_in: Count,
    pub bytes_out: Count,
    pub produce_requests: Count,
    pub failed_produce_requests: Count,
    pub fetch_requests: Count,
    pub failed_fetch_requests: Count,
    pub share_fetch_requests: Count,
    pub failed_share_fetch_requests: Count,
    pub share_acknowledge_requests: Count,
    pub failed_share_acknowledge_requests: Count,
    pub remote_copy_bytes: Count,
    pub remote_copy_requests: Count,
    pub remote_copy_errors: Count,
    pub remote_delete_requests: Count,
    pub remote_delete_errors: Count,
    pub remote_fetch_bytes: Count,
    pub remote_fetch_requests: Count,
    pub remote_fetch_errors: Count,
}

#[derive(Default)]
pub(super) struct TrafficByTopic {
    all: Traffic,
    topics: Mutex<HashMap<Arc<str>, Weak<Traffic>>>,
}

impl TrafficByTopic {
    pub(super) fn all(&self) -> &Traffic {
        &self.all
    }

    pub(super) fn of(&self, topic: &Arc<str>) -> Arc<Traffic> {
        let mut topics = self.topics.lock();
        if let Some(traffic) = topics.get(topic).and_then(Weak::upgrade) {
            return traffic;
        }
        if topics.len() == topics.capacity() {
            topics.retain(|_, traffic| traffic.strong_count() > 0);
        }
        let traffic = Arc::new(Traffic::default());
        topics.insert(topic.clone(), Arc::downgrade(&traffic));
        traffic
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topics_counters_end_with_its_last_partition() {
        let traffic = TrafficByTopic::default();
        let topic: Arc<str> = Arc::from("t");
        let (one, two) = (traffic.of(&topic), traffic.of(&topic));
        one.records_in.add(3);
        assert_eq!(two.records_in.get(), 3);
        drop(one);
        assert_eq!(traffic.of(&topic).records_in.get(), 3);
        drop(two);
        assert_eq!(traffic.of(&topic).records_in.get(), 0, "a new topic of that name");
        for n in 0..1_000 {
            traffic.of(&Arc::from(format!("gone {n}")));
        }
        assert!(
            traffic.topics.lock().len() < 10,
            "counters without a partition are removed"
        );
    }
}
