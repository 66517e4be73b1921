//! Transactions: coordinators, the leaders of the partitions in them, and the calls between both.

use std::sync::mpsc::{Receiver, channel};

use strom_broker_core::groups::GroupCore;
use strom_broker_core::transactions::{Task as TransactionTask, TransactionCore, TransactionMetrics};
use strom_groups::EndTransaction;
use strom_replication::{AckWait, Acks, Event as ReplicaEvent};
use strom_transactions::{
    AddPartitionsToTxn, Config, EndTxn, Event, InitProducerId, Producer, Reply, TopicPartition,
    TransactionState, TransactionVersion, TxnMarker,
};
use strom_types::{
    BrokerId, ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, ProducerEpoch, ProducerId,
    TRANSACTION_STATE_TOPIC, TopicIdPartition,
};

use super::coordinator::{CoordinatorKind, CoordinatorMap, Coordinators, coordinator_of};
use super::led_log::append_marker;
use super::partition::{Caller, Waiter};
use super::peers::PeerCallPurpose;
use super::request_handler::{Batch, RequestHandler};
use super::{BrokerNode, BrokerProcess};
use crate::message::{Answer, Request, TransactionRequest, TransactionalId};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;
use crate::scenario::{Scenario, TRANSACTIONAL_IDS_MAX};
use crate::times::millis;

fn config(ctx: &NodeContext) -> Config {
    let mut config = Config {
        abort_timed_out_interval_ms: 100,
        append_timeout_ms: millis(ctx.times.coordinator_append_max),
        ..Config::default()
    };
    if ctx.scenario == Scenario::Idle {
        config.limits.transactional_ids_max = TRANSACTIONAL_IDS_MAX;
        // The mutant: expired ids are not removed.
        if !ctx.is_without(Mutant::IdleIds) {
            config.transactional_id_expiration_ms = 2_000;
            config.remove_expired_interval_ms = 500;
        }
    }
    config
}

impl CoordinatorKind for TransactionCore {
    fn all(coordinators: &mut Coordinators) -> &mut CoordinatorMap<Self> {
        &mut coordinators.transactions
    }

    fn create(ctx: &NodeContext, epoch: LeaderEpoch) -> (Self, Option<Receiver<TransactionTask>>) {
        let (sender, tasks) = channel();
        // Sending fails only when the coordinator is gone.
        let leave = Box::new(move |task| drop(sender.send(task)));
        let core = TransactionCore::new(config(ctx), epoch, TransactionMetrics::default(), leave);
        (core, Some(tasks))
    }

    fn answer(reply: Reply) -> Answer {
        Answer::Transaction(reply)
    }
}

