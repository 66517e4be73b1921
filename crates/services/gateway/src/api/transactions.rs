//! Shared by the transaction APIs: the required feature level, and the format of producer ids.

use strom_metadata::{Image, STROM_VERSION, TRANSACTIONS_LEVEL};
use strom_proto::v1;
use strom_types::ErrorCode;

/// Used by clients without a producer id or epoch.
pub(super) const NO_PRODUCER_ID: i64 = -1;
pub(super) const NO_PRODUCER_EPOCH: i16 = -1;

/// Whether the cluster's feature level does not support transactions yet.
pub(super) fn lacks_transactions(image: &Image) -> bool {
    // Before the metadata has arrived, the level is unknown.
    image.index.get() > 0 && image.feature_level() < TRANSACTIONS_LEVEL
}

/// The error code makes Java clients and librdkafka give up at once instead of retrying forever.
pub(super) fn check_level(image: &Image) -> Result<(), ErrorCode> {
    if lacks_transactions(image) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    Ok(())
}

/// Explains how to enable transactions.
pub(super) fn upgrade_hint(image: &Image) -> String {
    let level = image.feature_level();
    format!(
        "Transactions need {STROM_VERSION} {TRANSACTIONS_LEVEL}, and the cluster is at {level}. Once every node runs this \
         version of Strom, raise it: strom features upgrade"
    )
}

pub(super) fn producer(id: i64, epoch: i16) -> Option<v1::TxnProducer> {
    Some(v1::TxnProducer {
        producer_id: id,
        producer_epoch: i32::from(epoch),
    })
}

/// The producer's id and epoch in Kafka's format.
pub(super) fn id_and_epoch(producer: Option<v1::TxnProducer>) -> (i64, i16) {
    producer.map_or((NO_PRODUCER_ID, NO_PRODUCER_EPOCH), |producer| {
        let epoch = i16::try_from(producer.producer_epoch).unwrap_or(NO_PRODUCER_EPOCH);
        (producer.producer_id, epoch)
    })
}
