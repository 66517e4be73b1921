//! What the tasks of one mirror share on this broker.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strom_broker_core::broker_context::Images;
use strom_locks::Mutex;
use strom_metadata::{Image, MirrorImage, NameFilter};
use strom_mirror::MirrorStatus;
use strom_proto::v1;
use strom_types::TopicIdPartition;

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

/// What operators see of a group.
#[derive(Clone, Default)]
pub(crate) struct GroupStatus {
    /// Empty if the source does not list the group.
    pub(crate) group_type: String,
    pub(crate) is_here: bool,
    pub(crate) is_on_both_sides: bool,
}

pub(crate) struct MirrorState {
    /// As they were at the start. Read the fields that `runs_with` ignores from the current image.
    pub(crate) settings: Arc<MirrorImage>,
    topic_filter: NameFilter,
    pub(crate) group_filter: NameFilter,
    pub(crate) source: SourceCluster,
    pub(crate) statuses: Mutex<PartitionStatuses>,
    pub(crate) counts: Mutex<BTreeMap<Arc<str>, RecordCounts>>,
    /// Groups of the source that this broker coordinates.
    pub(crate) groups: Mutex<BTreeMap<String, GroupStatus>>,
    pub(crate) gate: GroupGate,
    pub(crate) problems: Problems,
}

impl MirrorState {
    /// `folder` has the file with the connection to the source.
    pub(crate) fn new(settings: &Arc<MirrorImage>, folder: &Path, images: Images) -> Self {
        MirrorState {
            // The controllers have checked the expressions.
            topic_filter: settings.topic_filter().unwrap_or_default(),
            group_filter: settings.group_filter().unwrap_or_default(),
            source: SourceCluster::new(folder, &settings.name, images),
            settings: Arc::clone(settings),
            statuses: Mutex::default(),
            counts: Mutex::default(),
            groups: Mutex::default(),
            gate: GroupGate::default(),
            problems: Problems::default(),
        }
    }

    /// Whether the tasks of this mirror can continue with these settings.
    pub(crate) fn runs_with(&self, settings: &MirrorImage) -> bool {
        let unchanged = MirrorImage {
            is_standby: self.settings.is_standby,
            source_cluster_id: self.settings.source_cluster_id.clone(),
            name_checks: self.settings.name_checks.clone(),
            copies_validation: self.settings.copies_validation,
            ..settings.clone()
        };
        unchanged == *self.settings
    }

    pub(crate) fn copies_topic(&self, name: &str) -> bool {
        self.topic_filter.selects_topic(name)
    }

    /// Whether a topic of the source still has to be created here. One that was deleted after its promotion is not
    /// copied again.
    pub(crate) fn lacks_topic(&self, image: &Image, name: &str) -> bool {
        self.copies_topic(name)
            && image.topic_by_name(name).is_none()
            && !image.mirrors().has_copied(&self.settings.name, name)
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
        let (mut groups, waiting) = (self.groups.lock().clone(), self.gate.waiting());
        for group in waiting.keys() {
            groups.entry(group.clone()).or_default();
        }
        let groups = groups.into_iter().map(|(group, status)| v1::MirrorGroupStatus {
            waits_for: waiting.get(&group).map(ToString::to_string).unwrap_or_default(),
            group,
            is_here: status.is_here,
            group_type: status.group_type,
            is_on_both_sides: status.is_on_both_sides,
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
