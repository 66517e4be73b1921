//! ForgetRemovedTopics: a broker has deleted all objects of removed topics from the object store.

use strom_proto::convert::{topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::ErrorCode;

use super::{CommandError, Reply, broken, check_broker_epoch, refuse};
use crate::batch_builder::MetadataBatchBuilder;

/// Unknown topics are ignored, so the request can be repeated.
pub(super) fn forget_removed_topics(
    builder: &mut MetadataBatchBuilder,
    request: &v1::ForgetRemovedTopicsRequest,
) -> Result<Reply, CommandError> {
    check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    for id in &request.topic_ids {
        let id = topic_id(id).map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string()))?;
        if builder.image.removed_topic(id).is_some() {
            let topic_id = topic_id_bytes(id);
            builder
                .push(Record::ForgetRemovedTopic(v1::ForgetRemovedTopicRecord {
                    topic_id,
                }))
                .map_err(|error| broken(&error))?;
        }
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
