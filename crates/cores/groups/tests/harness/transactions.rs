//! A model of producers that commit offsets within transactions, and of their transaction coordinators. Commits and
//! markers arrive late and more than once.

use std::collections::{BTreeMap, BTreeSet};

use strom_datadriven::Random;
use strom_groups::{
    EndTransaction, Event, OffsetCommit, Producer, Record, Reply, RequestId, TxnOffsetCommit,
};
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};

use super::{LogEntry, Shell};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Transaction {
    None,
    Open,
    /// The marker is sent until it is written.
    Ending(EndTransaction),
}

struct Client {
    producer: Producer,
    transaction_version: i32,
    transaction: Transaction,
}

pub(crate) struct Producers {
    clients: Vec<Client>,
    /// Verified commits that have not arrived yet.
    commits: Vec<TxnOffsetCommit>,
    commit_requests: BTreeSet<RequestId>,
    markers: BTreeMap<RequestId, usize>,
    /// Markers of transactions that have ended.
    old: Vec<EndTransaction>,
}

fn next(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch(epoch.get() + 1)
}

impl Producers {
    pub(crate) fn new(count: i64) -> Producers {
        let clients = (0..count).map(|id| Client {
            producer: Producer {
                id: ProducerId(id),
                epoch: ProducerEpoch(0),
            },
            transaction_version: if id % 2 == 0 { 2 } else { 1 },
            transaction: Transaction::None,
        });
        Producers {
            clients: clients.collect(),
            commits: Vec::new(),
            commit_requests: BTreeSet::new(),
            markers: BTreeMap::new(),
            old: Vec::new(),
        }
    }

    pub(crate) fn act(&mut self, shell: &mut Shell, rng: &mut Random, commit: OffsetCommit) {
        let index = usize::try_from(rng.below(self.clients.len() as u64)).expect("in range");
        match rng.below(10) {
            0..5 => self.commit(shell, index, commit),
            5..8 => self.end(shell, rng, index),
            8 if !self.old.is_empty() => {
                let old = usize::try_from(rng.below(self.old.len() as u64)).expect("in range");
                let request = shell.request();
                shell.step(Event::EndTransaction(request, self.old[old]));
            }
            _ => {}
        }
        if rng.chance(70) {
            self.deliver(shell, rng);
        }
    }

    /// Asks the transaction coordinator if necessary, and sends the commit.
    fn commit(&mut self, shell: &Shell, index: usize, commit: OffsetCommit) {
        let client = &mut self.clients[index];
        if matches!(client.transaction, Transaction::Ending(_)) {
            return;
        }
        client.transaction = Transaction::Open;
        self.commits.push(TxnOffsetCommit {
            producer: client.producer,
            guard: shell.coordinator.begin_verification(client.producer),
            commit,
        });
    }

    /// Delivers one of the commits.
    fn deliver(&mut self, shell: &mut Shell, rng: &mut Random) {
        if !self.commits.is_empty() {
            let place = usize::try_from(rng.below(self.commits.len() as u64)).expect("in range");
            let request = shell.request();
            self.commit_requests.insert(request);
            let commit = self.commits.swap_remove(place);
            shell.step(Event::TxnOffsetCommit(request, commit));
        }
    }

    fn end(&mut self, shell: &mut Shell, rng: &mut Random, index: usize) {
        let client = &mut self.clients[index];
        let marker = match client.transaction {
            Transaction::None => return,
            Transaction::Ending(marker) => marker,
            Transaction::Open => {
                // An older client keeps its epoch unless it is fenced.
                let is_fenced = rng.chance(20);
                let mut producer = client.producer;
                if client.transaction_version == 2 || is_fenced {
                    producer.epoch = next(producer.epoch);
                }
                EndTransaction {
                    producer,
                    committed: !is_fenced && rng.chance(70),
                    coordinator_epoch: 1,
                    transaction_version: client.transaction_version,
                }
            }
        };
        client.transaction = Transaction::Ending(marker);
        let request = shell.request();
        self.markers.insert(request, index);
        shell.step(Event::EndTransaction(request, marker));
    }

    pub(crate) fn take_reply(&mut self, request: RequestId, reply: &Reply) {
        let (Some(index), Reply::EndTransaction(error)) = (self.markers.get(&request), reply) else {
            return;
        };
        let client = &mut self.clients[*index];
        if let Transaction::Ending(marker) = client.transaction {
            assert_ne!(*error, ErrorCode::InvalidProducerEpoch, "{marker:?}");
            if error.is_none() {
                client.producer = marker.producer;
                client.transaction = Transaction::None;
                if marker.transaction_version == 2 {
                    self.old.push(marker);
                }
            }
        }
    }

    /// Delivers everything and ends every transaction. The caller has to handle the replies, and call this until it
    /// returns true.
    pub(crate) fn come_to_rest(&mut self, shell: &mut Shell, rng: &mut Random) -> bool {
        while !self.commits.is_empty() {
            self.deliver(shell, rng);
        }
        for index in 0..self.clients.len() {
            self.end(shell, rng, index);
        }
        let mut clients = self.clients.iter();
        clients.all(|client| client.transaction == Transaction::None)
    }

    pub(crate) fn requests(&self) -> impl Iterator<Item = &RequestId> {
        self.commit_requests.iter().chain(self.markers.keys())
    }
}

/// The offsets of a group by partition, according to the log.
pub(crate) fn committed_offsets(log: &[LogEntry], group: &str) -> BTreeMap<i32, i64> {
    let mut offsets = BTreeMap::new();
    // The offset and its position in the log, by producer and partition.
    let mut pending: BTreeMap<(ProducerId, i32), (usize, i64)> = BTreeMap::new();
    for (place, logged) in log.iter().enumerate() {
        match logged {
            LogEntry::Record(Record::OffsetCommit { key, value }) if &*key.group == group => {
                offsets.insert(key.partition, (place, value.offset));
            }
            LogEntry::Record(Record::OffsetTombstone { key }) if &*key.group == group => {
                offsets.remove(&key.partition);
                pending.retain(|(_, partition), _| *partition != key.partition);
            }
            LogEntry::InTransaction(producer, Record::OffsetCommit { key, value })
                if &*key.group == group =>
            {
                pending.insert((producer.id, key.partition), (place, value.offset));
            }
            LogEntry::Marker(marker) => {
                let ended = pending.extract_if(.., |(id, _), _| *id == marker.producer.id);
                for ((_, partition), last) in ended.filter(|_| marker.committed) {
                    let before = offsets.entry(partition).or_insert(last);
                    *before = last.max(*before);
                }
            }
            _ => {}
        }
    }
    let offsets = offsets.into_iter();
    offsets
        .map(|(partition, (_, offset))| (partition, offset))
        .collect()
}

/// No record follows a marker of a later epoch.
pub(crate) fn check_epochs(log: &[LogEntry]) {
    let mut epochs = BTreeMap::new();
    for logged in log {
        match logged {
            LogEntry::InTransaction(producer, _) => {
                let last = epochs.get(&producer.id).copied();
                assert!(last <= Some(producer.epoch), "{producer:?} is behind {last:?}");
            }
            LogEntry::Marker(marker) => {
                epochs.insert(marker.producer.id, marker.producer.epoch);
            }
            LogEntry::Record(_) => {}
        }
    }
}
