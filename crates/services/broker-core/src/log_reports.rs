//! Answers the controller's queries for the logs that an unclean election compares.

use std::collections::BTreeSet;

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use tokio::task::JoinSet;

use crate::broker::Broker;
use crate::log_bounds::log_bounds;

/// Reads the logs on another thread, because heartbeats must not wait for the disk.
#[derive(Default)]
pub struct LogReporter {
    reading: JoinSet<Vec<v1::LogReport>>,
    ready: Vec<v1::LogReport>,
}

impl LogReporter {
    /// Ignores queries while it works on earlier ones. The controller repeats them.
    pub fn begin(&mut self, broker: &Broker, queries: Vec<v1::LogQuery>) {
        if !queries.is_empty() && self.reading.is_empty() && self.ready.is_empty() {
            let broker = broker.clone();
            self.reading.spawn_blocking(move || read_logs(&broker, queries));
        }
    }

    /// Waits until there are new reports. This is cancel safe.
    pub async fn finished(&mut self) {
        match self.reading.join_next().await {
            Some(reports) => self.ready = reports.unwrap_or_default(),
            None => std::future::pending().await,
        }
    }

    pub fn take(&mut self) -> Vec<v1::LogReport> {
        std::mem::take(&mut self.ready)
    }
}

fn read_logs(broker: &Broker, queries: Vec<v1::LogQuery>) -> Vec<v1::LogReport> {
    // A log that can serve its other records competes with them, so that an empty one cannot beat it.
    let damaged = broker.context().damaged_logs().all();
    let unusable = damaged.iter().filter(|replica| !replica.is_usable);
    let unusable: BTreeSet<_> = unusable.map(|replica| replica.key).collect();
    let report = |query: v1::LogQuery| {
        let key = topic_id_partition(&query.topic_id, query.partition).ok();
        let mut report = v1::LogReport {
            query: Some(query),
            ..Default::default()
        };
        if let Some(partition) = key.and_then(|key| broker.partitions().get(key)) {
            report.bounds = Some(log_bounds(&partition.log(), unusable.contains(&partition.key())));
            report.high_watermark = partition.high_watermark();
        }
        report
    };
    queries.into_iter().map(report).collect()
}
