//! WriteTxnMarkers (key 27): ends transactions in single partitions. Operators use it to abort a hanging transaction
//! (`kafka-transactions.sh abort`). Coordinators have an internal call for it.

use std::time::Duration;

use itertools::Itertools;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::write_txn_markers_request::WritableTxnMarker;
use strom_kafka_codec::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use strom_kafka_codec::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::Operation;
use strom_types::ErrorCode;

use super::call::unary;
use super::fan_out::{Leaders, fan_out};
use super::transactions::check_level;
use super::{Call, Start};
use crate::error_codes::{client_code, kafka, read_call_code};

/// How long a leader waits for its replicas.
const WRITE_TIMEOUT_MS: u32 = 10_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(12);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let image = call.gateway.metadata().image();
    let allowed = if call.may_on_cluster(Operation::Alter) {
        Ok(())
    } else {
        call.check_cluster(Operation::ClusterAction)
    };
    let allowed = allowed.and_then(|()| check_level(&image).map_err(|_| ErrorCode::UnsupportedVersion));
    let mut requested = Vec::new();
    for (number, marker) in request.markers.iter().enumerate() {
        // A partition may occur once for each producer.
        let mut leaders = Leaders::new(&call, &image, None);
        for topic in &marker.topics {
            for partition in &topic.partition_indexes {
                let found = allowed.and_then(|()| leaders.find(&topic.name, *partition));
                requested.push(found.map(|(broker, key)| (broker, (number, key))));
            }
        }
    }
    let markers = &request.markers;
    let send = |broker: crate::brokers::Broker, partitions: Vec<(usize, v1::PartitionKey)>| async move {
        let request = v1::WriteTxnMarkersRequest {
            markers: by_marker(markers, partitions),
            timeout_ms: WRITE_TIMEOUT_MS,
        };
        let reply = broker.control(CALL_TIMEOUT, |mut stub| async move {
            stub.write_txn_markers(request).await
        });
        Ok(reply.await?.errors)
    };
    // Markers can be written twice, so a lost call returns a code that makes the client retry.
    let answers = fan_out(requested, read_call_code, send).await;
    let mut codes = answers
        .into_iter()
        .map(|answer| answer.map_or_else(|code| code, |code| client_code(error_code(code))));
    let results = request
        .markers
        .into_iter()
        .map(|marker| result(marker, &mut codes));
    WriteTxnMarkersResponse {
        markers: results.collect(),
    }
}

/// Splits the partitions of one broker by marker. They are in the order of the markers.
fn by_marker(
    markers: &[WritableTxnMarker],
    partitions: Vec<(usize, v1::PartitionKey)>,
) -> Vec<v1::TxnMarker> {
    let chunks = partitions.into_iter().chunk_by(|(number, _)| *number);
    let marker = |(number, partitions): (usize, _)| {
        let marker = markers.get(number)?;
        Some(v1::TxnMarker {
            producer_id: marker.producer_id,
            producer_epoch: i32::from(marker.producer_epoch),
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: i32::from(marker.transaction_version),
            partitions,
            ..Default::default()
        })
    };
    chunks
        .into_iter()
        .map(|(number, chunk)| (number, chunk.map(|(_, key)| key).collect()))
        .filter_map(marker)
        .collect()
}

fn result(marker: WritableTxnMarker, codes: &mut impl Iterator<Item = ErrorCode>) -> WritableTxnMarkerResult {
    let topics = marker
        .topics
        .into_iter()
        .map(|topic| WritableTxnMarkerTopicResult {
            name: topic.name,
            partitions: topic
                .partition_indexes
                .into_iter()
                .zip(codes.by_ref())
                .map(|(partition_index, code)| WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: kafka(code),
                })
                .collect(),
        });
    WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: topics.collect(),
    }
}
