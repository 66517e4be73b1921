//! A model of a transactional client: what it does next, its requests, and how it reacts to errors.

use std::collections::BTreeSet;

use strom_transactions::{
    AddPartitionsToTxn, EndTxn, InitProducerId, Producer, RequestId, TopicPartition, TransactionVersion,
};
use strom_types::ErrorCode;

use super::model::Label;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Phase {
    Dead,
    /// The client must send InitProducerId.
    Out,
    Initializing,
    /// The client has no transaction.
    Idle,
    Writing,
    /// The client must send EndTxn.
    Decided(bool),
    Ending(bool),
}

pub(crate) struct Client {
    pub id: &'static str,
    pub version: TransactionVersion,
    /// Grows when the client restarts without its memory.
    pub life: u64,
    pub producer: Option<Producer>,
    pub phase: Phase,
    pub label: Label,
    /// Partitions to be added, and then to be written to.
    pub left: Vec<TopicPartition>,
    pub has_added: bool,
    pub has_failed: bool,
    /// Number of replies that the client waits for.
    pub expects: BTreeSet<RequestId>,
}

impl Client {
    pub(crate) fn new(id: &'static str, version: TransactionVersion, life: u64) -> Client {
        Client {
            id,
            version,
            life,
            producer: None,
            phase: Phase::Dead,
            label: 0,
            left: Vec::new(),
            has_added: false,
            has_failed: false,
            expects: BTreeSet::new(),
        }
    }

    pub(crate) fn stop(&mut self) {
        self.phase = Phase::Dead;
        self.expects.clear();
    }

    /// A new process without memory.
    pub(crate) fn restart(&mut self, life: u64) {
        *self = Client::new(self.id, self.version, life);
        self.phase = Phase::Out;
    }

    pub(crate) fn begin(&mut self, label: Label, partitions: BTreeSet<TopicPartition>) {
        self.phase = Phase::Writing;
        self.label = label;
        self.left = partitions.into_iter().collect();
        self.has_added = false;
        self.has_failed = false;
    }

    /// Whether nothing is left to write.
    pub(crate) fn decide(&mut self, would_commit: bool) {
        self.phase = match (self.has_added, self.version) {
            // Whether the client knows of no transaction to end.
            (false, TransactionVersion::V0) => Phase::Idle,
            (false, TransactionVersion::V2) => Phase::Decided(false),
            (true, _) => Phase::Decided(would_commit && !self.has_failed),
        };
    }

    pub(crate) fn init(&mut self) -> InitProducerId {
        self.phase = Phase::Initializing;
        InitProducerId {
            transactional_id: self.id.to_owned(),
            timeout_ms: 20_000,
            producer: self.producer,
            ..InitProducerId::default()
        }
    }

    pub(crate) fn add(&self, partition: TopicPartition) -> AddPartitionsToTxn {
        AddPartitionsToTxn {
            transactional_id: self.id.to_owned(),
            producer: self.producer.expect("an identity"),
            partitions: vec![partition],
            verify_only: false,
            version: self.version,
        }
    }

    pub(crate) fn end(&mut self, committed: bool) -> EndTxn {
        self.phase = Phase::Ending(committed);
        EndTxn {
            transactional_id: self.id.to_owned(),
            producer: self.producer.expect("an identity"),
            committed,
            version: self.version,
        }
    }

    /// How a producer reacts to an error.
    pub(crate) fn obey(&mut self, error: ErrorCode) {
        self.phase = match (error, self.phase) {
            (ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping, _) => return self.stop(),
            (error, Phase::Initializing) if error.is_retriable() => Phase::Out,
            (error, Phase::Ending(committed)) if error.is_retriable() => Phase::Decided(committed),
            (error, phase) => panic!("{} in {phase:?}: unexpected {error}", self.id),
        };
    }
}
