//! A model of the partitions that transactions write to, and of each transaction's outcome in them.

use std::collections::{BTreeMap, BTreeSet};

use strom_transactions::{
    MarkerOutcome, MarkerToken, Producer, TopicPartition, TransactionVersion, TxnMarker,
};
use strom_types::{ErrorCode, ProducerId};

/// A client's transaction. Labels are unique.
pub(crate) type Label = u64;

/// The state of a producer id in one partition.
struct Writer {
    epoch: i16,
    open: Option<Label>,
    last_marker: Option<MarkerToken>,
    markers: u32,
}

#[derive(Default)]
pub(crate) struct Partition {
    writers: BTreeMap<ProducerId, Writer>,
}

impl Partition {
    fn writer(&mut self, id: ProducerId) -> &mut Writer {
        self.writers.entry(id).or_insert(Writer {
            epoch: -1,
            open: None,
            last_marker: None,
            markers: 0,
        })
    }

    /// The guard for [`Partition::append`]. A marker makes it invalid.
    pub(crate) fn guard(&mut self, id: ProducerId) -> u32 {
        self.writer(id).markers
    }

    /// Returns whether the batch was appended.
    pub(crate) fn append(&mut self, producer: Producer, label: Label, guard: u32) -> bool {
        let writer = self.writer(producer.id);
        if producer.epoch.get() < writer.epoch || guard != writer.markers {
            return false;
        }
        let open = *writer.open.get_or_insert(label);
        assert_eq!(
            open, label,
            "{producer} writes to a transaction while another is open"
        );
        writer.epoch = producer.epoch.get();
        true
    }

    /// Returns the outcome, and the transaction that the marker has ended.
    pub(crate) fn mark(&mut self, marker: &TxnMarker) -> (MarkerOutcome, Option<Label>) {
        let writer = self.writer(marker.producer.id);
        if writer.last_marker.is_some_and(|last| marker.token <= last) {
            return (MarkerOutcome::Written, None);
        }
        let epoch = marker.producer.epoch.get();
        let grows = marker.version == TransactionVersion::V2 && writer.open.is_some();
        if epoch < writer.epoch || (grows && epoch == writer.epoch) {
            return (MarkerOutcome::Failed(ErrorCode::InvalidProducerEpoch), None);
        }
        writer.epoch = epoch;
        writer.last_marker = Some(marker.token);
        writer.markers += 1;
        (MarkerOutcome::Written, writer.open.take())
    }

    pub(crate) fn open(&self) -> Vec<Label> {
        self.writers.values().filter_map(|writer| writer.open).collect()
    }
}

/// What clients requested, which replies they got, and the outcomes.
#[derive(Default)]
pub(crate) struct History {
    /// Transactions that their client has asked to commit.
    pub commits_asked: BTreeSet<Label>,
    pub reported: BTreeMap<Label, bool>,
    pub written: BTreeMap<Label, BTreeSet<TopicPartition>>,
    outcomes: BTreeMap<Label, BTreeMap<TopicPartition, bool>>,
    /// The client process that has received each producer id and epoch.
    holders: BTreeMap<Producer, u64>,
}

impl History {
    /// A producer id and epoch may belong to only one client process. Otherwise the older process would not be fenced.
    pub(crate) fn give(&mut self, producer: Producer, life: u64) {
        let holder = *self.holders.entry(producer).or_insert(life);
        assert_eq!(holder, life, "{producer} was given to two clients");
    }

    pub(crate) fn ended(&mut self, label: Label, partition: &TopicPartition, committed: bool) {
        assert!(
            !committed || self.commits_asked.contains(&label),
            "transaction {label} is committed although its client never asked for it"
        );
        let outcomes = self.outcomes.entry(label).or_default();
        outcomes.insert(partition.clone(), committed);
        let torn = outcomes.values().any(|outcome| *outcome != committed);
        assert!(!torn, "transaction {label} is torn: {outcomes:?}");
        if let Some(reported) = self.reported.get(&label) {
            assert_eq!(
                *reported, committed,
                "transaction {label} has another outcome than its client received"
            );
        }
    }

    pub(crate) fn forget_topic(&mut self, topic: &str) {
        for written in self.written.values_mut() {
            written.retain(|partition| partition.topic != topic);
        }
    }

    /// Checks that every transaction has ended in all partitions that it has written to.
    pub(crate) fn check_complete(&self) {
        for (label, partitions) in &self.written {
            let outcomes = self.outcomes.get(label);
            for partition in partitions {
                let outcome = outcomes.and_then(|outcomes| outcomes.get(partition));
                assert!(
                    outcome.is_some(),
                    "transaction {label} still hangs in {partition:?}"
                );
                if let Some(reported) = self.reported.get(label) {
                    assert_eq!(outcome, Some(reported), "transaction {label}");
                }
            }
        }
    }
}
