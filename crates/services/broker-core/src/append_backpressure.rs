//! Back pressure from the disks: appends wait while too many bytes are queued for their disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strom_log::{LogDir, LogDirs};
use tokio::sync::Notify;
use tokio::time::timeout;

/// The queues are checked at least this often, in case a wake-up is missed.
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// With several disks, appends stop waiting for a disk that has not responded for this long. That disk then rejects
/// them, and the other disks continue.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Cheap to clone.
#[derive(Clone)]
pub struct AppendBackpressure {
    dirs: Arc<LogDirs>,
    freed: Arc<Notify>,
    /// For each directory.
    queued_bytes_max: usize,
}

impl AppendBackpressure {
    /// `freed` is notified as queued bytes are written.
    pub fn new(dirs: Arc<LogDirs>, freed: Arc<Notify>, queued_bytes_max: usize) -> Self {
        AppendBackpressure {
            dirs,
            freed,
            queued_bytes_max,
        }
    }

    /// Waits while too many bytes are queued for a log directory that the caller `appends_to`. That function is called
    /// only for such directories.
    pub async fn wait(&self, appends_to: impl Fn(&Path) -> bool) {
        let dirs = self.dirs.all();
        while dirs
            .iter()
            .any(|dir| self.is_awaited(dir) && appends_to(dir.path()))
        {
            let _ = timeout(CHECK_EVERY, self.freed.notified()).await;
        }
    }

    fn is_awaited(&self, dir: &LogDir) -> bool {
        let is_alone = || self.dirs.all().len() == 1;
        dir.backlog_bytes() >= self.queued_bytes_max
            && (is_alone() || (dir.failure().is_none() && dir.stalled_for() < ANSWER_MAX))
    }
}
