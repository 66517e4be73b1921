//! RecordManifests: a leader has written manifests, and waits for the metadata before it deletes anything because of them.

use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, ErrorCode, ProcessMutant, TopicIdPartition};

use super::{CommandError, Reply, broken, check_broker_epoch, refuse};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::SAFE_MODE_LEVEL;
use crate::image::Image;

/// Manifests that do not count are ignored. The sender learns from the metadata which were recorded.
pub(super) fn record_manifests(
    builder: &mut MetadataBatchBuilder,
    request: v1::RecordManifestsRequest,
) -> Result<Reply, CommandError> {
    let sender = check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    check_store(&builder.image, &request.store_id)?;
    let mut topics = request.topics;
    for topic in &mut topics {
        let id = topic_id(&topic.topic_id)
            .map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string()))?;
        let key = |partition| TopicIdPartition::new(id, partition);
        topic
            .partitions
            .retain(|one| counts(&builder.image, sender, key(one.partition), one));
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    if !topics.is_empty() && builder.image.feature_level() >= SAFE_MODE_LEVEL {
        let record = Record::Manifests(v1::ManifestsRecord { topics });
        builder.push(record).map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// A leader would wait forever for a manifest in another store. The sender may not know yet that the cluster has left its
/// store, so only the controller can decide.
fn check_store(image: &Image, store_id: &[u8]) -> Result<(), CommandError> {
    let committed = image.safeguards.store_id;
    if committed.is_some_and(|id| id.as_bytes() == store_id) || ProcessMutant::NoStoreId.is_active() {
        return Ok(());
    }
    Err(refuse(
        ErrorCode::InvalidRequest,
        "The manifests are not in the object store that the cluster uses.",
    ))
}

/// A former leader's manifest does not count, because its successor may have taken over an older one. A partition that is
/// being restored has no leader, and each of its brokers may write the first manifest.
fn counts(image: &Image, sender: BrokerId, key: TopicIdPartition, manifest: &v1::ManifestWitness) -> bool {
    let id = |witness: &v1::ManifestWitness| (witness.leader_epoch, witness.sequence);
    let known = image.safeguards.witnesses.manifest(key);
    let may_write = image.partition(key).is_some_and(|state| match state.restoring {
        true => state.replicas.contains(&sender) && manifest.leader_epoch <= state.leader_epoch.get(),
        false => state.leader == Some(sender) && manifest.leader_epoch == state.leader_epoch.get(),
    });
    may_write && known.is_none_or(|known| id(&known) < id(manifest))
}
