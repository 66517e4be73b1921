//! Stores whose writes fail on demand, for crash tests.

use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{Entry, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage};

use crate::store::{Header, SnapshotMeta, SnapshotSource, Store, StoreError, Transaction};

/// Carries out the writes of an [`InterceptedStore`], or lets them fail.
pub trait WriteInterceptor<St>: Send + 'static {
    fn intercept<T>(
        &mut self,
        store: &mut St,
        write: impl FnOnce(&mut St) -> Result<T, StoreError>,
    ) -> Result<T, StoreError>;
}

/// A store whose writes go through an interceptor. Reads go straight to the inner store.
pub struct InterceptedStore<St, I> {
    store: St,
    interceptor: I,
}

impl<St, I> InterceptedStore<St, I> {
    pub(super) fn with_interceptor(store: St, interceptor: I) -> Self {
        InterceptedStore { store, interceptor }
    }
}

impl<St: Storage, I> Storage for InterceptedStore<St, I> {
    fn initial_state(&self) -> raft::Result<RaftState> {
        self.store.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        self.store.entries(low, high, max_size, context)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.store.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.store.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.store.last_index()
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        self.store.snapshot(request_index, to)
    }
}

impl<St: Store, I: WriteInterceptor<St>> Store for InterceptedStore<St, I> {
    fn header(&self) -> &Header {
        self.store.header()
    }

    fn stage_snapshot(
        &mut self,
        index: u64,
        term: u64,
        chunks: &[Bytes],
    ) -> Result<SnapshotMeta, StoreError> {
        self.interceptor
            .intercept(&mut self.store, |store| store.stage_snapshot(index, term, chunks))
    }

    fn commit(&mut self, transaction: Transaction) -> Result<(), StoreError> {
        self.interceptor
            .intercept(&mut self.store, |store| store.commit(transaction))
    }

    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource>> {
        self.store.snapshot_source()
    }
}

/// When a write fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailAt {
    /// Before anything is written.
    Before,
    /// After everything is written, so that the caller does not know that the write succeeded.
    After,
}

/// Lets a number of writes succeed. All later writes fail.
pub struct WriteBudget {
    writes_left: u64,
    at: FailAt,
}

impl<St: Store> WriteInterceptor<St> for WriteBudget {
    fn intercept<T>(
        &mut self,
        store: &mut St,
        write: impl FnOnce(&mut St) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if self.writes_left > 1 {
            self.writes_left -= 1;
            return write(store);
        }
        if self.writes_left == 1 && self.at == FailAt::After {
            drop(write(store)?);
        }
        self.writes_left = 0;
        Err(StoreError::Injected)
    }
}

/// A store that fails at its `writes_left`-th write and at every later one.
pub type FailingStore<St> = InterceptedStore<St, WriteBudget>;

impl<St> FailingStore<St> {
    pub fn new(store: St, writes_left: u64, at: FailAt) -> Self {
        InterceptedStore::with_interceptor(store, WriteBudget { writes_left, at })
    }
}
