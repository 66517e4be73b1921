//! Mirrors: what is copied from other clusters, and the state of each copied partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use strom_java_regex::NameFilter;
use strom_proto::convert::{MalformedField, topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::mirror_partition::State;
use strom_types::{Offset, TopicId, TopicIdPartition, WallMs};

use super::{Image, ImageError};
use crate::features::MIRRORS_LEVEL;

/// A mirror: the names of topics and groups to copy from another cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MirrorImage {
    pub name: Arc<str>,
    pub topics: Vec<String>,
    pub excluded_topics: Vec<String>,
    pub groups: Vec<String>,
    pub excluded_groups: Vec<String>,
    pub created_at: WallMs,
    /// Leaders forward clients' writes to the source until the promotion, and copy new records back after it.
    pub forwards_writes: bool,
    /// Groups begin here only when the topics that they read are failed over or promoted.
    pub is_standby: bool,
    /// `None` before the first contact with the source, below feature level 9, and if the source has no id.
    pub source_cluster_id: Option<Arc<str>>,
    /// Copies get the source's configs for schema validation, if the registry's topic is copied.
    pub copies_validation: bool,
    /// Selected names of which clients have recently wanted to create a topic here.
    pub name_checks: BTreeMap<String, v1::NameCheck>,
}

/// A topic that a mirror copies, or has copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MirrorTopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    pub mirror: Arc<str>,
    /// `None` if the source cluster has no topic ids.
    pub source_id: Option<TopicId>,
    /// An operator has given up the source.
    pub is_failed_over: bool,
    /// Increases with each change by an operator. A leader's report counts only in the epoch in which it was decided.
    pub epoch: i32,
    /// Leaders promote only once no producer writes to the source directly.
    pub awaits_quiet_source: bool,
    /// By partition. Missing ones are being copied.
    partitions: Vec<MirrorPartitionState>,
    /// By partition. 0 or missing = unknown.
    complete_ms: Vec<i64>,
}

/// How far a partition has come.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum MirrorPartitionState {
    #[default]
    Copying,
    /// The leader promotes the partition once it has all records of the source.
    Promoting,
    /// The leader promotes the partition with the records that it has.
    FailingOver,
    /// An ordinary partition. Its records from this offset on were written here.
    Promoted(Offset),
    /// The partition can no longer be copied.
    Failed(Arc<str>),
    /// Promoted at this offset. The leader makes it follow the source again once the source has all records.
    Reverting(Offset),
    /// An ordinary partition whose records can no longer be copied back. The logs are equal before this offset.
    Diverged(Offset, Arc<str>),
}

/// All mirrors and their topics.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Mirrors {
    by_name: OrdMap<Arc<str>, Arc<MirrorImage>>,
    /// Also contains promoted topics that were deleted since, so that they are not copied again.
    topics: OrdMap<TopicId, Arc<MirrorTopicImage>>,
}

impl MirrorImage {
    fn from_record(record: &v1::MirrorRecord) -> Result<Self, MalformedField> {
        if record.name.is_empty() {
            return Err(MalformedField { field: "name" });
        }
        let source_cluster_id = record.source_cluster_id.as_str();
        Ok(MirrorImage {
            name: Arc::from(record.name.as_str()),
            topics: record.topics.clone(),
            excluded_topics: record.excluded_topics.clone(),
            groups: record.groups.clone(),
            excluded_groups: record.excluded_groups.clone(),
            created_at: WallMs(record.created_ms),
            forwards_writes: record.forwards_writes,
            is_standby: record.is_standby,
            source_cluster_id: (!source_cluster_id.is_empty()).then(|| Arc::from(source_cluster_id)),
            copies_validation: record.copies_validation,
            name_checks: record.name_checks.clone(),
        })
    }

    pub(crate) fn to_record(&self) -> v1::MirrorRecord {
        v1::MirrorRecord {
            name: self.name.to_string(),
            topics: self.topics.clone(),
            excluded_topics: self.excluded_topics.clone(),
            groups: self.groups.clone(),
            excluded_groups: self.excluded_groups.clone(),
            created_ms: self.created_at.0,
            forwards_writes: self.forwards_writes,
            is_standby: self.is_standby,
            source_cluster_id: self.source_cluster_id.as_deref().unwrap_or_default().to_owned(),
            copies_validation: self.copies_validation,
            name_checks: self.name_checks.clone(),
        }
    }

    /// The topics to copy.
    pub fn topic_filter(&self) -> Result<NameFilter, String> {
        NameFilter::new(&self.topics, &self.excluded_topics)
    }

    /// The groups whose offsets are copied.
    pub fn group_filter(&self) -> Result<NameFilter, String> {
        NameFilter::new(&self.groups, &self.excluded_groups)
    }

    /// Whether earlier releases cannot read one of its patterns.
    pub(crate) fn has_java_syntax(&self) -> bool {
        let filters = [self.topic_filter(), self.group_filter()];
        filters.iter().flatten().any(NameFilter::has_java_syntax)
    }
}

