//! Fuzz targets. Each one decodes arbitrary bytes, and must neither panic nor hang. Accepted input must be consistent.
//!
//! The tests run each target on damaged valid inputs. `cargo +nightly fuzz run --fuzz-dir tests/fuzz --features
//! libfuzzer request_frame` searches for more.

use bytes::Bytes;
use prost::Message as _;
use strom_kafka_codec::{Decoder, FrameReader, Request, RequestFrame, messages};
use strom_metadata::Image;
use strom_proto::v1::SnapshotChunk;
use strom_records::{
    Batch, BatchIter, MAX_DECOMPRESSED_BYTES, ProducePolicy, ReceivedBatch, batch_from_message_set,
    validate_produce,
};
use strom_schemas::{Source, ValidAvro};
use strom_types::{MetadataOffset, WallMs};

const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Whether the body is a whole request of the type that its header names.
fn decodes<R: Request>(mut body: Decoder, version: i16) -> bool {
    body.message::<R>(version).is_ok() && body.finish().is_ok()
}

/// What a client sends: a size, a header and a body. Returns the number of requests that were decoded.
pub fn request_frame(data: &[u8]) -> usize {
    let mut reader = FrameReader::new(FRAME_BYTES_MAX);
    reader.buffer_mut().extend_from_slice(data);
    let mut decoded = 0;
    while let Ok(Some(frame)) = reader.next_frame() {
        if let Ok(request) = RequestFrame::decode(frame) {
            decoded += usize::from(decode_body(request));
        }
    }
    decoded
}

fn decode_body(request: RequestFrame) -> bool {
    let RequestFrame {
        api_key,
        header,
        body,
    } = request;
    macro_rules! decode {
        ($($name:ident)*) => {
            match api_key {
                $(key if key == <messages::$name as Request>::KEY => {
                    decodes::<messages::$name>(body, header.request_api_version)
                })*
                _ => false,
            }
        };
    }
    decode!(
        AddOffsetsToTxnRequest AddPartitionsToTxnRequest AddRaftVoterRequest AllocateProducerIdsRequest
        AlterClientQuotasRequest AlterConfigsRequest AlterPartitionReassignmentsRequest
        AlterPartitionRequest AlterReplicaLogDirsRequest AlterShareGroupOffsetsRequest
        AlterUserScramCredentialsRequest ApiVersionsRequest AssignReplicasToDirsRequest
        BeginQuorumEpochRequest BrokerHeartbeatRequest BrokerRegistrationRequest
        ConsumerGroupDescribeRequest ConsumerGroupHeartbeatRequest ControllerRegistrationRequest
        CreateAclsRequest CreateDelegationTokenRequest CreatePartitionsRequest CreateTopicsRequest
        DeleteAclsRequest DeleteGroupsRequest DeleteRecordsRequest DeleteShareGroupOffsetsRequest
        DeleteShareGroupStateRequest DeleteTopicsRequest DescribeAclsRequest DescribeClientQuotasRequest
        DescribeClusterRequest DescribeConfigsRequest DescribeDelegationTokenRequest
        DescribeGroupsRequest DescribeLogDirsRequest DescribeProducersRequest DescribeQuorumRequest
        DescribeShareGroupOffsetsRequest DescribeTopicPartitionsRequest DescribeTransactionsRequest
        DescribeUserScramCredentialsRequest ElectLeadersRequest EndQuorumEpochRequest EndTxnRequest
        EnvelopeRequest ExpireDelegationTokenRequest FetchRequest FetchSnapshotRequest
        FindCoordinatorRequest GetTelemetrySubscriptionsRequest HeartbeatRequest
        IncrementalAlterConfigsRequest InitProducerIdRequest InitializeShareGroupStateRequest
        JoinGroupRequest LeaveGroupRequest ListConfigResourcesRequest ListGroupsRequest
        ListOffsetsRequest ListPartitionReassignmentsRequest ListTransactionsRequest MetadataRequest
        OffsetCommitRequest OffsetDeleteRequest OffsetFetchRequest OffsetForLeaderEpochRequest
        ProduceRequest PushTelemetryRequest ReadShareGroupStateRequest ReadShareGroupStateSummaryRequest
        RemoveRaftVoterRequest RenewDelegationTokenRequest SaslAuthenticateRequest SaslHandshakeRequest
        ShareAcknowledgeRequest ShareFetchRequest ShareGroupDescribeRequest ShareGroupHeartbeatRequest
        StreamsGroupDescribeRequest StreamsGroupHeartbeatRequest SyncGroupRequest TxnOffsetCommitRequest
        UnregisterBrokerRequest UpdateFeaturesRequest UpdateRaftVoterRequest VoteRequest
        WriteShareGroupStateRequest WriteTxnMarkersRequest
    )
}

