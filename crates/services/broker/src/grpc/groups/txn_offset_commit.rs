//! TxnOffsetCommit: offsets that take effect when the producer's transaction is committed.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::{JoiningPartitions, PartitionJoin};
use strom_groups::{Event, OffsetCommit, Producer, Reply as CoreReply, TxnOffsetCommit};
use strom_proto::v1;
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};
use tokio::time::timeout;
use tonic::Response;

use super::{Groups, Reply, convert};

/// A transaction coordinator that takes longer counts as unavailable.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// The producer's current transaction.
struct ProducerTransaction {
    transactional_id: Arc<str>,
    producer: Producer,
    joins: PartitionJoin,
}

pub(super) async fn commit(
    groups: &Groups,
    request: v1::TxnOffsetCommitRequest,
) -> Reply<v1::OffsetCommitReply> {
    let transaction = transaction(&request);
    let commit = convert::commit(request.commit.unwrap_or_default());
    let count = commit.partitions.len();
    let errors = match transaction {
        Ok(transaction) => commit_in(groups, transaction, commit).await,
        Err(error) => Err(error),
    };
    let errors = errors.unwrap_or_else(|error| vec![error; count]);
    Ok(Response::new(v1::OffsetCommitReply {
        errors: convert::codes(errors),
    }))
}

fn transaction(request: &v1::TxnOffsetCommitRequest) -> Result<ProducerTransaction, ErrorCode> {
    let epoch = i16::try_from(request.producer_epoch).ok();
    let epoch = epoch.filter(|epoch| *epoch >= 0 && request.producer_id >= 0);
    Ok(ProducerTransaction {
        transactional_id: Arc::from(request.transactional_id.as_str()),
        producer: Producer {
            id: ProducerId(request.producer_id),
            epoch: ProducerEpoch(epoch.ok_or(ErrorCode::InvalidRequest)?),
        },
        joins: match request.adds_partition {
            true => PartitionJoin::ByBatch,
            false => PartitionJoin::ByProducer,
        },
    })
}

async fn commit_in(
    groups: &Groups,
    transaction: ProducerTransaction,
    commit: OffsetCommit,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let ProducerTransaction {
        transactional_id,
        producer,
        joins,
    } = transaction;
    let key = groups.coordinators.partition_of(&commit.group_id)?;
    let guard = groups
        .coordinators
        .read_state(key, move |core| core.begin_verification(producer))
        .await?;
    if guard.is_some() {
        let verification = groups.transactions.verify(JoiningPartitions {
            transactional_id,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            partitions: vec![key],
            joins,
        });
        let answer = timeout(ANSWER_MAX, verification).await.unwrap_or_default();
        match answer.first() {
            Some(ErrorCode::None) => {}
            error => {
                return Err(commit_code(
                    *error.unwrap_or(&ErrorCode::CoordinatorNotAvailable),
                    joins,
                ));
            }
        }
    }
    let txn = TxnOffsetCommit {
        producer,
        guard,
        commit,
    };
    let reply = groups
        .coordinators
        .request(key, move |id| Event::TxnOffsetCommit(id, txn))
        .await?;
    match reply {
        CoreReply::OffsetCommit(errors) => Ok(errors),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// Maps a transaction coordinator's error to the one that the client gets (Kafka's
/// `CoordinatorOperationExceptionHelper`). Temporary errors must not make the client look for another group
/// coordinator, and older clients do not retry all of them.
fn commit_code(error: ErrorCode, joins: PartitionJoin) -> ErrorCode {
    match error {
        ErrorCode::ConcurrentTransactions if joins == PartitionJoin::ByBatch => error,
        ErrorCode::ConcurrentTransactions
        | ErrorCode::NetworkException
        | ErrorCode::RequestTimedOut
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::CoordinatorLoadInProgress,
        error => error,
    }
}