impl MirrorPartitionState {
    fn from_proto(partition: &v1::MirrorPartition) -> Self {
        match partition.state() {
            State::Copying => MirrorPartitionState::Copying,
            State::Promoting => MirrorPartitionState::Promoting,
            State::FailingOver => MirrorPartitionState::FailingOver,
            State::Promoted => MirrorPartitionState::Promoted(partition.promoted_offset),
            State::Failed => MirrorPartitionState::Failed(Arc::from(partition.reason.as_str())),
            State::Reverting => MirrorPartitionState::Reverting(partition.promoted_offset),
            State::Diverged => MirrorPartitionState::Diverged(
                partition.promoted_offset,
                Arc::from(partition.reason.as_str()),
            ),
        }
    }

    pub fn to_proto(&self) -> v1::MirrorPartition {
        let (state, reason) = match self {
            MirrorPartitionState::Copying => (State::Copying, ""),
            MirrorPartitionState::Promoting => (State::Promoting, ""),
            MirrorPartitionState::FailingOver => (State::FailingOver, ""),
            MirrorPartitionState::Promoted(_) => (State::Promoted, ""),
            MirrorPartitionState::Failed(reason) => (State::Failed, &**reason),
            MirrorPartitionState::Reverting(_) => (State::Reverting, ""),
            MirrorPartitionState::Diverged(_, reason) => (State::Diverged, &**reason),
        };
        v1::MirrorPartition {
            state: state.into(),
            promoted_offset: self.promoted_offset().unwrap_or(0),
            reason: reason.to_owned(),
        }
    }

    /// The offset from which on records are not copies of the source. `None` if the partition is a copy.
    pub fn promoted_offset(&self) -> Option<Offset> {
        match self {
            Self::Promoted(offset) | Self::Reverting(offset) | Self::Diverged(offset, _) => Some(*offset),
            Self::Copying | Self::Promoting | Self::FailingOver | Self::Failed(_) => None,
        }
    }

    /// Whether the partition is an ordinary one, and stays so.
    pub fn is_promoted(&self) -> bool {
        matches!(self, Self::Promoted(_) | Self::Diverged(..))
    }
}

impl MirrorTopicImage {
    pub(crate) fn new(mirror: &str, id: TopicId, name: &str, source_id: Option<TopicId>) -> Self {
        MirrorTopicImage {
            id,
            name: Arc::from(name),
            mirror: Arc::from(mirror),
            source_id,
            is_failed_over: false,
            epoch: 0,
            awaits_quiet_source: false,
            partitions: Vec::new(),
            complete_ms: Vec::new(),
        }
    }

    fn from_record(record: &v1::MirrorTopicRecord) -> Result<Self, MalformedField> {
        let source_id = match record.source_topic_id.as_ref() {
            [] => None,
            id => Some(topic_id(id)?),
        };
        let partitions = record.partitions.iter().map(MirrorPartitionState::from_proto);
        Ok(MirrorTopicImage {
            is_failed_over: record.failed_over,
            epoch: record.epoch,
            awaits_quiet_source: record.awaits_quiet_source,
            partitions: partitions.collect(),
            complete_ms: record.complete_ms.clone(),
            ..Self::new(
                &record.mirror,
                topic_id(&record.topic_id)?,
                &record.name,
                source_id,
            )
        })
    }

    pub(crate) fn to_record(&self) -> v1::MirrorTopicRecord {
        v1::MirrorTopicRecord {
            topic_id: topic_id_bytes(self.id),
            name: self.name.to_string(),
            mirror: self.mirror.to_string(),
            source_topic_id: self.source_id.map(topic_id_bytes).unwrap_or_default(),
            partitions: self
                .partitions
                .iter()
                .map(MirrorPartitionState::to_proto)
                .collect(),
            failed_over: self.is_failed_over,
            epoch: self.epoch,
            awaits_quiet_source: self.awaits_quiet_source,
            complete_ms: self.complete_ms.clone(),
        }
    }

    pub fn partition(&self, index: i32) -> &MirrorPartitionState {
        let known = usize::try_from(index).ok().and_then(|at| self.partitions.get(at));
        known.unwrap_or(&MirrorPartitionState::Copying)
    }

    /// `index` must be that of an existing partition.
    pub(crate) fn set_partition(&mut self, index: i32, state: MirrorPartitionState) {
        let Ok(index) = usize::try_from(index) else {
            return;
        };
        if self.partitions.len() <= index {
            self.partitions.resize(index + 1, MirrorPartitionState::Copying);
        }
        if let Some(known) = self.partitions.get_mut(index) {
            *known = state;
        }
    }

    /// A time at which the copy had everything that the source had, or at which it began. `None` below feature level 10,
    /// and for older copies until their leader reports one.
    pub fn complete_at(&self, index: i32) -> Option<WallMs> {
        let time_ms = *self.complete_ms.get(usize::try_from(index).ok()?)?;
        (time_ms > 0).then_some(WallMs(time_ms))
    }