impl RequestHandler<'_> {
    pub(super) fn serve_transaction(&mut self, id: TransactionalId, request: TransactionRequest) {
        let Some(key) = self.node.led_coordinator::<TransactionCore>(id) else {
            return self.refuse(ErrorCode::NotCoordinator);
        };
        let submitted = match request {
            TransactionRequest::Init(init) => self.init(key, init),
            TransactionRequest::End(end) => self.end(key, end),
            TransactionRequest::AddPartitions(add) => {
                self.submit::<TransactionCore>(key, |id| Event::AddPartitionsToTxn(id, add))
            }
        };
        if let Err(code) = submitted {
            self.refuse(code);
        }
    }

    /// The producer that owns a transactional id, and the state of its transaction.
    fn owner(
        &mut self,
        key: TopicIdPartition,
        transactional_id: &str,
    ) -> Option<(Producer, TransactionState)> {
        self.node
            .with_coordinator::<TransactionCore, _>(self.ctx, key, |coordinator, host| {
                let transactions = coordinator.serving(host).ok()?.core().transactions();
                let described = transactions.describe(transactional_id).ok()?;
                Some((described.producer, described.state))
            })?
    }

    fn init(&mut self, key: TopicIdPartition, init: InitProducerId) -> Result<(), ErrorCode> {
        if self.ctx.is_without(Mutant::InitFencing)
            && let Some((owner, _)) = self.owner(key, &init.transactional_id)
        {
            let reply = Reply::InitProducerId(Ok(owner));
            self.answer(Answer::Transaction(reply));
            return Ok(());
        }
        if self.ctx.is_without(Mutant::IdleIds) && self.exceeds_limit(key, &init.transactional_id) {
            return Err(ErrorCode::PolicyViolation);
        }
        self.submit::<TransactionCore>(key, |id| Event::InitProducerId(id, init))
    }

    /// Whether the coordinator would keep too many transactional ids with this one.
    fn exceeds_limit(&mut self, key: TopicIdPartition, transactional_id: &str) -> bool {
        let is_known = self.owner(key, transactional_id).is_some();
        let count = self
            .node
            .with_coordinator::<TransactionCore, _>(self.ctx, key, |coordinator, _| {
                let core = coordinator.core();
                core.map_or(0, |core| core.transactions().counts().transactional_ids)
            });
        !is_known && count.unwrap_or(0) >= TRANSACTIONAL_IDS_MAX
    }

    fn end(&mut self, key: TopicIdPartition, mut end: EndTxn) -> Result<(), ErrorCode> {
        if let Some((owner, TransactionState::Ongoing)) = self.owner(key, &end.transactional_id)
            && owner != end.producer
        {
            self.ctx.late_ends += 1;
            if self.ctx.is_without(Mutant::EndByEpoch) {
                end.producer = owner;
            }
        }
        self.submit::<TransactionCore>(key, |id| Event::EndTxn(id, end))
    }

    /// Whether a batch has to wait until the transaction's coordinator has added the partition, as in
    /// `crates/services/broker-core/src/data/verification.rs`.
    pub(super) fn must_verify(&self, batch: &Batch) -> bool {
        let (Some(_), Some(producer)) = (batch.transaction, batch.producer) else {
            return false;
        };
        let at = self.node.now_with_lease(self.ctx);
        let leads = self.node.partition(batch.key).is_ok_and(|partition| {
            let admitted = partition.replica.admit_produce(&at, batch.acks, None);
            admitted.is_ok()
        });
        let log = self.node.disk.logs.get(&batch.key).filter(|_| leads);
        log.is_some_and(|log| log.begins_transaction(producer)) && !self.ctx.is_without(Mutant::Verification)
    }

    /// The request that adds a partition to a transaction. `None` if the transaction's coordinator is unknown.
    pub(super) fn add_partition_request(
        &self,
        key: TopicIdPartition,
        transactional_id: TransactionalId,
        (id, epoch): (ProducerId, ProducerEpoch),
    ) -> Option<(BrokerId, Request)> {
        let image = &self.node.process.as_ref()?.image;
        let coordinator = coordinator_of(image, TRANSACTION_STATE_TOPIC, transactional_id)?;
        let add = AddPartitionsToTxn {
            transactional_id: transactional_id.to_owned(),
            producer: Producer { id, epoch },
            partitions: vec![TopicPartition {
                topic: image.topic(key.topic_id)?.name.to_string(),
                partition: key.partition,
            }],
            verify_only: false,
            version: TransactionVersion::V2,
        };
        let request = Request::Transaction {
            id: transactional_id,
            request: TransactionRequest::AddPartitions(add),
        };
        Some((image.partition(coordinator)?.leader?, request))
    }

    /// Writes the batch once the transaction's coordinator has added the partition.
    pub(super) fn verify_batch(&mut self, batch: Batch) {
        let request = batch.transaction.zip(batch.producer).and_then(|(id, producer)| {
            let producer = (producer.id, producer.epoch);
            self.add_partition_request(batch.key, id, producer)
        });
        let caller = self.caller;
        let purpose = PeerCallPurpose::VerifyBatch { caller, batch };
        if let Some(process) = &mut self.node.process {
            process.call_peer(self.ctx, request, purpose);
        }
    }

    /// Ends a transaction in this partition, as its coordinator has decided. In `__consumer_offsets` the group
    /// coordinator writes the marker, since offsets depend on it.
    pub(super) fn end_transaction(&mut self, key: TopicIdPartition, end: EndTransaction) {
        let partition = self.node.partition(key);
        let has_offsets = partition.is_ok_and(|partition| *partition.topic == *GROUP_METADATA_TOPIC);
        let ended = if has_offsets {
            self.submit::<GroupCore>(key, |id| strom_groups::Event::EndTransaction(id, end))
        } else {
            self.write_marker(key, &end)
        };
        if let Err(code) = ended {
            self.refuse(code);
        }
    }

    fn write_marker(&mut self, key: TopicIdPartition, end: &EndTransaction) -> Result<(), ErrorCode> {
        let at = self.node.now_with_lease(self.ctx);
        let process = self.node.process.as_mut();
        let partition = process.and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.node.disk.logs.get_mut(&key)) else {
            return Err(ErrorCode::UnknownTopicOrPartition);
        };
        let leader_epoch = partition.replica.admit_produce(&at, Acks::All, None)?;
        let (id, last_offset) = append_marker(self.ctx, log, leader_epoch, end)?;
        partition.acks.push(Waiter {
            wait: AckWait {
                acks: Acks::All,
                leader_epoch,
                last_offset,
            },
            id,
            caller: Caller::Client(self.caller),
            since: at.now,
        });
        self.node.step(self.ctx, key, ReplicaEvent::LogAdvanced);
        self.node.complete_appends(self.ctx, key);
        self.node.begin_flush(self.ctx, key);
        Ok(())
    }
}

impl BrokerNode {
    /// Carries out what a coordinator needs from other processes.
    pub(super) fn carry_out_task(
        &mut self,
        ctx: &mut NodeContext,
        coordinator: TopicIdPartition,
        task: TransactionTask,
    ) {
        match task {
            TransactionTask::WriteMarker(marker) => {
                if let Some(process) = &mut self.process {
                    process.send_markers(ctx, coordinator, &marker);
                }
            }
            TransactionTask::AllocateProducerIds { count } => self.refill_producer_ids(coordinator, count),
        }
    }
}

impl BrokerProcess {
    /// Sends one call for each partition. In production one call to a broker carries many.
    fn send_markers(&mut self, ctx: &mut NodeContext, coordinator: TopicIdPartition, marker: &TxnMarker) {
        let end = EndTransaction {
            producer: strom_groups::Producer {
                id: marker.producer.id,
                epoch: marker.producer.epoch,
            },
            committed: marker.committed,
            coordinator_epoch: marker.token.coordinator_epoch.get(),
            transaction_version: marker.version.level().into(),
        };
        let topics = marker.partitions.topics();
        let partitions = topics.flat_map(|(topic, partitions)| partitions.iter().map(move |at| (topic, *at)));
        for (topic, partition) in partitions {
            let image = &self.image;
            let request = image.topic_by_name(topic).and_then(|topic| {
                let key = TopicIdPartition::new(topic.id, partition);
                Some((image.partition(key)?.leader?, Request::Marker { key, end }))
            });
            let purpose = PeerCallPurpose::WriteMarker {
                coordinator,
                transactional_id: marker.transactional_id.clone(),
                token: marker.token,
                partition: TopicPartition {
                    topic: topic.to_string(),
                    partition,
                },
            };
            self.call_peer(ctx, request, purpose);
        }
    }
}
