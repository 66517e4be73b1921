//! The traffic between two samples of a cluster.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use strom_operations::sample::Growth;

use super::sample::{RecordBytes, Sample};

/// Records and bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Rate {
    pub(super) records: f64,
    pub(super) bytes: f64,
}

#[derive(Debug, Default)]
pub(super) struct Rates {
    /// Length of the measurement.
    pub(super) seconds: f64,
    /// Written to each topic.
    pub(super) topics: HashMap<Arc<str>, Rate>,
    /// Written to the partitions that each broker leads.
    pub(super) brokers: BTreeMap<i32, Rate>,
    /// Records per second that each group reads.
    pub(super) groups: HashMap<Arc<str>, f64>,
    /// Written to all topics except internal ones.
    pub(super) written: Rate,
    /// Bytes per second that clients write and read. `None` if no gateway reports them.
    pub(super) clients: Option<(f64, f64)>,
    /// Bytes per second between racks. `None` unless all gateways and brokers report them.
    pub(super) cross_rack: Option<f64>,
}

impl Rates {
    /// `None` if no time has passed.
    pub(super) fn between(before: &Sample, now: &Sample) -> Option<Self> {
        let seconds = now.cluster.at.since(before.cluster.at).as_secs_f64();
        if seconds <= 0.0 {
            return None;
        }
        let mut rates = Rates {
            seconds,
            clients: clients(before, now, seconds),
            cross_rack: cross_rack(before, now, seconds),
            ..Rates::default()
        };
        let (before, now) = (&before.cluster, &now.cluster);
        let mut written = Growth::default();
        for (name, topic) in &now.topics {
            let growth = now.topic_growth(before, name);
            if !topic.internal {
                written = written.and(growth);
            }
            rates.topics.insert(Arc::clone(name), Rate::new(growth, seconds));
        }
        rates.written = Rate::new(written, seconds);
        for (id, growth) in now.broker_growth(before) {
            rates.brokers.insert(id, Rate::new(growth, seconds));
        }
        for (name, group) in &now.groups {
            let earlier = before.groups.get(name);
            // After a reset of the offsets or the first commit in a partition, the difference is not what was read.
            let comparable = earlier.filter(|earlier| {
                earlier.has_members() && group.has_members() && earlier.partitions == group.partitions
            });
            if let Some(earlier) = comparable {
                let read = group.committed.saturating_sub(earlier.committed).max(0);
                rates.groups.insert(Arc::clone(name), read as f64 / seconds);
            }
        }
        Some(rates)
    }
}

impl Rate {
    /// Values that one sample lacks count as 0.
    fn new(growth: Growth, seconds: f64) -> Self {
        Rate {
            records: growth.records.unwrap_or(0) as f64 / seconds,
            bytes: growth.bytes.unwrap_or(0) as f64 / seconds,
        }
    }
}

/// Adds the differences of all gateways. The totals of a gateway that has restarted begin at 0 again.
fn clients(before: &Sample, now: &Sample, seconds: f64) -> Option<(f64, f64)> {
    let difference = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now) as f64 / seconds;
    let rates = now.gateways.iter().filter_map(|(gateway, now)| {
        let RecordBytes { written, read, .. } = before.gateways.get(gateway)?;
        Some((difference(now.written, *written), difference(now.read, *read)))
    });
    rates.reduce(|(written, read), (more_written, more_read)| (written + more_written, read + more_read))
}

fn cross_rack(before: &Sample, now: &Sample, seconds: f64) -> Option<f64> {
    let bytes = now
        .cross_rack
        .as_ref()?
        .bytes_since(before.cross_rack.as_ref()?)?;
    Some(bytes as f64 / seconds)
}
