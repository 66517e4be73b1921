//! A background producer of numbered records, and the check that every acknowledged record is stored exactly once and
//! in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use rdkafka::producer::FutureRecord;
use tokio::task::JoinHandle;

use crate::librdkafka::{self, ConsumedRecord};

/// The maximum number of records in flight.
const WINDOW: usize = 200;
const ENQUEUE_MAX: Duration = Duration::from_secs(20);
/// librdkafka's `RD_KAFKA_OFFSET_INVALID`.
const NO_OFFSET: i64 = -1001;

/// A producer that writes to the partitions of one topic in the background.
pub struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    task: JoinHandle<History>,
}

/// The outcome of a load.
#[derive(Debug, Default)]
pub struct History {
    pub acknowledged: BTreeMap<i32, Vec<(u64, i64)>>,
    /// Records that the client failed to deliver, with the errors.
    pub failed: Vec<String>,
}

impl Load {
    /// Sends records numbered from `first` round robin to the partitions until stopped.
    pub fn start(bootstrap: &str, topic: &str, partitions: i32, first: u64) -> Self {
        let producer = librdkafka::producer(bootstrap);
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let task = tokio::spawn(send(
            producer,
            topic.to_owned(),
            partitions,
            first,
            (Arc::clone(&stop), Arc::clone(&acknowledged)),
        ));
        Load {
            stop,
            acknowledged,
            task,
        }
    }

    /// The number of records acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` additional records are acknowledged.
    pub async fn wait_for(&self, more: u64) {
        let goal = self.acknowledged() + more;
        crate::until("acknowledgements", || async {
            (self.acknowledged() >= goal).then_some(())
        })
        .await;
    }

    /// Stops the load after all records in flight have completed.
    pub async fn stop(self) -> History {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("the load's task")
    }
}

async fn send(
    producer: librdkafka::Producer,
    topic: String,
    partitions: i32,
    first: u64,
    (stop, acknowledged): (Arc<AtomicBool>, Arc<AtomicU64>),
) -> History {
    let mut history = History::default();
    let mut in_flight = FuturesUnordered::new();
    let mut number = first;
    loop {
        let stopping = stop.load(Ordering::Relaxed);
        if stopping && in_flight.is_empty() {
            break;
        }
        while !stopping && in_flight.len() < WINDOW {
            let partition = i32::try_from(number % u64::from(partitions.unsigned_abs())).unwrap_or(0);
            let (producer, topic, sent) = (producer.clone(), topic.clone(), number);
            number += 1;
            // Enqueue the record here, not in the future, so that each partition receives its numbers in order.
            let text = sent.to_string();
            let record = FutureRecord::to(&topic)
                .partition(partition)
                .key("k")
                .payload(&text);
            match producer.send_result(record) {
                Ok(delivery) => in_flight.push(async move { (sent, delivery.await) }),
                Err((error, _)) => {
                    history.failed.push(format!("{sent}: {error}"));
                    break;
                }
            }
        }
        if let Ok(Some((sent, delivery))) = tokio::time::timeout(ENQUEUE_MAX, in_flight.next()).await {
            match delivery {
                Ok(Ok(delivery)) => {
                    let of = history.acknowledged.entry(delivery.partition).or_default();
                    of.push((sent, delivery.offset));
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
                Ok(Err((error, _))) => history.failed.push(format!("{sent}: {error}")),
                Err(_) => history.failed.push(format!("{sent}: the producer was dropped")),
            }
        }
    }
    for of in history.acknowledged.values_mut() {
        of.sort_unstable();
    }
    history
}

impl History {
    /// Checks the records that were read from one partition.
    ///
    /// # Panics
    ///
    /// Panics if an acknowledged record is missing or has another offset, if a record is duplicated, or if the order is
    /// wrong.
    pub fn check(&self, partition: i32, read: &[ConsumedRecord]) {
        let numbers: Vec<u64> = read
            .iter()
            .map(|read| read.value.parse().expect("a number"))
            .collect();
        for (at, pair) in numbers.windows(2).enumerate() {
            if let [earlier, later] = pair {
                // Ascending offsets point to an error in the log, descending offsets to an error while reading.
                let around = read.iter().skip(at.saturating_sub(8)).take(24);
                let around: Vec<_> = around.map(|read| (read.offset, &read.value)).collect();
                assert!(
                    earlier < later,
                    "partition {partition}: {earlier} comes before {later}: {around:?}"
                );
            }
        }
        let offsets: Vec<i64> = read.iter().map(|read| read.offset).collect();
        for pair in offsets.windows(2) {
            if let [earlier, later] = pair {
                assert_eq!(earlier + 1, *later, "partition {partition}: a gap in the offsets");
            }
        }
        let by_number: BTreeMap<u64, i64> = numbers.into_iter().zip(offsets).collect();
        let acknowledged = self.acknowledged.get(&partition).map_or(&[][..], Vec::as_slice);
        let last_with_offset = acknowledged.iter().rposition(|(_, offset)| *offset != NO_OFFSET);
        for (at, (number, offset)) in acknowledged.iter().enumerate() {
            let found = by_number.get(number);
            // If a batch fails and the next one succeeds, the sequence numbers prove that the log has both. librdkafka then
            // acknowledges the first one without a retry. This happens when the leader changes behind a gateway.
            let is_implicit = *offset == NO_OFFSET && Some(at) < last_with_offset;
            assert!(
                found.is_some_and(|found| found == offset || is_implicit),
                "partition {partition}: record {number} was acknowledged at {offset}, and found at {found:?}"
            );
        }
    }
}
