//! All data directories of a broker (JBOD). If one is missing or fails, only its own logs are out of service.

mod directory_index;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strom_types::{BrokerEpoch, DirectoryIndex, Offset, TopicIdPartition};
use uuid::Uuid;

use crate::config::LogDirConfig;
use crate::dir::LogDir;
use crate::dir::meta::KnownDirectory;
use crate::error::LogError;
use crate::log::{Log, LogListener};
use crate::trash::Disposal;
use directory_index::{DirSlot, DirState};

/// The directories of `log.dirs`, sorted by index.
pub struct LogDirs {
    dirs: Vec<Arc<LogDir>>,
    missing: Vec<MissingDir>,
}

/// A configured directory that could not be opened. Its logs are out of service until the directory is available at a
/// later start.
#[derive(Clone, Debug)]
pub struct MissingDir {
    pub path: PathBuf,
    /// `None` if the broker was never registered with it, so it holds no replica.
    pub identity: Option<(DirectoryIndex, Uuid)>,
    pub error: LogError,
}

impl From<Arc<LogDir>> for LogDirs {
    fn from(dir: Arc<LogDir>) -> Self {
        LogDirs::of(vec![dir])
    }
}

impl LogDirs {
    /// Groups directories that are already open.
    pub fn of(dirs: Vec<Arc<LogDir>>) -> Self {
        LogDirs {
            dirs,
            missing: Vec::new(),
        }
    }

    /// Opens as many directories as possible, and creates new ones. Fails if none can be opened, if one is in use or
    /// belongs to another node, or if no readable directory remembers the ones that cannot be read.
    pub fn open(
        paths: &[PathBuf],
        config: &LogDirConfig,
        listener: impl Fn(&Path) -> Arc<dyn LogListener>,
    ) -> Result<Self, LogError> {
        let (mut dirs, mut missing) = (Vec::new(), Vec::new());
        for DirSlot {
            path,
            index,
            id,
            found,
        } in directory_index::find(paths)?
        {
            let config = LogDirConfig {
                directory_index: index,
                ..config.clone()
            };
            let opened = match found {
                DirState::Open => LogDir::open(&path, config, listener(&path)),
                DirState::Offline(error) => Err(error),
            };
            match opened {
                Ok(dir) => dirs.push(Arc::new(dir)),
                Err(error @ (LogError::Locked { .. } | LogError::MetaMismatch { .. })) => return Err(error),
                Err(error) => missing.push(MissingDir {
                    identity: id.map(|id| (index, id)),
                    path,
                    error,
                }),
            }
        }
        if let (true, Some(first)) = (dirs.is_empty(), missing.first()) {
            return Err(first.error.clone());
        }
        for MissingDir { path, error, .. } in &missing {
            tracing::error!(path = %path.display(), %error, "cannot open a log directory; its logs are offline");
        }
        dirs.sort_by_key(|dir| dir.index());
        Ok(LogDirs { dirs, missing })
    }

    /// Every directory that was opened, including those that have failed since.
    pub fn all(&self) -> &[Arc<LogDir>] {
        &self.dirs
    }

    pub fn missing(&self) -> &[MissingDir] {
        &self.missing
    }

    /// The directories that have not failed.
    pub fn online(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.dirs.iter().filter(|dir| dir.failure().is_none())
    }

    pub fn by_index(&self, index: DirectoryIndex) -> Option<&Arc<LogDir>> {
        self.dirs.iter().find(|dir| dir.index() == index)
    }

    pub fn by_path(&self, path: &Path) -> Option<&Arc<LogDir>> {
        self.dirs.iter().find(|dir| dir.path() == path)
    }

    /// The id of the cluster that the directories belong to, once it is known.
    pub fn cluster_id(&self) -> Option<String> {
        self.dirs.iter().find_map(|dir| dir.cluster_id())
    }

