//! Warns when the state of idempotent producers takes much of the broker's memory.
//!
//! That state has no total limit. A replica that forgets a producer may append its retry twice. A leader that refuses new
//! producers would not protect its followers, and would lock out every restarted application until others have expired.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_log::PRODUCER_BYTES;
use strom_proto::v1::node_problem::Kind;
use strom_settings::memory_limit;
use strom_types::human_bytes;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(30);
/// Buffers and caches may take about half of the memory limit.
const REPORTED_PERCENT: u64 = 25;

/// Runs apart from the status reports, because a stalled disk can keep a log locked.
pub(super) async fn follow_producer_memory(broker: &Broker) -> ! {
    loop {
        sleep(INTERVAL).await;
        let sampled = broker.clone();
        if let Ok(detail) =
            spawn_blocking(move || problem(&producers_by_topic(&sampled), memory_limit())).await
        {
            broker.context().risks().set(Kind::ProducerMemory, "", detail);
        }
    }
}

/// A producer counts once for each replica that remembers it.
fn producers_by_topic(broker: &Broker) -> BTreeMap<String, usize> {
    let mut by_topic = BTreeMap::new();
    broker.partitions().for_each(|partition| {
        if let producers @ 1.. = partition.log().extent().producers {
            *by_topic.entry(partition.topic().to_string()).or_default() += producers;
        }
    });
    by_topic
}

fn problem(producers_by_topic: &BTreeMap<String, usize>, memory_limit: u64) -> Option<String> {
    let memory = |producers: usize| (producers * PRODUCER_BYTES) as u64;
    let total = memory(producers_by_topic.values().sum());
    let (topic, producers) = producers_by_topic
        .iter()
        .max_by_key(|(_, producers)| **producers)?;
    (total >= memory_limit / 100 * REPORTED_PERCENT).then(|| {
        format!(
            "producer state takes {} of {} memory, and topic {topic} has the most, with {}",
            human_bytes(total),
            human_bytes(memory_limit),
            human_bytes(memory(*producers))
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarter_of_the_memory_is_reported_with_the_largest_topic() {
        let of = |orders| BTreeMap::from([("audit".to_owned(), 100_000), ("orders".to_owned(), orders)]);
        assert_eq!(problem(&BTreeMap::new(), 1 << 30), None);
        assert_eq!(problem(&of(600_000), 1 << 30), None);
        assert_eq!(
            problem(&of(700_000), 1 << 30).unwrap(),
            "producer state takes 280.8 MiB of 1.0 GiB memory, and topic orders has the most, with 245.7 MiB"
        );
    }
}
