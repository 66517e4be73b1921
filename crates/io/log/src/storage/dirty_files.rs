//! Tracks changes to the file system that are not synced yet. A few files are synced one by one, since a sync of the
//! whole file system also waits for what other processes have written.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use strom_locks::Mutex;

use super::stall_detector::StallDetector;
use super::sync_outcome::SyncOutcome;
use crate::error::is_out_of_handles;

/// Up to this many files and directories are synced one by one.
const SEPARATE_SYNCS_MAX: usize = 64;
/// If a sync of the whole file system is not enough, files stay open until each is synced. Once there are this many,
/// they are synced at once.
const OPEN_FILES_MAX: usize = 512;

/// An open file. Each change to it is [recorded](DirtyFiles::record) once it is done.
#[derive(Debug)]
pub(super) struct TrackedFile {
    pub(super) file: File,
    /// The round in which a change was last recorded, or 0.
    recorded: AtomicU64,
    outcome: SyncOutcome,
}

impl TrackedFile {
    pub(super) fn sync_data(&self, stalls: &StallDetector) -> io::Result<()> {
        self.outcome.of(|| stalls.during_sync(|| self.file.sync_data()))
    }
}

impl From<File> for TrackedFile {
    fn from(file: File) -> Self {
        TrackedFile {
            file,
            recorded: AtomicU64::new(0),
            outcome: SyncOutcome::default(),
        }
    }
}

#[derive(Debug)]
pub(super) struct DirtyFiles {
    /// Whether a sync of the whole file system is not enough.
    must_sync_each: bool,
    stalls: Arc<StallDetector>,
    /// Each sync begins a new round, in which files are recorded again.
    round: AtomicU64,
    unsynced: Mutex<DirtyList>,
    /// Whether anything else may be unsynced: an earlier process may have left it, or a directory could not be opened.
    is_unknown: AtomicBool,
    /// Held during a sync, since the next sync relies on what this one covers. `true` once a sync has failed. From then
    /// on the state of the files is unknown.
    failed: Mutex<bool>,
}

/// Files and directories that were changed since the last sync began.
#[derive(Debug, Default)]
struct DirtyList {
    files: Vec<Arc<TrackedFile>>,
    /// Directories, by device and inode.
    dirs: Vec<((u64, u64), File)>,
    /// There were too many changes to list them.
    has_overflowed: bool,
}

impl DirtyList {
    fn len(&self) -> usize {
        self.files.len() + self.dirs.len()
    }

    /// Whether one more entry fits. If not, the list is cleared, and the next sync covers everything.
    fn has_room(&mut self, limit: usize) -> bool {
        if self.len() >= limit {
            *self = DirtyList {
                has_overflowed: true,
                ..DirtyList::default()
            };
        }
        !self.has_overflowed
    }

    fn sync_each(
        &self,
        stalls: &StallDetector,
        everything: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.files.iter().try_for_each(|file| file.sync_data(stalls))?;
        let mut dirs = self.dirs.iter();
        match dirs.try_for_each(|(_, dir)| stalls.during_sync(|| dir.sync_all())) {
            // Some file systems cannot sync a single directory.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => everything(),
            synced => synced,
        }
    }
}

impl DirtyFiles {
    /// An earlier process may have left anything unsynced, so the first sync covers everything.
    pub(super) fn new(must_sync_each: bool, stalls: Arc<StallDetector>) -> Self {
        DirtyFiles {
            must_sync_each,
            stalls,
            round: AtomicU64::new(1),
            unsynced: Mutex::default(),
            is_unknown: AtomicBool::new(true),
            failed: Mutex::new(false),
        }
    }

    pub(super) fn must_sync_each(&self) -> bool {
        self.must_sync_each
    }

    fn limit(&self) -> usize {
        if self.must_sync_each {
            usize::MAX
        } else {
            SEPARATE_SYNCS_MAX
        }
    }

    /// Called if the previous process has left nothing unsynced.
    pub(super) fn begin_synced(&self) {
        self.is_unknown.store(false, Ordering::SeqCst);
    }

