//! Syncs the files of one flush: all at once from a pool of threads, or with one sync of the file system.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use strom_locks::Mutex;

use super::sync_policy::{SyncMethod, SyncPolicy};
use super::thread_pool::ThreadPool;
use crate::config::SyncMode;
use crate::error::LogError;
use crate::log::shared::DirShared;
use crate::log::{FlushTicket, Log};
use crate::partition_dirs::sync_topic;
use crate::storage::{StorageFile, ignore_missing};

/// Directories are opened to sync them. Concurrent syncs may take this share of a directory's file handles.
const HANDLE_SHARE: usize = 64;

pub(super) struct Syncer {
    dir: Arc<DirShared>,
    mode: SyncMode,
    policy: Mutex<SyncPolicy>,
    pool: ThreadPool,
}

/// One call to the disk. Their order does not matter, because nothing counts as durable before all have succeeded.
enum SyncCall {
    Segment(Arc<Log>, Arc<dyn StorageFile>),
    /// The file that names the topic.
    Topic(Arc<Log>),
    PartitionDir(Arc<Log>),
    Root,
}

impl Syncer {
    pub(super) fn new(dir: Arc<DirShared>, mode: SyncMode, concurrency: usize) -> Self {
        let concurrency = concurrency.min(dir.config.open_files_max / HANDLE_SHARE);
        Syncer {
            pool: ThreadPool::new("log-syncer", if dir.config.threads { concurrency } else { 1 }),
            dir,
            mode,
            policy: Mutex::default(),
        }
    }

    /// Syncs what the tickets list, and the directory itself if `root` is set. Returns how long that took.
    pub(super) fn sync(&self, tickets: &[(Arc<Log>, FlushTicket)], root: bool) -> Result<Duration, LogError> {
        let calls = SyncCall::all(tickets, root);
        let count = calls.len();
        let method = if self.dir.storage.hides_sync_errors() {
            SyncMethod::EachFile
        } else {
            self.policy.lock().choose(self.mode, count)
        };
        let started = Instant::now();
        match method {
            SyncMethod::FileSystem => {
                let synced = self.dir.storage.sync_all();
                synced.map_err(|error| LogError::io("sync", &self.dir.path, error))?;
            }
            SyncMethod::EachFile => {
                let dir = self.dir.clone();
                let results = self.pool.run(calls, move |call| call.run(&dir));
                results.into_iter().collect::<Result<(), _>>()?;
            }
        }
        let took = started.elapsed();
        self.policy.lock().learn(method, count, took);
        Ok(took)
    }
}

impl SyncCall {
    fn all(tickets: &[(Arc<Log>, FlushTicket)], root: bool) -> Vec<Self> {
        let mut calls = Vec::new();
        for (log, ticket) in tickets {
            let files = ticket.files.iter().cloned();
            calls.extend(files.map(|file| SyncCall::Segment(log.clone(), file)));
            calls.extend(ticket.sync_metadata.then(|| SyncCall::Topic(log.clone())));
            calls.extend(ticket.sync_dir.then(|| SyncCall::PartitionDir(log.clone())));
        }
        calls.extend(root.then_some(SyncCall::Root));
        calls
    }

    fn run(&self, dir: &DirShared) -> Result<(), LogError> {
        let (path, synced): (_, io::Result<()>) = match self {
            SyncCall::Segment(log, file) => (log.path(), file.sync_data()),
            SyncCall::Topic(log) => (log.path(), sync_topic(&*dir.storage, log.path())),
            // The log may have been deleted meanwhile.
            SyncCall::PartitionDir(log) => (log.path(), ignore_missing(dir.storage.sync_dir(log.path()))),
            SyncCall::Root => (dir.path.as_path(), dir.storage.sync_dir(&dir.path)),
        };
        synced.map_err(|error| LogError::io("sync", path, error))
    }
}
