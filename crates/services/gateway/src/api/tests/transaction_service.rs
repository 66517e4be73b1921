//! A fake transaction coordinator that sets every field of its replies, and remembers requests.

use strom_proto::v1;
use strom_proto::v1::transaction_coordinator_server::TransactionCoordinator;
use strom_types::ErrorCode;
use tonic::{Request, Response, Status};

use super::broker::FakeBroker;

type Reply<T> = Result<Response<T>, Status>;

/// The last request of each type.
#[derive(Clone, Default)]
pub(super) struct TransactionRequests {
    pub(super) init: v1::InitTransactionsRequest,
    pub(super) partitions: v1::AddPartitionsToTxnRequest,
    pub(super) offsets: v1::AddOffsetsToTxnRequest,
    pub(super) end: v1::EndTxnRequest,
    pub(super) list: v1::ListTransactionsRequest,
    pub(super) commit: v1::TxnOffsetCommitRequest,
    pub(super) markers: v1::WriteTxnMarkersRequest,
}

/// The producer with its next epoch.
fn next(producer: Option<v1::TxnProducer>) -> Option<v1::TxnProducer> {
    let producer = producer.unwrap_or(v1::TxnProducer {
        producer_id: 4000,
        producer_epoch: -1,
    });
    Some(v1::TxnProducer {
        producer_epoch: producer.producer_epoch + 1,
        ..producer
    })
}

#[tonic::async_trait]
impl TransactionCoordinator for FakeBroker {
    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Reply<v1::InitTransactionsReply> {
        let error = self.called("init_transactions")?;
        let request = request.into_inner();
        let producer = next(request.producer);
        self.script(|script| script.transaction_requests.init = request);
        Ok(Response::new(v1::InitTransactionsReply { error, producer }))
    }

    async fn add_partitions_to_txn(
        &self,
        request: Request<v1::AddPartitionsToTxnRequest>,
    ) -> Reply<v1::AddPartitionsToTxnReply> {
        let error = self.called("add_partitions_to_txn")?;
        let request = request.into_inner();
        let partitions = request.topics.iter().flat_map(|topic| topic.partitions.clone());
        let errors = self.each(partitions.collect(), |_| error);
        self.script(|script| script.transaction_requests.partitions = request);
        Ok(Response::new(v1::AddPartitionsToTxnReply { errors }))
    }

    async fn add_offsets_to_txn(
        &self,
        request: Request<v1::AddOffsetsToTxnRequest>,
    ) -> Reply<v1::AddOffsetsToTxnReply> {
        let error = self.called("add_offsets_to_txn")?;
        self.script(|script| script.transaction_requests.offsets = request.into_inner());
        Ok(Response::new(v1::AddOffsetsToTxnReply { error }))
    }

    async fn end_txn(&self, request: Request<v1::EndTxnRequest>) -> Reply<v1::EndTxnReply> {
        let error = self.called("end_txn")?;
        let request = request.into_inner();
        let producer = next(request.producer);
        self.script(|script| script.transaction_requests.end = request);
        Ok(Response::new(v1::EndTxnReply { error, producer }))
    }

    async fn describe_transactions(
        &self,
        request: Request<v1::DescribeTransactionsRequest>,
    ) -> Reply<v1::DescribeTransactionsReply> {
        let error = self.called("describe_transactions")?;
        let describe = |transactional_id: String| v1::TransactionDescription {
            error: if transactional_id.starts_with("unknown") {
                ErrorCode::TransactionalIdNotFound as i32
            } else {
                error
            },
            transactional_id,
            state: "Ongoing".into(),
            timeout_ms: 60_000,
            start_time_ms: 1_700_000_000_000,
            producer: next(None),
            topics: vec![v1::TxnTopic {
                topic: "orders".into(),
                partitions: vec![self.id.get()],
                ..Default::default()
            }],
        };
        Ok(Response::new(v1::DescribeTransactionsReply {
            transactions: self.each(request.into_inner().transactional_ids, describe),
        }))
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Reply<v1::ListTransactionsReply> {
        let error = self.called("list_transactions")?;
        self.script(|script| script.transaction_requests.list = request.into_inner());
        Ok(Response::new(v1::ListTransactionsReply {
            error,
            unknown_states: vec!["Odd".into()],
            transactions: vec![v1::ListedTransaction {
                transactional_id: format!("of-broker-{}", self.id),
                producer_id: 4000,
                state: "Ongoing".into(),
            }],
        }))
    }
}
