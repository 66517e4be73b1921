//! Frees the disk space of a large removed file in steps. If the kernel frees it at once, syncs of other files wait until it
//! has discarded all blocks.

use std::fs::{File, OpenOptions, read_dir, symlink_metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::fs::{FlockOperation, flock, fstatvfs};

const STEP_BYTES_MIN: u64 = 16 << 20;
/// With less free space, writes may be waiting for the removal.
const AVAILABLE_BYTES_MIN: u64 = 1 << 30;

/// Keeps the file's contents for as long as it is open, even if it is removed. Fails like `open` if it is being freed.
pub(crate) fn keep_contents(file: File) -> io::Result<File> {
    if flock(&file, FlockOperation::NonBlockingLockShared).is_err() && file.metadata()?.nlink() == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(file)
}

/// A socket may refer to the file's cached pages. A cut between two folios leaves them unchanged, while a cut inside one
/// fills its rest with zeros. The largest folio is a huge page, which has a page for each 8 bytes of a page table.
fn step_bytes() -> u64 {
    let page = rustix::param::page_size() as u64;
    STEP_BYTES_MIN.max(page / 8 * page)
}

fn is_large(path: &Path) -> bool {
    symlink_metadata(path).is_ok_and(|found| found.is_file() && found.len() > step_bytes())
}

/// The files in a directory that are freed in steps. Follows no symbolic link, like the removal of the directory.
pub(super) fn large_files(dir: &Path) -> Vec<PathBuf> {
    if !symlink_metadata(dir).is_ok_and(|found| found.is_dir()) {
        return Vec::new();
    }
    let entries = read_dir(dir).into_iter().flatten().map_while(Result::ok);
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| is_large(path)).collect()
}

/// A file that was opened before its removal, so that the removal frees nothing.
pub(super) struct RemovedFile(File);

impl RemovedFile {
    /// `None` unless it is a large regular file.
    pub(super) fn open(path: &Path) -> Option<Self> {
        let file = is_large(path).then(|| OpenOptions::new().write(true).open(path))?;
        file.ok().map(RemovedFile)
    }

    /// Leaves the disk to others for half of the time. Whatever remains is freed when the file's last handle is closed.
    pub(super) fn free(self) {
        let available = fstatvfs(&self.0).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize));
        let mut begun = Instant::now();
        while available >= AVAILABLE_BYTES_MIN && self.shorten().unwrap_or(false) {
            std::thread::sleep(begun.elapsed());
            begun = Instant::now();
        }
    }

    /// Frees one step, unless the file still has a name or a reader. Returns whether it did.
    #[expect(clippy::disallowed_methods, reason = "the file has been removed")]
    fn shorten(&self) -> io::Result<bool> {
        let found = self.0.metadata()?;
        let len = found.len().saturating_sub(1) / step_bytes() * step_bytes();
        if len == 0 || found.nlink() > 0 || flock(&self.0, FlockOperation::NonBlockingLockExclusive).is_err()
        {
            return Ok(false);
        }
        self.0.set_len(len).map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::AsFd;
    use std::os::unix::fs::{FileExt, symlink};
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::storage::{DiskStorage, Storage};

    const END: &[u8] = b"records";

    /// A sparse file of two steps and `END`.
    fn large(dir: &Path) -> PathBuf {
        let path = dir.join("segment");
        let file = File::create(&path).unwrap();
        file.write_all_at(END, 2 * step_bytes()).unwrap();
        path
    }

    fn removed(path: &Path) -> RemovedFile {
        let file = RemovedFile::open(path).unwrap();
        std::fs::remove_file(path).unwrap();
        file
    }

    #[test]
    fn a_removed_file_is_cut_at_whole_steps_and_accepts_no_new_reader() {
        let dir = tempfile::tempdir().unwrap();
        let path = large(dir.path());
        let (late, file) = (File::open(&path).unwrap(), removed(&path));
        for steps in [2, 1] {
            assert!(file.shorten().unwrap());
            assert_eq!(late.metadata().unwrap().len(), steps * step_bytes());
        }
        assert!(!file.shorten().unwrap());
        assert_eq!(keep_contents(late).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn readers_keep_the_contents_of_a_removed_file() {
        let dir = tempfile::tempdir().unwrap();
        let (storage, at) = (DiskStorage::open(dir.path()).unwrap(), 2 * step_bytes());
        let path = large(dir.path());
        let cached = storage.open(&path, false).unwrap();
        storage.remove_file(&path).unwrap();
        assert_eq!(cached.read_at(at, 100).unwrap(), END);
        let uncached = storage.open_uncached(&large(dir.path())).unwrap();
        storage.remove_dir_all(dir.path()).unwrap();
        assert_eq!(uncached.read_at(at, 100).unwrap(), END);
    }

    #[test]
    fn a_socket_keeps_the_bytes_that_were_sent_to_it() {
        let dir = tempfile::tempdir().unwrap();
        let (storage, path) = (DiskStorage::open(dir.path()).unwrap(), large(dir.path()));
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        let lent = storage.open(&path, false).unwrap();
        lent.send(sender.as_fd(), 2 * step_bytes()..lent.size().unwrap())
            .unwrap();
        drop((lent, sender));
        removed(&path).shorten().unwrap();
        let mut received = Vec::new();
        receiver.read_to_end(&mut received).unwrap();
        assert_eq!(received, END);
    }

    #[test]
    fn removing_a_link_leaves_the_file_whole() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (storage, path) = (DiskStorage::open(dir.path()).unwrap(), large(other.path()));
        let [hard, soft, folder] = ["hard", "soft", "folder"].map(|name| dir.path().join(name));
        std::fs::hard_link(&path, &hard).unwrap();
        symlink(&path, &soft).unwrap();
        symlink(other.path(), &folder).unwrap();
        storage.remove_file(&hard).unwrap();
        storage.remove_file(&soft).unwrap();
        storage.remove_dir_all(&folder).unwrap();
        assert!(std::fs::read(&path).unwrap().ends_with(END));
    }
}
