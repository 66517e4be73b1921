//! The metrics of mirrors. Each broker exposes those of its own partitions and groups.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use strom_broker_core::broker_context::Images;
use strom_metadata::{Image, MirrorPartitionState};
use strom_telemetry::SeriesWriter;
use strom_types::BrokerId;

use crate::running::RunningMirrors;
use crate::state::{PartitionStatuses, RecordCounts};

pub(crate) struct MirrorCollector {
    pub(crate) running: RunningMirrors,
    pub(crate) images: Images,
    pub(crate) broker: BrokerId,
}

/// The partitions of one topic on this broker.
#[derive(Default)]
struct TopicLag {
    /// `None` if the end of a source partition is unknown.
    records: Option<i64>,
    time: Duration,
    late: i64,
    is_copying: bool,
}

type Labels = [(&'static str, String); 2];

impl fmt::Debug for MirrorCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MirrorCollector")
    }
}

impl Collector for MirrorCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (mut topics, mut counts) = (Vec::new(), Vec::new());
        for (name, mirror) in &*self.running.read() {
            let labels = |topic: &Arc<str>| [("mirror", name.to_string()), ("topic", topic.to_string())];
            let lags = topic_lags(&mirror.state.statuses.lock());
            topics.extend(lags.into_iter().map(|(topic, lag)| (labels(&topic), lag)));
            let by_topic = mirror.state.counts.lock();
            counts.extend(by_topic.iter().map(|(topic, count)| (labels(topic), *count)));
        }
        let mut out = SeriesWriter::new(encoder);
        let copying = || topics.iter().filter(|(_, lag)| lag.is_copying);
        out.gauges(
            "strom_mirror_lag_records",
            "Records that are not copied from the source cluster yet, or after the promotion, back to it",
            copying().filter_map(|(labels, lag)| Some((labels.clone(), lag.records?))),
        )?;
        out.gauges(
            "strom_mirror_lag_seconds",
            "Time since both clusters last had the same records",
            copying().map(|(labels, lag)| (labels.clone(), lag.time.as_secs_f64())),
        )?;
        let promoted = topics.iter().filter(|(_, lag)| !lag.is_copying);
        out.gauges(
            "strom_mirror_late_records",
            "Records that were written to the source cluster after the promotion, if there is no reverse copy",
            promoted.map(|(labels, lag)| (labels.clone(), lag.late)),
        )?;
        let series = |count: fn(&RecordCounts) -> u64| {
            counts
                .iter()
                .map(move |(labels, counts)| (labels.clone(), count(counts)))
        };
        out.counters(
            "strom_mirror_missed_records",
            "Records that the source cluster deleted before they were copied",
            None,
            series(|counts| counts.missed),
        )?;
        out.counters(
            "strom_mirror_forwarded_records",
            "Records of clients that were forwarded to the source cluster",
            None,
            series(|counts| counts.forwarded),
        )?;
        out.counters(
            "strom_mirror_direct_records",
            "Records that producers wrote to the source cluster directly before the promotion",
            None,
            series(|counts| counts.direct),
        )?;
        out.gauges(
            "strom_mirror_groups_on_both_sides",
            "Groups of this coordinator that have members here and in the source cluster",
            groups_on_both_sides(&self.running),
        )?;
        let states = partition_states(&(self.images)(), self.broker);
        out.gauges(
            "strom_mirror_partitions",
            "Mirrored partitions that this broker leads, by state: copying, promoting, failing_over, promoted, \
             reverting, diverged or failed",
            states,
        )
    }
}

fn groups_on_both_sides(running: &RunningMirrors) -> Vec<([(&'static str, String); 1], usize)> {
    let running = running.read();
    let counts = running.iter().map(|(name, mirror)| {
        let groups = mirror.state.groups.lock();
        let count = groups.values().filter(|group| group.is_on_both_sides).count();
        ([("mirror", name.to_string())], count)
    });
    counts.collect()
}

fn topic_lags(statuses: &PartitionStatuses) -> BTreeMap<Arc<str>, TopicLag> {
    let mut topics: BTreeMap<Arc<str>, TopicLag> = BTreeMap::new();
    for status in statuses.values() {
        let topic = topics.entry(Arc::clone(&status.topic)).or_insert(TopicLag {
            records: Some(0),
            ..TopicLag::default()
        });
        topic.late += status.copy.late;
        if !status.is_promoted || status.copy.reverse_lag.is_some() {
            topic.is_copying = true;
            topic.time = topic.time.max(status.copy.lag);
            let records = topic.records.zip(status.lag_records());
            topic.records = records.map(|(sum, records)| sum + records);
        }
    }
    topics
}

fn partition_states(image: &Image, broker: BrokerId) -> Vec<(Labels, usize)> {
    let mut counts: BTreeMap<Labels, usize> = BTreeMap::new();
    for mirror in image.mirrors().iter() {
        for mirrored in image.mirrors().topics_of(&mirror.name) {
            let partitions = image
                .topic(mirrored.id)
                .into_iter()
                .flat_map(|topic| &topic.partitions);
            for (&partition, _) in partitions.filter(|(_, state)| state.leader == Some(broker)) {
                let state = state_name(mirrored.partition(partition)).to_owned();
                *counts
                    .entry([("mirror", mirror.name.to_string()), ("state", state)])
                    .or_default() += 1;
            }
        }
    }
    counts.into_iter().collect()
}

fn state_name(state: &MirrorPartitionState) -> &'static str {
    match state {
        MirrorPartitionState::Copying => "copying",
        MirrorPartitionState::Promoting => "promoting",
        MirrorPartitionState::FailingOver => "failing_over",
        MirrorPartitionState::Promoted(_) => "promoted",
        MirrorPartitionState::Failed(_) => "failed",
        MirrorPartitionState::Reverting(_) => "reverting",
        MirrorPartitionState::Diverged(..) => "diverged",
    }
}
