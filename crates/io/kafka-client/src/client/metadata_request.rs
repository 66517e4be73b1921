//! Builds metadata requests, whose oldest versions mark "all topics" differently.

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::MetadataRequest;
use strom_kafka_codec::messages::metadata_request::MetadataRequestTopic;

/// Requests these topics, or all if `topics` is `None`. Missing topics are not created.
pub(crate) fn metadata_request(topics: Option<&[String]>, version: i16) -> MetadataRequest {
    let named = topics.map(|names| {
        let each = names.iter();
        each.map(|name| MetadataRequestTopic {
            name: Some(ByteStr::from(name.clone())),
            ..Default::default()
        })
        .collect()
    });
    // In version 0 the empty list means all topics.
    let topics = if version == 0 {
        Some(named.unwrap_or_default())
    } else {
        named
    };
    MetadataRequest {
        topics,
        allow_auto_topic_creation: version < 4,
        ..Default::default()
    }
}
