//! AddPartitionsToTxn and AddOffsetsToTxn: adding partitions to a transaction, which begins with the first one.

use strom_types::{ErrorCode, GROUP_METADATA_TOPIC, coordinator_partition};

use crate::appends::Waiter;
use crate::coordinator::{Coordinator, Step, refuse};
use crate::effect::Reply;
use crate::event::{AddOffsetsToTxn, AddPartitionsToTxn, RequestId, TopicPartition};
use crate::producer::TransactionVersion;
use crate::record::TransactionMetadata;
use crate::state::TransactionState;
use crate::transaction::Addition;

impl Coordinator {
    pub(crate) fn on_add_partitions(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        add: AddPartitionsToTxn,
    ) {
        if add.verify_only {
            let errors = self
                .verify(&add)
                .unwrap_or_else(|error| vec![error; add.partitions.len()]);
            return step.reply(request, Reply::AddPartitionsToTxn(errors));
        }
        let reply = Reply::AddPartitionsToTxn(vec![ErrorCode::None; add.partitions.len()]);
        let addition = Addition {
            transactional_id: add.transactional_id,
            producer: add.producer,
            partitions: add.partitions,
            version: add.version,
            waiter: Waiter { request, reply },
        };
        self.add(step, addition);
    }

    /// Adds the group's offsets to the transaction, in the form of the partition that stores them.
    pub(crate) fn on_add_offsets(&mut self, step: &mut Step<'_>, request: RequestId, add: AddOffsetsToTxn) {
        let partition = TopicPartition {
            topic: GROUP_METADATA_TOPIC.to_owned(),
            partition: coordinator_partition(&add.group_id, add.offsets_partitions),
        };
        let reply = Reply::AddOffsetsToTxn(ErrorCode::None);
        let addition = Addition {
            transactional_id: add.transactional_id,
            producer: add.producer,
            partitions: vec![partition],
            version: TransactionVersion::V0,
            waiter: Waiter { request, reply },
        };
        self.add(step, addition);
    }

    pub(crate) fn add(&mut self, step: &mut Step<'_>, addition: Addition) {
        match self.next_on_add(step, &addition) {
            Ok(Some(next)) => self.write(step, &addition.transactional_id, next, Some(addition.waiter)),
            Ok(None) => step.reply(addition.waiter.request, addition.waiter.reply),
            Err(ErrorCode::ConcurrentTransactions) => self.defer(step, addition),
            Err(error) => refuse(step, addition.waiter, error),
        }
    }

    /// `None` if the partitions are already in the transaction.
    fn next_on_add(
        &self,
        step: &Step<'_>,
        addition: &Addition,
    ) -> Result<Option<TransactionMetadata>, ErrorCode> {
        let transaction = self.transaction(&addition.transactional_id)?;
        let current = transaction.extendable()?;
        current.check_producer(addition.producer)?;
        let known = match self.rules.add_when_committed {
            true => transaction.committed.as_ref(),
            false => Some(current),
        };
        let is_there = |partition| known.is_some_and(|metadata| metadata.partitions.contains(partition));
        if addition.partitions.iter().all(is_there) {
            return Ok(None);
        }
        self.check_appends()?;
        if self.partitions + addition.partitions.len() > self.config.limits.partitions_max {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let mut next = TransactionMetadata {
            // The request shows that the client knows its current epoch.
            previous: None,
            state: TransactionState::Ongoing,
            last_update: step.wall,
            client_version: addition.version,
            ..TransactionMetadata::clone(current)
        };
        if current.state != TransactionState::Ongoing {
            next.started = Some(step.wall);
        }
        for partition in &addition.partitions {
            next.partitions.insert(&partition.topic, partition.partition);
        }
        Ok(Some(next))
    }

    /// Checks whether each partition is in the transaction.
    fn verify(&self, add: &AddPartitionsToTxn) -> Result<Vec<ErrorCode>, ErrorCode> {
        let transaction = self.transaction(&add.transactional_id)?;
        let committed = transaction.committed.as_ref();
        let committed = committed.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        committed.check_producer(add.producer)?;
        transaction.extendable()?;
        let partitions = add.partitions.iter();
        let errors = partitions.map(|partition| match committed.partitions.contains(partition) {
            true => ErrorCode::None,
            false => ErrorCode::TransactionAbortable,
        });
        Ok(errors.collect())
    }
}
