//! Segments that were removed from their logs. As in Kafka, their files are renamed, and deleted after
//! `file.delete.delay.ms`.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use strom_locks::Mutex;

use crate::storage::Storage;
use crate::trash::destruction::destroy_file;

const SUFFIX: &str = ".deleted";

/// Whether this file belongs to a segment that an earlier process had not deleted yet.
pub(crate) fn is_deleted_file(name: &str) -> bool {
    name.ends_with(SUFFIX)
}

#[derive(Default)]
pub(crate) struct DeletedSegments {
    /// Files and when to delete them. `None` means never: the configured delay is too long.
    waiting: Mutex<Vec<(Option<Instant>, PathBuf)>>,
}

impl DeletedSegments {
    /// Renames a file, which is deleted after the delay.
    pub(crate) fn take(&self, storage: &dyn Storage, path: &Path, delay_ms: i64) -> io::Result<()> {
        let mut to = OsString::from(path);
        to.push(SUFFIX);
        let to = PathBuf::from(to);
        match storage.rename(path, &to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            renamed => renamed?,
        }
        let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
        self.waiting.lock().push((Instant::now().checked_add(delay), to));
        Ok(())
    }

    /// Deletes the files whose delay has passed. Deletes all files if `at_once` is set, for example when disk space
    /// runs out.
    pub(crate) fn remove_due(&self, storage: &dyn Storage, at_once: bool) {
        let now = Instant::now();
        let is_due = |(due, _): &mut (Option<Instant>, PathBuf)| at_once || due.is_some_and(|due| due <= now);
        let due: Vec<_> = self.waiting.lock().extract_if(.., is_due).collect();
        for (_, path) in due {
            if let Err(error) = destroy_file(storage, &path) {
                tracing::warn!(path = %path.display(), %error, "cannot delete the file of a removed segment");
            }
        }
    }
}
