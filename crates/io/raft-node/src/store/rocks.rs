//! The RocksDB store. It has two column families and writes one batch per commit.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use protobuf::Message;
use raft::eraftpb::{Entry, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use rocksdb::{WriteBatch, WriteOptions};

use crate::store::header::Header;
use crate::store::log_index::LogIndex;
use crate::store::options::Database;
use crate::store::recover::{default_cf, log_cf, read_entries, read_header, read_log};
use crate::store::snapshot::{SnapshotMeta, SnapshotSource};
use crate::store::transaction::{SnapshotChange, Transaction};
use crate::store::{SNAPSHOT_CHUNK_BYTES_MAX, SizeLimit, Store, StoreError, check_chain, keys, options};

/// A snapshot is staged in synced writes of about this size. Larger writes would not fit into the WAL, smaller ones
/// would be slow.
const STAGED_BATCH_BYTES: usize = 4 << 20;

/// See [`Store`]. Opening it checks every log entry.
pub struct RocksStore {
    db: Arc<Database>,
    header: Header,
    log: LogIndex,
}

impl RocksStore {
    /// Opens or creates the database in `path`, which no other process may have open.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let db = options::open(path)?;
        let header = read_header(&db)?;
        let log = read_log(&db, header.compacted)?;
        if header.is_bootstrapped() {
            let commit = header.hard_state.commit;
            if commit > log.last() || header.snapshot.is_some_and(|meta| meta.index > commit) {
                return Err(StoreError::Corrupt(format!(
                    "commit {commit} lies outside the log, which ends at {}",
                    log.last()
                )));
            }
        }
        let store = RocksStore {
            db: Arc::new(db),
            header,
            log,
        };
        store.drop_stale_chunks()?;
        Ok(store)
    }

    /// Deletes the chunks of a snapshot that was staged before a crash and never became current.
    fn drop_stale_chunks(&self) -> Result<(), StoreError> {
        let current = self.header.snapshot.map_or(0, |meta| meta.index);
        let (low, high) = keys::chunk_bounds();
        let cf = default_cf(&self.db)?;
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(cf, low, keys::chunk(current, 0));
        batch.delete_range_cf(cf, keys::chunk(current.saturating_add(1), 0), high);
        self.write(batch)
    }

    /// All writes go through this method. It syncs each WAL record before the next one is written, so a power cut can
    /// damage only the last record. `wal_tail` relies on that.
    fn write(&self, batch: WriteBatch) -> Result<(), StoreError> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        Ok(self.db.write_opt(batch, &options)?)
    }

    /// The counters of RocksDB.
    #[cfg(test)]
    pub(super) fn wal_writes_and_syncs(&self) -> (u64, u64) {
        let stats = self.db.property_value("rocksdb.dbstats").unwrap().unwrap();
        let line = stats
            .lines()
            .find(|line| line.starts_with("Cumulative WAL: "))
            .unwrap();
        let mut numbers = line.split_whitespace().filter_map(|word| word.parse().ok());
        (numbers.next().unwrap(), numbers.next().unwrap())
    }

    fn put_entries(
        &self,
        batch: &mut WriteBatch,
        entries: &[Entry],
        wiped_to: Option<u64>,
    ) -> Result<(), StoreError> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        let log = log_cf(&self.db)?;
        if last.index < self.log.last() && wiped_to.is_none() {
            let stale = (last.index + 1).to_be_bytes();
            batch.delete_range_cf(log, stale, (self.log.last() + 1).to_be_bytes());
        }
        let mut term_before = match wiped_to {
            Some(term) => term,
            None => self.log.term(first.index - 1).map_err(|error| {
                StoreError::Corrupt(format!("no term before entry {}: {error}", first.index))
            })?,
        };
        for entry in entries {
            batch.put_cf(
                log,
                entry.index.to_be_bytes(),
                keys::seal_entry(entry, term_before)?,
            );
            term_before = entry.term;
        }
        Ok(())
    }

    fn put_snapshot_change(
        &self,
        batch: &mut WriteBatch,
        change: &SnapshotChange,
        next: &Header,
    ) -> Result<(), StoreError> {
        let default = default_cf(&self.db)?;
        let log = log_cf(&self.db)?;
        let (low, high) = keys::chunk_bounds();
        let (meta, conf_state) = match change {
            SnapshotChange::Installed { meta, conf_state } => {
                batch.delete_range_cf(log, 0u64.to_be_bytes(), u64::MAX.to_be_bytes());
                (meta, conf_state)
            }
            SnapshotChange::Compacted {
                meta,
                conf_state,
                compacted,
            } => {
                batch.delete_range_cf(log, 0u64.to_be_bytes(), (compacted.0 + 1).to_be_bytes());
                (meta, conf_state)
            }
            SnapshotChange::Joined => {
                batch.delete_range_cf(log, 0u64.to_be_bytes(), u64::MAX.to_be_bytes());
                batch.delete_range_cf(default, low, high);
                let (low, high) = keys::pin_bounds();
                batch.delete_range_cf(default, low, high);
                for key in [keys::CONF_STATE, keys::CUT, keys::SNAPSHOT] {
                    batch.delete_cf(default, key);
                }
                return Ok(());
            }
        };
        batch.put_cf(
            default,
            keys::CONF_STATE,
            keys::seal(&conf_state.write_to_bytes()?),
        );
        batch.delete_range_cf(default, low, keys::chunk(meta.index, 0));
        batch.delete_range_cf(default, keys::chunk(meta.index.saturating_add(1), 0), high);
        batch.put_cf(
            default,
            keys::CUT,
            keys::encode_numbers(&[next.compacted.0, next.compacted.1]),
        );
        batch.put_cf(default, keys::SNAPSHOT, keys::encode_meta(meta));
        Ok(())
    }
}

