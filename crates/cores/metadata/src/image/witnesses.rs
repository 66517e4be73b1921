//! What the metadata knows of the objects of tiered and backed-up topics, so that leaders need not believe a listing.

use imbl::{OrdMap, OrdSet};
use strom_proto::convert::{topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{MetadataOffset, MetadataPosition, TopicHistory, TopicId, TopicIdPartition};

use super::{Image, ImageError};

/// Manifests in one record of a snapshot: about 5 KiB.
const MANIFESTS_PER_RECORD: usize = 128;

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Witnesses {
    pub(super) manifests: OrdMap<TopicId, OrdMap<i32, v1::ManifestWitness>>,
    pub(super) histories: OrdMap<TopicId, TopicHistory>,
    pub(super) never_backed_up: OrdSet<TopicId>,
}

impl Witnesses {
    /// The last manifest that a leader of the partition has reported.
    pub fn manifest(&self, key: TopicIdPartition) -> Option<v1::ManifestWitness> {
        self.manifests.get(&key.topic_id)?.get(&key.partition).copied()
    }

    pub fn history(&self, topic: TopicId) -> TopicHistory {
        self.histories.get(&topic).copied().unwrap_or_default()
    }

    /// Whether it is certain that no restore point has records of this live or removed topic.
    pub fn is_never_backed_up(&self, topic: TopicId) -> bool {
        self.never_backed_up.contains(&topic)
    }

    pub(crate) fn apply_never_backed_up(
        &mut self,
        record: &v1::NeverBackedUpRecord,
    ) -> Result<(), ImageError> {
        let id = topic_id(&record.topic_id)?;
        self.never_backed_up.insert(id);
        Ok(())
    }

    pub(super) fn forget(&mut self, topic: TopicId) {
        self.manifests.remove(&topic);
        self.histories.remove(&topic);
        self.never_backed_up.remove(&topic);
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = Record> + use<> {
        let manifests = self.manifests.clone().into_iter().flat_map(|(id, partitions)| {
            let partitions: Vec<_> = partitions.values().copied().collect();
            let record = |some: &[v1::ManifestWitness]| {
                let topics = vec![v1::TopicManifests {
                    topic_id: topic_id_bytes(id),
                    partitions: some.to_vec(),
                }];
                Record::Manifests(v1::ManifestsRecord { topics })
            };
            partitions
                .chunks(MANIFESTS_PER_RECORD)
                .map(record)
                .collect::<Vec<_>>()
        });
        let histories = self.histories.clone().into_iter();
        manifests
            .chain(histories.map(|(id, history)| topic_history_record(id, history)))
            .chain(
                self.never_backed_up
                    .clone()
                    .into_iter()
                    .map(never_backed_up_record),
            )
    }
}

pub(crate) fn never_backed_up_record(topic: TopicId) -> Record {
    let topic_id = topic_id_bytes(topic);
    Record::NeverBackedUp(v1::NeverBackedUpRecord { topic_id })
}

pub(crate) fn topic_history_record(topic: TopicId, history: TopicHistory) -> Record {
    Record::TopicHistory(v1::TopicHistoryRecord {
        topic_id: topic_id_bytes(topic),
        tiering_changed_at: history.tiering_changed_at.get(),
        compaction_ended_at: history.compaction_ended_at.get(),
    })
}

impl Image {
    /// Whether a manifest that was written at this position belongs to another run of the cluster, which has used the same
    /// offsets and leader epochs. An image that lags may be wrong. A store that is closed for writes needs no protection.
    pub fn refuses_manifest(&self, position: MetadataPosition) -> bool {
        self.safeguards.other_run.is_none() && self.safeguards.lineage.contradicts(position)
    }

    pub(crate) fn apply_manifests(&mut self, record: &v1::ManifestsRecord) -> Result<(), ImageError> {
        for topic in &record.topics {
            let id = self.existing_topic(&topic.topic_id)?;
            let known = self.safeguards.witnesses.manifests.entry(id).or_default();
            known.extend(topic.partitions.iter().map(|one| (one.partition, *one)));
        }
        Ok(())
    }

    pub(crate) fn apply_topic_history(
        &mut self,
        record: &v1::TopicHistoryRecord,
    ) -> Result<TopicId, ImageError> {
        let id = self.existing_topic(&record.topic_id)?;
        let history = TopicHistory {
            tiering_changed_at: MetadataOffset(record.tiering_changed_at),
            compaction_ended_at: MetadataOffset(record.compaction_ended_at),
        };
        self.safeguards.witnesses.histories.insert(id, history);
        Ok(id)
    }

    /// Call this after each change of a config.
    pub(super) fn follow_backup_config(&mut self, topic: TopicId) {
        if !self.is_backup_disabled(topic) {
            self.safeguards.witnesses.never_backed_up.remove(&topic);
        }
    }

    fn existing_topic(&self, id: &[u8]) -> Result<TopicId, ImageError> {
        let id = topic_id(id)?;
        self.topic(id).map(|_| id).ok_or(ImageError::UnknownTopic(id))
    }
}
