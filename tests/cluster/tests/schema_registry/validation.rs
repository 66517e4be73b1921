//! Topics that reject or report records without their schema.

use bytes::Bytes;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::FutureRecord;
use strom_cluster::codes::*;
use strom_cluster::librdkafka;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_records::{BatchBuilder, Codec, Compression, NewRecord};
use strom_testkit::{ClusterBuilder, Member, Wiring};

use super::{RegistryClient, with_registry};

const VALIDATED: (&str, &str) = ("confluent.value.schema.validation", "true");
const PAYLOAD: (&str, &str) = ("strom.schema.validation.payload", "true");

fn validating() -> ClusterBuilder {
    with_registry().allow_log("a record does not match its schema")
}

fn message(id: i64, payload: &[u8]) -> Vec<u8> {
    [&[0], u32::try_from(id).unwrap().to_be_bytes().as_slice(), payload].concat()
}

fn batch_of(codec: Codec, values: &[Vec<u8>]) -> Bytes {
    let mut builder = BatchBuilder::new().compression(Compression::of(codec));
    for value in values {
        builder
            .push(&NewRecord {
                timestamp: now_ms(),
                value: Some(value),
                ..NewRecord::default()
            })
            .unwrap();
    }
    builder.build().unwrap()
}

#[tokio::test]
async fn the_error_names_the_record_and_the_field() {
    let cluster = validating().wiring(Wiring::Grpc).gateways(2).start().await;
    let mut raw = RawClient::connect(&cluster.gateway(0)).await;
    create_topic(&mut raw, "t", 1, &[VALIDATED, PAYLOAD]).await;
    let other = RegistryClient::of(&cluster, 1);
    let foreign = other.register("other-value", "x").await;
    for (codec, field) in [(Codec::None, "first"), (Codec::Lz4, "second")] {
        // The producer's gateway has not read the schema yet.
        let id = other.register("t-value", field).await;
        let valid = message(id, &[2]);
        assert_eq!(
            produce(&mut raw, "t", 0, batch_of(codec, std::slice::from_ref(&valid)))
                .await
                .error_code,
            NONE
        );

        let values = [
            valid,
            message(id, &[0x80]),
            message(foreign, &[2]),
            b"{}".to_vec(),
        ];
        let reply = produce(&mut raw, "t", 0, batch_of(codec, &values)).await;
        assert_eq!(reply.error_code, INVALID_RECORD);
        let errors = reply.record_errors.iter();
        let errors: Vec<_> = errors
            .map(|error| {
                (
                    error.batch_index,
                    error.batch_index_error_message.as_deref().unwrap(),
                )
            })
            .collect();
        let expected = [
            (1, field),
            (2, "not a version of the subject t-value"),
            (3, "no schema id"),
        ];
        assert_eq!(errors.len(), expected.len(), "{errors:?}");
        for ((index, message), (wanted, part)) in errors.into_iter().zip(expected) {
            assert!(index == wanted && message.contains(part), "{index}: {message}");
        }
    }
    assert_eq!(fetch(&mut raw, "t", 0, 0).await.high_watermark, 2);
}

#[tokio::test]
async fn a_topic_can_only_report_violations() {
    let cluster = validating().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(
        &mut raw,
        "t",
        1,
        &[VALIDATED, ("strom.schema.validation.action", "report")],
    )
    .await;
    assert_eq!(
        produce(&mut raw, "t", 0, batch(&["text"; 25])).await.error_code,
        NONE
    );
    let labels = [("topic", "t"), ("action", "report")];
    assert_eq!(
        cluster.metric(
            Member::Gateway(0),
            "strom_schema_validation_invalid_records_total",
            &labels
        ),
        25.0
    );
}

#[tokio::test]
async fn an_idempotent_producer_continues_after_rejected_batches() {
    let cluster = validating().start().await;
    librdkafka::create_topic(&cluster.bootstrap(), "t", 1, &[VALIDATED]).await;
    let id = RegistryClient::of(&cluster, 0).register("t-value", "a").await;
    let producer = librdkafka::producer_with(&cluster.bootstrap(), &[("batch.num.messages", "1")]);
    let is_valid = |number: &u8| !number.is_multiple_of(13);
    let sends = (0..40).map(|number| {
        let value = message(if is_valid(&number) { id } else { id + 1 }, &[number]);
        producer
            .send_result(FutureRecord::<(), _>::to("t").payload(&value))
            .unwrap()
    });
    for (number, sent) in (0..).zip(futures::future::join_all(sends).await) {
        let error = sent.unwrap().err().map(|(error, _)| error);
        let rejected = KafkaError::MessageProduction(RDKafkaErrorCode::InvalidRecord);
        assert_eq!(error, (!is_valid(&number)).then_some(rejected), "record {number}");
    }
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let stored = records_of(&fetch(&mut raw, "t", 0, 0).await);
    let stored: Vec<u8> = stored
        .iter()
        .map(|record| record.value.as_ref().unwrap()[5])
        .collect();
    assert_eq!(stored, (0..40).filter(is_valid).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_batch_is_checked_to_its_end_however_well_it_is_compressed() {
    let cluster = validating().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", 1, &[VALIDATED]).await;
    let id = RegistryClient::of(&cluster, 0).register("t-value", "a").await;
    let mut values = vec![message(id, &[0; 1000]); 9000];
    values.push(b"{}".to_vec());
    let reply = produce(&mut raw, "t", 0, batch_of(Codec::Lz4, &values)).await;
    let indexes = reply.record_errors.iter().map(|error| error.batch_index);
    assert_eq!(Vec::from_iter(indexes), [9000]);
}

#[tokio::test]
async fn a_worker_continues_a_batch_at_the_first_schema_that_is_not_cached() {
    let cluster = validating().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "t", 1, &[VALIDATED, PAYLOAD]).await;
    let registry = RegistryClient::of(&cluster, 0);
    let cached = registry.register("t-value", "first").await;
    let new = registry.register("t-value", "second").await;
    let reply = produce(&mut raw, "t", 0, batch_of(Codec::None, &[message(cached, &[2])])).await;
    assert_eq!(reply.error_code, NONE);

    let values = [(cached, 2), (cached, 0x80), (new, 0x80), (new, 2), (cached, 0x80)];
    let values = values.map(|(id, byte)| message(id, &[byte]));
    let reply = produce(&mut raw, "t", 0, batch_of(Codec::None, &values)).await;
    let indexes = reply.record_errors.iter().map(|error| error.batch_index);
    assert_eq!(Vec::from_iter(indexes), [1, 2, 4]);
}
