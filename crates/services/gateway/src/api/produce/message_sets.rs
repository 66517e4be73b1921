//! Produce versions 0 to 2: their message sets of magic 0 or 1 are converted to record batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use strom_config::Effective;
use strom_kafka_codec::messages::ProduceRequest;
use strom_metadata::{ConfigResource, Image};
use strom_records::{batch_from_message_set, decompressed_bytes_max, is_message_set};
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, is_internal_topic};

use super::partition_reply::Slot;
use crate::api::Call;
use crate::api::config_layers::Layers;
use crate::net::MemoryPermit;

/// From this version on, producers send record batches (KIP-98).
pub(super) const RECORD_BATCHES_SINCE_VERSION: i16 = 3;

/// What the conversion of a request leaves behind.
#[derive(Default)]
pub(super) struct ConvertedSets {
    invalid: BTreeMap<Slot, ErrorCode>,
    /// The memory of the batches, which are not part of the received request.
    pub(super) memory: Option<MemoryPermit>,
}

impl ConvertedSets {
    /// Fails if the partition's message set is invalid, or may not be written.
    pub(super) fn check(&self, slot: Slot) -> Result<(), ErrorCode> {
        self.invalid.get(&slot).map_or(Ok(()), |code| Err(*code))
    }
}

/// Replaces all message sets with batches. Like Kafka, accepts record batches as well.
pub(super) async fn convert(call: &Call, request: &mut ProduceRequest) -> ConvertedSets {
    let memory = call.gateway.memory();
    let mut conversion = call.gateway.message_conversion().of_produce(memory);
    let image = call.gateway.metadata().image();
    let layers = Layers::of_cluster(call, &image);
    let mut converted = ConvertedSets::default();
    let mut batch_bytes = 0;
    for (topic, data) in request.topic_data.iter_mut().enumerate() {
        let name = data.name.as_str();
        let decompressed_bytes_max = decompressed_bytes_max(max_message_bytes(&image, &layers, name));
        for (partition, data) in data.partition_data.iter_mut().enumerate() {
            let Some(set) = data.records.take_if(|records| is_message_set(records)) else {
                continue;
            };
            let slot = Slot { topic, partition };
            if let Err(code) = check_target(call, &image, name, data.index) {
                converted.invalid.insert(slot, code);
                continue;
            }
            let convert = move |set: Bytes| {
                let batch = batch_from_message_set(&set, decompressed_bytes_max);
                batch.map_err(|error| error.code())
            };
            match conversion.run(set, convert).await {
                Ok(batch) => {
                    batch_bytes += batch.len();
                    data.records = Some(batch);
                }
                Err(code) => drop(converted.invalid.insert(slot, code)),
            }
        }
    }
    converted.memory = Some(memory.take(batch_bytes));
    converted
}

/// A conversion can take seconds, so it is done only for records that can be written. A refusal is audited later, like
/// that of other versions.
fn check_target(call: &Call, image: &Image, topic: &str, partition: i32) -> Result<(), ErrorCode> {
    if !call.may(Operation::Write, ResourceType::Topic, topic) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    if is_internal_topic(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    match image.topic_by_name(topic) {
        Some(topic) if topic.partitions.contains_key(&partition) => Ok(()),
        _ => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

/// 0 for an unknown topic.
pub(super) fn max_message_bytes(image: &Image, layers: &Layers, topic: &str) -> i64 {
    let Some(topic) = image.topic_by_name(topic) else {
        return 0;
    };
    let own = image.config_map(&ConfigResource::Topic(topic.id));
    Effective::topic(&own, layers.view()).int("max.message.bytes")
}
