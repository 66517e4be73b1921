//! `strom.v1.TransactionCoordinator`: passes requests to the transactional id's coordinator on this broker.

use bytes::Bytes;
use futures::future::join_all;
use strom_broker_core::transactions::Coordinators;
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_proto::v1::transaction_coordinator_server::TransactionCoordinator;
use strom_tasks::Clock;
use strom_transactions::{
    AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, Event, IdPattern, InitProducerId, Partitions, Producer,
    Reply as CoreReply, TopicPartition, TransactionDescription, TransactionFilter, TransactionVersion,
};
use strom_types::{ErrorCode, ProducerEpoch, ProducerId, TopicId};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub(crate) struct Transactions {
    coordinators: Coordinators,
    clock: Clock,
}

type Reply<T> = Result<Response<T>, Status>;

impl Transactions {
    pub(crate) fn new(coordinators: Coordinators, clock: Clock) -> Self {
        Transactions { coordinators, clock }
    }

    async fn init(&self, request: v1::InitTransactionsRequest) -> Result<Producer, ErrorCode> {
        if !self.coordinators.are_supported() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let transactional_id = request.transactional_id.clone();
        let init = InitProducerId {
            transactional_id: request.transactional_id,
            timeout_ms: request.timeout_ms,
            producer: request.producer.map(producer).transpose()?,
            enable_two_phase_commit: request.enable_two_phase_commit,
            keep_prepared_txn: request.keep_prepared_txn,
        };
        let make_event = move |id| Event::InitProducerId(id, init);
        match self.coordinators.request(&transactional_id, make_event).await? {
            CoreReply::InitProducerId(answer) => answer,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn add_partitions(
        &self,
        request: v1::AddPartitionsToTxnRequest,
        partitions: Vec<TopicPartition>,
        topic_ids: &[TopicId],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.coordinators.await_topics(topic_ids).await?;
        let transactional_id = request.transactional_id.clone();
        let add = AddPartitionsToTxn {
            transactional_id: request.transactional_id,
            producer: required_producer(request.producer)?,
            partitions,
            verify_only: request.verify_only,
            version: version(request.transaction_version),
        };
        let make_event = move |id| Event::AddPartitionsToTxn(id, add);
        match self.coordinators.request(&transactional_id, make_event).await? {
            CoreReply::AddPartitionsToTxn(errors) => Ok(errors),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn add_offsets(&self, request: v1::AddOffsetsToTxnRequest) -> Result<ErrorCode, ErrorCode> {
        let transactional_id = request.transactional_id.clone();
        let add = AddOffsetsToTxn {
            transactional_id: request.transactional_id,
            producer: required_producer(request.producer)?,
            group_id: request.group_id,
            offsets_partitions: self.coordinators.offsets_partitions()?,
        };
        let make_event = move |id| Event::AddOffsetsToTxn(id, add);
        match self.coordinators.request(&transactional_id, make_event).await? {
            CoreReply::AddOffsetsToTxn(error) => Ok(error),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn end(&self, request: v1::EndTxnRequest) -> Result<Producer, ErrorCode> {
        let transactional_id = request.transactional_id.clone();
        let end = EndTxn {
            transactional_id: request.transactional_id,
            producer: required_producer(request.producer)?,
            committed: request.committed,
            version: version(request.transaction_version),
        };
        let make_event = move |id| Event::EndTxn(id, end);
        match self.coordinators.request(&transactional_id, make_event).await? {
            CoreReply::EndTxn(answer) => answer,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn describe(&self, transactional_id: String) -> v1::TransactionDescription {
        let id = transactional_id.clone();
        let read_state = move |core: &strom_transactions::Coordinator| core.describe(&id);
        let described = self
            .coordinators
            .read_state_of(&transactional_id, read_state)
            .await;
        match described.and_then(|described| described) {
            Ok(described) => description(transactional_id, &described),
            Err(error) => v1::TransactionDescription {
                error: error as i32,
                transactional_id,
                ..Default::default()
            },
        }
    }

    /// As in Kafka, a coordinator that is still loading fails the whole list, since a partial list would look
    /// complete.
    async fn list(&self, filter: TransactionFilter) -> Result<Vec<v1::ListedTransaction>, ErrorCode> {
        let (mut all, now) = (Vec::new(), self.clock.wall());
        for key in self.coordinators.led() {
            let filter = filter.clone();
            let read_state = move |core: &strom_transactions::Coordinator| core.list(&filter, now);
            match self.coordinators.read_state(key, read_state).await {
                Ok(listed) => all.extend(listed.into_iter().map(|listed| v1::ListedTransaction {
                    transactional_id: listed.transactional_id.to_string(),
                    producer_id: listed.producer_id.get(),
                    state: listed.state.name().to_owned(),
                })),
                // Another broker leads the partition now and lists its transactions. A coordinator without a lease
                // returns the same error.
                Err(ErrorCode::NotCoordinator) if !self.coordinators.led().contains(&key) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }
}

#[tonic::async_trait]
impl TransactionCoordinator for Transactions {
    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Reply<v1::InitTransactionsReply> {
        let (error, producer) = error_and_producer(self.init(request.into_inner()).await);
        Ok(Response::new(v1::InitTransactionsReply { error, producer }))
    }

    async fn add_partitions_to_txn(
        &self,
        request: Request<v1::AddPartitionsToTxnRequest>,
    ) -> Reply<v1::AddPartitionsToTxnReply> {
        let mut request = request.into_inner();
        let topics = std::mem::take(&mut request.topics);
        // Gateways of earlier versions send no topic ids.
        let ids = topics.iter().filter_map(|topic| topic_id(&topic.topic_id).ok());
        let ids: Vec<TopicId> = ids.filter(|id| !id.is_zero()).collect();
        let partitions: Vec<TopicPartition> = topics.into_iter().flat_map(topic_partitions).collect();
        let count = partitions.len();
        let errors = self.add_partitions(request, partitions, &ids).await;
        let errors = errors.unwrap_or_else(|error| vec![error; count]).into_iter();
        Ok(Response::new(v1::AddPartitionsToTxnReply {
            errors: errors.map(|error| error as i32).collect(),
        }))
    }

    async fn add_offsets_to_txn(
        &self,
        request: Request<v1::AddOffsetsToTxnRequest>,
    ) -> Reply<v1::AddOffsetsToTxnReply> {
        let answer = self.add_offsets(request.into_inner()).await;
        let error = answer.unwrap_or_else(|error| error) as i32;
        Ok(Response::new(v1::AddOffsetsToTxnReply { error }))
    }

    async fn end_txn(&self, request: Request<v1::EndTxnRequest>) -> Reply<v1::EndTxnReply> {
        let (error, producer) = error_and_producer(self.end(request.into_inner()).await);
        Ok(Response::new(v1::EndTxnReply { error, producer }))
    }

    async fn describe_transactions(
        &self,
        request: Request<v1::DescribeTransactionsRequest>,
    ) -> Reply<v1::DescribeTransactionsReply> {
        let ids = request.into_inner().transactional_ids.into_iter();
        let transactions = join_all(ids.map(|id| self.describe(id))).await;
        Ok(Response::new(v1::DescribeTransactionsReply { transactions }))
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Reply<v1::ListTransactionsReply> {
        let request = request.into_inner();
        let refused = |error| v1::ListTransactionsReply {
            error: error as i32,
            ..Default::default()
        };
        let Ok(id_pattern) = request.id_pattern.as_deref().map(IdPattern::parse).transpose() else {
            return Ok(Response::new(refused(ErrorCode::InvalidRegularExpression)));
        };
        let filter = TransactionFilter {
            states: request.states,
            producer_ids: request.producer_ids.into_iter().map(ProducerId).collect(),
            duration_ms: (request.duration_ms >= 0).then_some(request.duration_ms),
            id_pattern,
        };
        let unknown_states = filter.unknown_states();
        Ok(Response::new(match self.list(filter).await {
            Ok(transactions) => v1::ListTransactionsReply {
                error: 0,
                unknown_states,
                transactions,
            },
            Err(error) => refused(error),
        }))
    }
}

fn producer(sent: v1::TxnProducer) -> Result<Producer, ErrorCode> {
    let epoch = i16::try_from(sent.producer_epoch).map_err(|_| ErrorCode::InvalidRequest)?;
    Ok(Producer {
        id: ProducerId(sent.producer_id),
        epoch: ProducerEpoch(epoch),
    })
}

/// For requests that only an initialized producer can send.
fn required_producer(sent: Option<v1::TxnProducer>) -> Result<Producer, ErrorCode> {
    producer(sent.ok_or(ErrorCode::InvalidRequest)?)
}

fn proto(producer: Producer) -> v1::TxnProducer {
    v1::TxnProducer {
        producer_id: producer.id.get(),
        producer_epoch: producer.epoch.get().into(),
    }
}

/// The error code for the reply, and the producer id and epoch that the client uses from now on.
fn error_and_producer(answer: Result<Producer, ErrorCode>) -> (i32, Option<v1::TxnProducer>) {
    match answer {
        Ok(producer) => (0, Some(proto(producer))),
        Err(error) => (error as i32, None),
    }
}

fn version(level: i32) -> TransactionVersion {
    TransactionVersion::from_level(i16::try_from(level).unwrap_or_default())
}

fn topic_partitions(topic: v1::TxnTopic) -> impl Iterator<Item = TopicPartition> {
    let name = topic.topic;
    let partitions = topic.partitions.into_iter();
    partitions.map(move |partition| TopicPartition {
        topic: name.clone(),
        partition,
    })
}

fn topics(partitions: &Partitions) -> Vec<v1::TxnTopic> {
    let topics = partitions.topics().map(|(topic, partitions)| v1::TxnTopic {
        topic: topic.to_string(),
        partitions: partitions.iter().copied().collect(),
        topic_id: Bytes::new(),
    });
    topics.collect()
}

fn description(transactional_id: String, described: &TransactionDescription) -> v1::TransactionDescription {
    v1::TransactionDescription {
        error: 0,
        transactional_id,
        state: described.state.name().to_owned(),
        timeout_ms: described.timeout_ms,
        start_time_ms: described.started.map_or(-1, |at| at.0),
        producer: Some(proto(described.producer)),
        topics: topics(&described.partitions),
    }
}