    /// `index` must be that of an existing partition.
    pub(crate) fn raise_complete_at(&mut self, index: i32, time: WallMs) {
        let Ok(index) = usize::try_from(index) else {
            return;
        };
        if self.complete_ms.len() <= index {
            self.complete_ms.resize(index + 1, 0);
        }
        if let Some(known) = self.complete_ms.get_mut(index) {
            *known = time.0.max(*known);
        }
    }

    pub(crate) fn forget_complete_times(&mut self) {
        self.complete_ms.clear();
    }

    /// Whether all of the first `count` partitions are promoted.
    pub fn is_promoted(&self, count: usize) -> bool {
        self.partitions.len() >= count && self.partitions.iter().all(MirrorPartitionState::is_promoted)
    }
}

impl Mirrors {
    /// All mirrors, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<MirrorImage>> {
        self.by_name.values()
    }

    pub fn get(&self, name: &str) -> Option<&Arc<MirrorImage>> {
        self.by_name.get(name)
    }

    pub fn topic(&self, id: TopicId) -> Option<&Arc<MirrorTopicImage>> {
        self.topics.get(&id)
    }

    /// The topics of a mirror, by id.
    pub fn topics_of<'a>(&'a self, mirror: &'a str) -> impl Iterator<Item = &'a Arc<MirrorTopicImage>> {
        self.topics.values().filter(move |topic| &*topic.mirror == mirror)
    }

    /// A mirror that would copy a topic with this name, if its source has one.
    pub fn selecting(&self, topic: &str) -> Option<&Arc<MirrorImage>> {
        self.iter().find(|mirror| {
            !self.has_copied(&mirror.name, topic)
                && mirror
                    .topic_filter()
                    .is_ok_and(|filter| filter.selects_topic(topic))
        })
    }

    /// Whether the mirror copies the topic, or did so before its promotion.
    pub fn has_copied(&self, mirror: &str, topic: &str) -> bool {
        self.topics_of(mirror).any(|copy| *copy.name == *topic)
    }

    /// Topics whose states differ from those in `before`, which is usually an earlier version.
    pub fn changed_topics(&self, before: &Mirrors) -> Vec<TopicId> {
        let changes = before.topics.diff(&self.topics).map(|item| match item {
            DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. } => *id,
        });
        changes.collect()
    }

    /// Whether the topic belongs to a mirror that forwards writes.
    pub fn forwards_writes(&self, id: TopicId) -> bool {
        let mirror = self.topic(id).and_then(|topic| self.get(&topic.mirror));
        mirror.is_some_and(|mirror| mirror.forwards_writes)
    }

    /// `None` for a partition that no mirror copies or has copied.
    pub fn partition(&self, key: TopicIdPartition) -> Option<&MirrorPartitionState> {
        self.topic(key.topic_id)
            .map(|topic| topic.partition(key.partition))
    }
}

impl Image {
    pub fn mirrors(&self) -> &Arc<Mirrors> {
        &self.mirrors
    }

    pub(crate) fn apply_mirror(&mut self, record: &v1::MirrorRecord) -> Result<(), ImageError> {
        let mirror = MirrorImage::from_record(record)?;
        self.raise_level_in_use(MIRRORS_LEVEL);
        let mirrors = Arc::make_mut(&mut self.mirrors);
        mirrors.by_name.insert(Arc::clone(&mirror.name), Arc::new(mirror));
        Ok(())
    }

    pub(crate) fn remove_mirror(&mut self, record: &v1::RemoveMirrorRecord) -> Result<(), ImageError> {
        let mirrors = Arc::make_mut(&mut self.mirrors);
        let removed = mirrors.by_name.remove(record.name.as_str());
        let topics: Vec<TopicId> = mirrors.topics_of(&record.name).map(|topic| topic.id).collect();
        for id in topics {
            mirrors.topics.remove(&id);
        }
        removed.map(drop).ok_or(ImageError::NothingToRemove("mirror"))
    }

    pub(crate) fn apply_mirror_topic(&mut self, record: &v1::MirrorTopicRecord) -> Result<(), ImageError> {
        let topic = MirrorTopicImage::from_record(record)?;
        if self.mirrors.get(&topic.mirror).is_none() {
            return Err(MalformedField { field: "mirror" }.into());
        }
        let mirrors = Arc::make_mut(&mut self.mirrors);
        mirrors.topics.insert(topic.id, Arc::new(topic));
        Ok(())
    }

    /// Call this when a topic with this number of partitions was deleted. If it was not promoted, the mirror copies it
    /// again.
    pub(super) fn forget_mirror_topic(&mut self, id: TopicId, partitions: usize) {
        let topic = self.mirrors.topic(id);
        if topic.is_some_and(|topic| !topic.is_promoted(partitions)) {
            Arc::make_mut(&mut self.mirrors).topics.remove(&id);
        }
    }

    /// The records for a snapshot.
    pub(super) fn mirror_records(&self) -> impl Iterator<Item = Record> + '_ {
        let mirrors = self
            .mirrors
            .iter()
            .map(|mirror| Record::Mirror(mirror.to_record()));
        let topics = self.mirrors.topics.values();
        mirrors.chain(topics.map(|topic| Record::MirrorTopic(topic.to_record())))
    }
}