impl Storage for RocksStore {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(self.header.raft_state())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.log.first() {
            return Err(StorageError::Compacted.into());
        }
        if high > self.log.last() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let max_size = max_size.into();
        if let Some(entries) = self.log.cached(low, high, &mut SizeLimit::new(max_size)) {
            return Ok(entries);
        }
        Ok(read_entries(&self.db, low, high, &mut SizeLimit::new(max_size))?)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.log.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.log.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.log.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        match self.header.raft_snapshot(to) {
            Some(snapshot) if snapshot.get_metadata().index >= request_index => Ok(snapshot),
            _ => Err(StorageError::SnapshotTemporarilyUnavailable.into()),
        }
    }
}

impl Store for RocksStore {
    fn header(&self) -> &Header {
        &self.header
    }

    fn stage_snapshot(
        &mut self,
        index: u64,
        term: u64,
        chunks: &[Bytes],
    ) -> Result<SnapshotMeta, StoreError> {
        let cf = default_cf(&self.db)?;
        let mut meta = SnapshotMeta {
            index,
            term,
            chunks: 0,
            bytes: 0,
        };
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(cf, keys::chunk(index, 0), keys::chunk(index.saturating_add(1), 0));
        for chunk in chunks {
            if chunk.len() > SNAPSHOT_CHUNK_BYTES_MAX {
                return Err(StoreError::ChunkTooLarge(chunk.len()));
            }
            if batch.size_in_bytes() + chunk.len() > STAGED_BATCH_BYTES {
                self.write(std::mem::take(&mut batch))?;
            }
            batch.put_cf(cf, keys::chunk(index, meta.chunks), keys::seal(chunk));
            meta.chunks += 1;
            meta.bytes += u64::try_from(chunk.len()).unwrap_or(u64::MAX);
        }
        self.write(batch)?;
        Ok(meta)
    }

    fn commit(&mut self, transaction: Transaction) -> Result<(), StoreError> {
        if transaction.only_commits(&self.header) {
            self.header.apply(&transaction);
            return Ok(());
        }
        let wipes = matches!(
            transaction.snapshot_change,
            Some(SnapshotChange::Installed { .. } | SnapshotChange::Joined)
        );
        if !wipes {
            check_chain(&transaction.entries, self.log.first(), self.log.last())?;
        }
        let mut next = self.header.clone();
        next.apply(&transaction);
        let mut batch = WriteBatch::default();
        let default = default_cf(&self.db)?;
        if let Some(change) = &transaction.snapshot_change {
            self.put_snapshot_change(&mut batch, change, &next)?;
        }
        self.put_entries(
            &mut batch,
            &transaction.entries,
            wipes.then_some(next.compacted.1),
        )?;
        // Always written, since the commit index may have advanced without a write.
        batch.put_cf(
            default,
            keys::HARD_STATE,
            keys::seal(&next.hard_state.write_to_bytes()?),
        );
        if let Some(identity) = &transaction.identity {
            batch.put_cf(default, keys::IDENTITY, keys::seal(identity.encode().as_bytes()));
        }
        if let Some((peer, storage)) = transaction.pin {
            batch.put_cf(default, keys::pin(peer.get()), keys::seal(storage.as_bytes()));
        }
        if let Some(generation) = transaction.generation {
            let value = keys::encode_numbers(&[u64::from(generation)]);
            batch.put_cf(default, keys::GENERATION, value);
        }
        if transaction.admitted {
            batch.put_cf(default, keys::INTRODUCED, keys::seal(&[1]));
        }
        self.write(batch)?;

        match &transaction.snapshot_change {
            Some(SnapshotChange::Installed { .. } | SnapshotChange::Joined) => {
                self.log = LogIndex::new(next.compacted);
            }
            Some(SnapshotChange::Compacted { .. }) => self.log.compact(next.compacted),
            None => {}
        }
        self.log.append(&transaction.entries);
        self.header = next;
        Ok(())
    }

    fn snapshot_source(&self) -> Option<Arc<dyn SnapshotSource>> {
        let meta = self.header.snapshot?;
        Some(Arc::new(RocksSnapshot {
            db: self.db.clone(),
            meta,
        }))
    }
}

struct RocksSnapshot {
    db: Arc<Database>,
    meta: SnapshotMeta,
}

impl SnapshotSource for RocksSnapshot {
    fn meta(&self) -> SnapshotMeta {
        self.meta
    }

    fn chunk(&self, number: u32) -> Result<Option<Bytes>, StoreError> {
        if number >= self.meta.chunks {
            return Ok(None);
        }
        let value = self
            .db
            .get(keys::chunk(self.meta.index, number))?
            .ok_or(StoreError::NoSnapshot(self.meta.index))?;
        let payload = keys::unseal(&value, "a snapshot chunk")?;
        Ok(Some(Bytes::copy_from_slice(payload)))
    }
}
