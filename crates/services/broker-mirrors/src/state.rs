//! What the tasks of one mirror share on this broker.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strom_locks::Mutex;
use strom_metadata::{Image, MirrorImage, NameFilter};
use strom_mirror::MirrorStatus;
use strom_proto::v1;
use strom_types::TopicIdPartition;

use crate::agreed_offsets::AgreedOffsets;
use crate::gate::GroupGate;
use crate::problems::Problems;
use crate::source::SourceCluster;
use crate::status::PartitionStatus;

pub(crate) type PartitionStatuses = BTreeMap<TopicIdPartition, PartitionStatus>;

/// The records of a topic since the mirror began on this broker.
#[derive(Clone, Copy, Default)]
pub(crate) struct RecordCounts {
    /// The source had deleted them before they were copied.
    pub(crate) missed: u64,
    pub(crate) forwarded: u64,
    /// Producers have written them to the source directly.
    pub(crate) direct: u64,
}

pub(crate) struct MirrorState {
    pub(crate) settings: Arc<MirrorImage>,
    topic_filter: NameFilter,
    pub(crate) group_filter: NameFilter,
    pub(crate) source: SourceCluster,
    pub(crate) statuses: Mutex<PartitionStatuses>,
    pub(crate) counts: Mutex<BTreeMap<Arc<str>, RecordCounts>>,
    /// Groups of the source that this broker coordinates, and whether they have had members here.
    pub(crate) groups: Mutex<BTreeMap<String, bool>>,
    pub(crate) gate: GroupGate,
    pub(crate) agreed: AgreedOffsets,
    pub(crate) problems: Problems,
}

impl MirrorState {
    /// `folder` has the file with the connection to the source.
    pub(crate) fn new(settings: &Arc<MirrorImage>, folder: &Path) -> Self {
        MirrorState {
            // The controllers have checked the expressions.
            topic_filter: settings.topic_filter().unwrap_or_default(),
            group_filter: settings.group_filter().unwrap_or_default(),
            source: SourceCluster::new(folder, &settings.name),
            settings: Arc::clone(settings),
            statuses: Mutex::default(),
            counts: Mutex::default(),
            groups: Mutex::default(),
            gate: GroupGate::default(),
            agreed: AgreedOffsets::default(),
            problems: Problems::default(),
        }
    }

    /// Each cluster has its own internal topics.
    pub(crate) fn copies_topic(&self, name: &str) -> bool {
        !name.starts_with("__") && self.topic_filter.selects(name)
    }

    /// Whether a topic of the source still has to be created here. One that was deleted after its promotion is not
    /// copied again.
    pub(crate) fn lacks_topic(&self, image: &Image, name: &str) -> bool {
        let mut known = image.mirrors().topics_of(&self.settings.name);
        self.copies_topic(name)
            && image.topic_by_name(name).is_none()
            && !known.any(|topic| *topic.name == *name)
    }

    /// Replaces the statuses of all partitions, and counts their new records.
    pub(crate) fn set_statuses(&self, statuses: PartitionStatuses) {
        let mut current = self.statuses.lock();
        let mut counts = self.counts.lock();
        for (key, status) in &statuses {
            let (now, before) = (&status.copy, current.get(key).map(|before| &before.copy));
            let more = |count: fn(&MirrorStatus) -> i64| {
                u64::try_from(count(now) - before.map_or(0, count)).unwrap_or(0)
            };
            let topic = counts.entry(Arc::clone(&status.topic)).or_default();
            topic.missed += more(|status| status.missed);
            topic.forwarded += more(|status| status.forwarded);
            topic.direct += more(|status| status.direct);
        }
        *current = statuses;
    }

    pub(crate) fn to_proto(&self) -> v1::DescribeMirrorReply {
        let statuses = self.statuses.lock();
        let groups = self.groups.lock();
        let groups = groups.iter().map(|(group, &is_here)| v1::MirrorGroupStatus {
            group: group.clone(),
            is_here,
            waits_for: self.gate.waits_for(group).unwrap_or_default(),
        });
        v1::DescribeMirrorReply {
            partitions: statuses
                .iter()
                .map(|(key, status)| status.to_proto(*key))
                .collect(),
            problems: self.problems.to_proto(),
            groups: groups.collect(),
        }
    }
}