    /// See [`LogDir::registered`]. From now on, each directory remembers the others.
    pub fn registered(
        &self,
        cluster_id: &str,
        epoch: BrokerEpoch,
        has_all_positions: bool,
    ) -> Result<(), LogError> {
        let known = self.known();
        for dir in &self.dirs {
            dir.remember(known.clone());
            match dir.registered(cluster_id, epoch, has_all_positions) {
                Err(error) if self.dirs.len() == 1 || matches!(error, LogError::MetaMismatch { .. }) => {
                    return Err(error);
                }
                Err(error) => dir.fail(&error),
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// See [`LogDir::seen_timeline`].
    pub fn seen_timeline(&self) -> u64 {
        self.dirs.iter().map(|dir| dir.seen_timeline()).max().unwrap_or(0)
    }

    /// See [`LogDir::promised_timeline`].
    pub fn promised_timeline(&self) -> u64 {
        self.dirs
            .iter()
            .map(|dir| dir.promised_timeline())
            .max()
            .unwrap_or(0)
    }

    /// Whether one of them [keeps strays](LogDir::keeps_strays).
    pub fn keeps_strays(&self) -> bool {
        self.dirs.iter().any(|dir| dir.keeps_strays())
    }

    /// Called when the controllers have lost metadata: see [`LogDir::keeps_strays`].
    pub fn keep_strays(&self) {
        for dir in &self.dirs {
            if let Err(error) = dir.keep_strays() {
                // This process remembers it, and the next registration reports it again.
                tracing::warn!(path = %dir.path().display(), %error, "cannot write keep.strays");
            }
        }
    }

    /// What each directory remembers of the others. Empty if there is only one.
    fn known(&self) -> Vec<KnownDirectory> {
        let opened = self.dirs.iter().map(|dir| KnownDirectory {
            index: dir.index(),
            id: dir.directory_id(),
            path: dir.path().to_owned(),
        });
        let missing = self.missing.iter().filter_map(|dir| {
            let (index, id) = dir.identity?;
            Some(KnownDirectory {
                index,
                id,
                path: dir.path.clone(),
            })
        });
        let known: Vec<_> = opened.chain(missing).collect();
        if known.len() > 1 { known } else { Vec::new() }
    }

    /// The broker epoch with which all directories were closed cleanly. `None` if one of them was not.
    pub fn clean_shutdown_epoch(&self) -> Option<BrokerEpoch> {
        let first = self.dirs.first()?.clean_shutdown_epoch()?;
        let is_same = |dir: &Arc<LogDir>| dir.clean_shutdown_epoch() == Some(first);
        self.dirs.iter().all(is_same).then_some(first)
    }

    pub fn high_watermarks(&self) -> Result<HashMap<TopicIdPartition, Offset>, LogError> {
        let mut all = HashMap::new();
        for dir in &self.dirs {
            all.extend(dir.high_watermarks()?);
        }
        Ok(all)
    }

    /// Whether every directory in use refuses appends for lack of disk space.
    pub fn are_full(&self) -> bool {
        self.online().all(|dir| dir.is_full())
    }

    /// Deletes logs from whichever directory holds them. Logs in a failed directory are removed as strays after the
    /// next start.
    pub fn delete_logs(&self, ids: &[TopicIdPartition]) -> Result<(), LogError> {
        self.trash_logs(&Vec::from_iter(ids.iter().map(|id| (*id, Disposal::DESTROY))))
    }

    /// Like [`delete_logs`](Self::delete_logs), but the logs enter the trash.
    pub fn trash_logs(&self, logs: &[(TopicIdPartition, Disposal)]) -> Result<(), LogError> {
        let mut outcome = Ok(());
        for dir in &self.dirs {
            if self.dirs.len() == 1 || dir.failure().is_none() {
                outcome = outcome.and(dir.trash_logs(logs));
            }
        }
        outcome
    }

    /// [`Log::wait_for_log_start`] for many logs, with only a few syncs for each directory.
    pub fn wait_for_log_starts(&self, logs: &[Arc<Log>]) -> Vec<Result<Offset, LogError>> {
        let mut outcomes: Vec<_> = logs.iter().map(|log| Err(LogError::Deleted(log.id()))).collect();
        for dir in &self.dirs {
            let here = |log: &&Arc<Log>| log.data_dir() == dir.path();
            let of_dir: Vec<_> = logs.iter().filter(here).cloned().collect();
            let mut settled = dir.wait_for_log_starts(&of_dir).into_iter();
            for (log, outcome) in logs.iter().zip(&mut outcomes) {
                if here(&log)
                    && let Some(done) = settled.next()
                {
                    *outcome = done;
                }
            }
        }
        outcomes
    }
}
