//! An idempotent producer with little to write.

use std::sync::Arc;

use bytes::Bytes;
use strom_kafka_client::{Connection, KafkaError};
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_kafka_codec::messages::{InitProducerIdRequest, ProduceRequest};
use strom_records::{BatchBuilder, NewRecord};
use strom_types::{ProducerEpoch, ProducerId};
use tokio::time::{sleep, sleep_until};

use crate::Error;
use crate::fleet::{Fleet, RETRY_PAUSE, SECOND, deadline, first_turn};

const RECORD_BYTES: usize = 1024;

pub(crate) async fn run(fleet: Arc<Fleet>, number: usize) -> Result<!, Error> {
    let connection = fleet.connect().await?;
    let (id, epoch) = register(&connection).await?;
    let partition = i32::try_from(number)? % fleet.partitions;
    let mut due = first_turn(number, SECOND / 2);
    for sequence in 0.. {
        sleep_until(due).await;
        due += SECOND / 2;
        let batch = record(BatchBuilder::new().producer(id, epoch, sequence))?;
        write(&fleet, &connection, vec![(partition, batch)]).await?;
        if sequence == 0 {
            fleet.add_ready();
        }
    }
    Err("the sequence numbers are used up".into())
}

/// Requests a producer id. A new server may not have any yet.
async fn register(connection: &Connection) -> Result<(ProducerId, ProducerEpoch), Error> {
    let limit = deadline();
    loop {
        let request = |_| InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..Default::default()
        };
        let reply = connection.call(deadline(), request).await?;
        match KafkaError::check("the producer's id", reply.error_code, None) {
            Ok(()) => return Ok((ProducerId(reply.producer_id), ProducerEpoch(reply.producer_epoch))),
            Err(error) if limit.has_passed() => return Err(error.into()),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Completes a batch with one record.
pub(crate) fn record(mut batch: BatchBuilder) -> Result<Bytes, Error> {
    let timestamp = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    batch.push(&NewRecord {
        timestamp: i64::try_from(timestamp.as_millis())?,
        value: Some(&[b'x'; RECORD_BYTES]),
        ..Default::default()
    })?;
    Ok(batch.build()?)
}

/// Writes one batch to each partition.
pub(crate) async fn write(
    fleet: &Fleet,
    connection: &Connection,
    batches: Vec<(i32, Bytes)>,
) -> Result<(), Error> {
    let data = batches.into_iter().map(|(index, batch)| PartitionProduceData {
        index,
        records: Some(batch),
    });
    let topic = TopicProduceData {
        name: fleet.topic.clone(),
        partition_data: data.collect(),
        ..Default::default()
    };
    let request = |_| ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let response = connection.call(deadline(), request).await?;
    for partition in response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses)
    {
        KafkaError::check("a record", partition.error_code, None)?;
    }
    Ok(())
}
