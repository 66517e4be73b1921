//! Checks that apply to a whole produce request. Every partition gets the error if one fails.

use std::collections::BTreeSet;

use strom_kafka_codec::messages::ProduceRequest;
use strom_metadata::Image;
use strom_records::BatchHeader;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use crate::api::Call;
use crate::api::transactions::check_level;

pub(super) fn check(call: &Call, image: &Image, request: &ProduceRequest) -> Result<(), ErrorCode> {
    if !(-1..=1).contains(&request.acks) {
        return Err(ErrorCode::InvalidRequiredAcks);
    }
    check_producers(call, image, request)?;
    let mut seen = BTreeSet::new();
    let twice = request.topic_data.iter().any(|topic| {
        topic
            .partition_data
            .iter()
            .any(|data| !seen.insert((topic.topic_id, topic.name.as_str(), data.index)))
    });
    if twice {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// All transactional batches must belong to the producer with the request's transactional id.
fn check_producers(call: &Call, image: &Image, request: &ProduceRequest) -> Result<(), ErrorCode> {
    let records = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let headers = records.filter_map(|data| BatchHeader::parse(data.records.as_ref()?).ok());
    let mut producers = headers
        .filter(BatchHeader::is_transactional)
        .map(|header| (header.producer_id, header.producer_epoch));
    let Some(producer) = producers.next() else {
        return Ok(());
    };
    let transactional_id = request.transactional_id.as_deref().unwrap_or_default();
    if transactional_id.is_empty() {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    call.check(Operation::Write, ResourceType::TransactionalId, transactional_id)?;
    check_level(image)?;
    if producers.any(|other| other != producer) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    Ok(())
}