/// What a Produce request holds for one partition. Returns whether the leader accepts it.
pub fn record_batch(data: &[u8]) -> bool {
    let records = Bytes::copy_from_slice(data);
    for batch in BatchIter::new(records.clone()).flatten() {
        if let Ok(records) = batch.records(FRAME_BYTES_MAX) {
            // A record that cannot be read ends the iteration.
            let _ = records.count();
        }
    }
    let received = ReceivedBatch::new(records);
    let Ok(accepted) = validate_produce(&received, &ProducePolicy::defaults(WallMs(0))) else {
        return false;
    };
    let read = accepted
        .records(MAX_DECOMPRESSED_BYTES)
        .expect("accepted records")
        .flatten();
    assert_eq!(
        read.count(),
        usize::try_from(accepted.header.record_count).expect("a positive count")
    );
    true
}

/// What a Produce request of version 2 holds for one partition. Returns whether it can be converted to a batch.
pub fn message_set(data: &[u8]) -> bool {
    let Ok(batch) = batch_from_message_set(data, FRAME_BYTES_MAX) else {
        return false;
    };
    let batch = Batch::whole(batch).expect("a whole batch");
    let records: Result<Vec<_>, _> = batch.records(MAX_DECOMPRESSED_BYTES).expect("records").collect();
    assert!(!records.expect("valid records").is_empty());
    true
}

/// A chunk of the controllers' stored metadata. Returns whether an image can be made of it.
pub fn snapshot(data: &[u8]) -> bool {
    let Ok(chunk) = SnapshotChunk::decode(data) else {
        return false;
    };
    let Ok(image) = Image::from_records(MetadataOffset(1), chunk.records) else {
        return false;
    };
    let records: Vec<_> = image.to_records().collect();
    let again = Image::from_records(MetadataOffset(1), records.clone()).expect("its own records");
    assert_eq!(again.to_records().collect::<Vec<_>>(), records);
    true
}

/// The text of an Avro schema. A valid one can read its own messages, unless the alias of a field names another field.
/// Printing it does not change it.
pub fn avro_schema(data: &[u8]) -> bool {
    let parse = |text| {
        let name = String::new();
        ValidAvro::parse(&[Source { name, text }])
    };
    let Ok(schema) = parse(String::from_utf8_lossy(data).into_owned()) else {
        return false;
    };
    let reasons = schema.incompatibilities(&schema).unwrap_or_default();
    let is_ambiguous = reasons
        .iter()
        .any(|reason| reason.rule == "AMBIGUOUS_FIELD_ALIAS");
    assert!(is_ambiguous || reasons.is_empty(), "{reasons:?}");
    for normalize in [false, true] {
        let again = parse(schema.text(normalize)).expect("its own text");
        assert_eq!(again.fingerprint(), schema.fingerprint());
        assert_eq!(again.text(normalize), schema.text(normalize));
    }
    // The end of the input serves as an arbitrary message.
    _ = schema.validate(data.rchunks(16).next().unwrap_or_default());
    true
}