    /// Records that the file's contents or length were changed.
    pub(super) fn record(&self, file: &Arc<TrackedFile>) {
        if file.recorded.load(Ordering::SeqCst) != self.round.load(Ordering::SeqCst) {
            self.make_room();
            let mut unsynced = self.unsynced.lock();
            if unsynced.has_room(self.limit()) {
                unsynced.files.push(file.clone());
            }
            // Set last, and before a sync can begin, so that a set value means that the file is in the list.
            file.recorded
                .store(self.round.load(Ordering::SeqCst), Ordering::SeqCst);
        }
    }

    /// If each file has to be synced, does so once there are many. The next sync reports an error.
    fn make_room(&self) {
        if self.must_sync_each && self.unsynced.lock().len() >= OPEN_FILES_MAX {
            let _ = self.sync_recorded(None::<fn() -> io::Result<()>>);
        }
    }

    /// Records that a name in the directory was created, changed or removed.
    pub(super) fn record_dir(&self, dir: &Path) {
        let opened = File::open(dir).and_then(|dir| Ok((dir.metadata()?, dir)));
        let mut unsynced = self.unsynced.lock();
        match opened {
            Ok((found, dir)) => {
                let id = (found.dev(), found.ino());
                if !unsynced.dirs.iter().any(|(known, _)| *known == id) && unsynced.has_room(self.limit()) {
                    unsynced.dirs.push((id, dir));
                }
            }
            // Names in a directory that was removed do not matter.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // The next sync of everything includes it. Files are recorded as before.
            Err(_) if self.must_sync_each => self.is_unknown.store(true, Ordering::SeqCst),
            Err(_) => unsynced.has_overflowed = true,
        }
    }

    /// Closes deleted files. Their disk space is freed only when no process has them open.
    pub(super) fn forget_removed(&self) {
        self.forget(|found| found.nlink() == 0);
    }

    /// Closes the files in a directory that is about to be removed. Closing a removed file frees its disk space, which
    /// can take seconds. If the directory is being removed meanwhile, the kernel spins.
    pub(super) fn forget_dir(&self, dir: &Path) {
        let Ok(entries) = std::fs::read_dir(dir) else {
            return;
        };
        let inodes: Vec<u64> = entries.flatten().map(|entry| entry.ino()).collect();
        self.forget(|found| inodes.contains(&found.ino()));
    }

    fn forget(&self, which: impl Fn(&Metadata) -> bool) {
        let is_one = |file: &mut Arc<TrackedFile>| file.file.metadata().is_ok_and(|found| which(&found));
        let forgotten: Vec<_> = self.unsynced.lock().files.extract_if(.., is_one).collect();
        // Closing a large file takes long, so it is done without the lock.
        drop(forgotten);
    }

    #[cfg(test)]
    pub(super) fn files(&self) -> usize {
        self.unsynced.lock().files.len()
    }

    /// Makes everything durable that was done before the call. `everything` syncs the whole file system.
    pub(super) fn sync(&self, everything: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.sync_recorded(Some(everything))
    }

