//! Allocates producer ids to brokers in blocks (KIP-730).

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::ErrorCode;

use super::{CommandError, Reply, broken, check_broker_epoch, refuse};
use crate::batch_builder::MetadataBatchBuilder;

/// Ids in one block.
pub const PRODUCER_ID_BLOCK: i32 = 1000;

pub(super) fn allocate(
    builder: &mut MetadataBatchBuilder,
    request: &v1::AllocateProducerIdsRequest,
) -> Result<Reply, CommandError> {
    let broker = check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    let first = builder.image.next_producer_id();
    let next_producer_id = first
        .checked_add(i64::from(PRODUCER_ID_BLOCK))
        .ok_or_else(|| refuse(ErrorCode::UnknownServerError, "producer ids are used up"))?;
    builder
        .push(Record::ProducerIds(v1::ProducerIdsRecord {
            next_producer_id,
            broker_id: broker.get(),
        }))
        .map_err(|error| broken(&error))?;
    Ok(Reply::AllocateProducerIds(v1::AllocateProducerIdsReply {
        first,
        count: PRODUCER_ID_BLOCK,
    }))
}
