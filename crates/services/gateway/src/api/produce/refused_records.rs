//! Records the batches that were refused because of their records. Their producers do not retry them.

use strom_history::ClientEvent;
use strom_kafka_codec::messages::ProduceResponse;
use strom_proto::convert::error_code;
use strom_proto::v1::client_problem::Kind;
use strom_security::acl::ResourceType;
use strom_types::{ErrorCode, TopicId};

use crate::api::Call;

pub(super) fn record(call: &Call, response: &ProduceResponse) {
    for topic in &response.responses {
        for partition in topic
            .partition_responses
            .iter()
            .filter(|partition| partition.error_code != 0)
        {
            let code = error_code(partition.error_code.into());
            let kind = match code {
                ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Kind::RecordTooLarge,
                ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp | ErrorCode::CorruptMessage => {
                    Kind::InvalidRecord
                }
                _ => continue,
            };
            let image = call.gateway.metadata().image();
            let by_id = image.topic(TopicId(topic.topic_id));
            let of_record = partition.record_errors.first();
            let of_record = of_record.and_then(|error| error.batch_index_error_message.as_deref());
            let event = ClientEvent {
                kind,
                client_id: call.client_id(),
                resource_type: ResourceType::Topic.name(),
                resource: by_id.map_or(topic.name.as_str(), |topic| &topic.name),
                detail: of_record
                    .or(partition.error_message.as_deref())
                    .unwrap_or(code.name()),
                ..ClientEvent::default()
            };
            call.gateway.client_problems().record(&call.connection, event);
        }
    }
}