    /// Without `everything`, syncs only what this process has changed.
    fn sync_recorded(&self, everything: Option<impl FnOnce() -> io::Result<()>>) -> io::Result<()> {
        let mut failed = self.failed.lock();
        if *failed {
            return Err(io::Error::other("an earlier sync has failed"));
        }
        let unsynced = {
            let mut unsynced = self.unsynced.lock();
            self.round.fetch_add(1, Ordering::SeqCst);
            std::mem::take(&mut *unsynced)
        };
        let is_unknown = everything.is_some() && self.is_unknown.swap(false, Ordering::SeqCst);
        let everything = || everything.map_or(Ok(()), |everything| everything());
        let synced = if self.must_sync_each {
            let each = unsynced.sync_each(&self.stalls, || Ok(()));
            each.and_then(|()| if is_unknown { everything() } else { Ok(()) })
        } else if unsynced.has_overflowed || is_unknown {
            everything()
        } else {
            unsynced.sync_each(&self.stalls, everything)
        };
        // A file that could not be opened to sync it has not failed.
        let lacks_handle = synced.as_ref().is_err_and(is_out_of_handles);
        self.is_unknown.fetch_or(lacks_handle, Ordering::SeqCst);
        *failed = synced.is_err() && !lacks_handle;
        synced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(must_sync_each: bool) -> DirtyFiles {
        DirtyFiles::new(must_sync_each, Arc::default())
    }

    fn whole(changes: &DirtyFiles) -> bool {
        let mut whole = false;
        changes
            .sync(|| {
                whole = true;
                Ok(())
            })
            .unwrap();
        whole
    }

    fn files(dir: &Path, count: usize) -> Vec<Arc<TrackedFile>> {
        let open = |n| File::create(dir.join(format!("{n}"))).unwrap();
        (0..count).map(|n| Arc::new(open(n).into())).collect()
    }

    #[test]
    fn few_changes_are_synced_one_by_one_and_many_together() {
        let dir = tempfile::tempdir().unwrap();
        let files = files(dir.path(), SEPARATE_SYNCS_MAX + 1);
        let changes = changes(false);
        assert!(whole(&changes), "earlier changes are unknown");
        for file in files
            .iter()
            .take(SEPARATE_SYNCS_MAX)
            .chain(&files[..SEPARATE_SYNCS_MAX])
        {
            changes.record(file);
        }
        assert!(!whole(&changes), "each file counts once");
        files.iter().for_each(|file| changes.record(file));
        assert!(whole(&changes));
        assert!(!whole(&changes));
    }

    #[test]
    fn synced_files_are_recorded_again_when_they_change() {
        let dir = tempfile::tempdir().unwrap();
        let (files, changes) = (files(dir.path(), 1), changes(false));
        whole(&changes);
        for _ in 0..2 {
            changes.record(&files[0]);
            changes.record(&files[0]);
            changes.record_dir(dir.path());
            changes.record_dir(dir.path());
            let unsynced = changes.unsynced.lock();
            assert_eq!((unsynced.files.len(), unsynced.dirs.len()), (1, 1));
            drop(unsynced);
            whole(&changes);
        }
    }

    #[test]
    fn changes_before_begin_synced_are_recorded() {
        let dir = tempfile::tempdir().unwrap();
        let (files, changes) = (files(dir.path(), 1), changes(false));
        changes.record(&files[0]);
        changes.begin_synced();
        assert_eq!(changes.unsynced.lock().files.len(), 1);
        assert!(!whole(&changes));
    }

    #[test]
    fn a_directory_that_cannot_be_opened_needs_a_sync_of_everything() {
        let dir = tempfile::tempdir().unwrap();
        let (files, changes) = (files(dir.path(), OPEN_FILES_MAX + 1), changes(true));
        changes.begin_synced();
        changes.record_dir(dir.path());
        assert!(!whole(&changes));
        // A path inside a file cannot be opened as a directory.
        changes.record_dir(&dir.path().join("0").join("inside"));
        // There are so many that some are synced at once, without the others.
        files.iter().for_each(|file| changes.record(file));
        assert!(whole(&changes));
        assert!(!whole(&changes));
    }

    #[test]
    fn removed_files_are_closed() {
        let dir = tempfile::tempdir().unwrap();
        let (files, changes) = (files(dir.path(), 2), changes(false));
        whole(&changes);
        files.iter().for_each(|file| changes.record(file));
        std::fs::remove_file(dir.path().join("0")).unwrap();
        changes.forget_removed();
        assert_eq!(changes.unsynced.lock().files.len(), 1);
    }

    #[test]
    fn files_are_closed_before_their_directory_is_removed() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (inside, outside) = (files(dir.path(), 2), files(other.path(), 1));
        let changes = changes(false);
        inside
            .iter()
            .chain(&outside)
            .for_each(|file| changes.record(file));
        changes.forget_dir(dir.path());
        let unsynced = changes.unsynced.lock();
        assert!(
            unsynced.files.iter().all(|file| Arc::ptr_eq(file, &outside[0])) && !unsynced.files.is_empty()
        );
    }

    #[test]
    fn a_sync_without_a_file_handle_is_repeated() {
        let changes = changes(true);
        let out_of_handles = || Err(io::Error::from_raw_os_error(24));
        changes.sync(out_of_handles).unwrap_err();
        assert!(whole(&changes));
    }

    #[test]
    fn after_a_failed_sync_all_syncs_fail() {
        let changes = changes(false);
        changes.sync(|| Err(io::ErrorKind::Other.into())).unwrap_err();
        changes.sync(|| Ok(())).unwrap_err();
    }
}
