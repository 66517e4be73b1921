//! Appends whose outcome is not known yet, and the requests that wait for them.

use std::sync::Arc;

use strom_types::{AppendQueue, AppendToken, Mono, RequestId};

use crate::effect::Reply;
use crate::record::Record;

/// A request that gets its reply once its record is committed.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) request: RequestId,
    /// The reply if the append succeeds.
    pub(crate) reply: Reply,
}

#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) records: Arc<[Record]>,
    /// The waiting request, and when it times out.
    pub(crate) waiter: Option<(Waiter, Mono)>,
}

#[derive(Debug, Default)]
pub(crate) struct Appends {
    queue: AppendQueue<Append>,
    size: usize,
    tombstones: usize,
}

fn tombstones_of(records: &[Record]) -> usize {
    let tombstones = records
        .iter()
        .filter(|record| matches!(record, Record::Tombstone { .. }));
    tombstones.count()
}

/// Number of records, plus the partitions that they name.
fn size_of(records: &[Record]) -> usize {
    let sizes = records.iter().map(|record| match record {
        Record::Transaction { value, .. } => 1 + value.partitions.len(),
        Record::Tombstone { .. } => 1,
    });
    sizes.sum()
}

impl Appends {
    pub(crate) fn push(&mut self, records: Arc<[Record]>, waiter: Option<(Waiter, Mono)>) -> AppendToken {
        self.size += size_of(&records);
        self.tombstones += tombstones_of(&records);
        self.queue.push(Append { records, waiter })
    }

    /// Number of records without an outcome, plus the partitions that they name.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Number of transactional ids that are being removed.
    pub(crate) fn tombstones(&self) -> usize {
        self.tombstones
    }

    pub(crate) fn mark_committed(&mut self, token: AppendToken) {
        self.queue.mark_committed(token);
    }

    /// See [`AppendQueue::pop_committed`].
    pub(crate) fn pop_committed(&mut self) -> Option<(AppendToken, Append)> {
        let (token, append) = self.queue.pop_committed()?;
        self.uncount(&append);
        Some((token, append))
    }

    pub(crate) fn remove(&mut self, token: AppendToken) -> Option<Append> {
        let append = self.queue.remove(token)?;
        self.uncount(&append);
        Some(append)
    }

    fn uncount(&mut self, append: &Append) {
        self.size -= size_of(&append.records);
        self.tombstones -= tombstones_of(&append.records);
    }

    /// Stops waiting for the append. Its records still take effect if they are committed later.
    pub(crate) fn give_up(&mut self, token: AppendToken) -> Option<Waiter> {
        let (waiter, _) = self.queue.get_mut(token)?.waiter.take()?;
        Some(waiter)
    }

    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Waiter> + use<> {
        self.size = 0;
        self.tombstones = 0;
        let appends = self.queue.drain();
        appends.filter_map(|append| append.waiter.map(|(waiter, _)| waiter))
    }
}
