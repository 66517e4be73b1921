//! Finds out how reliable `syncfs` is, which depends on the file system and on the kernel.

use std::fs::File;
use std::io;
use std::path::Path;

use super::sync_outcome::SyncOutcome;

/// File systems on which a successful `syncfs` means that everything is on the disk, by their `f_type` from statfs(2):
/// tmpfs, ext2 to ext4, XFS, Btrfs and F2FS. On others it does nothing (FUSE, 9p), hides write errors (overlay), or
/// succeeds although the disks are gone (ZFS).
const RELIABLE: [u32; 5] = [0x0102_1994, 0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WholeSync {
    /// Everything is on the disk afterwards, or there is an error.
    Reliable,
    /// Everything was written, perhaps with errors.
    HidesErrors,
    /// Nothing is known afterwards.
    Unreliable,
}

impl WholeSync {
    /// Determines it for the file system that holds this directory.
    pub(super) fn on(root: &File) -> io::Result<Self> {
        let found = rustix::fs::fstatfs(root)?;
        let release = rustix::system::uname().release().to_string_lossy().into_owned();
        Ok(Self::of(u32::try_from(found.f_type).ok(), &release))
    }

    fn of(file_system: Option<u32>, kernel: &str) -> Self {
        if !file_system.is_some_and(|file_system| RELIABLE.contains(&file_system)) {
            WholeSync::Unreliable
        } else if is_linux_since_5_8(kernel) {
            WholeSync::Reliable
        } else {
            WholeSync::HidesErrors
        }
    }
}

/// Handles for `syncfs`, so that a flush does not wait for that of a checkpoint or of the write-ahead log's upkeep. They
/// are opened before any write, and each of them reports every later write-back error once.
#[derive(Debug)]
pub(super) struct SyncHandles([(File, SyncOutcome); 3]);

impl SyncHandles {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let open = || File::open(dir).map(|file| (file, SyncOutcome::default()));
        Ok(SyncHandles([open()?, open()?, open()?]))
    }

    pub(super) fn with_one(&self, sync: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        let [first, ..] = &self.0;
        let idle = self.0.iter().find(|(_, outcome)| !outcome.is_pending());
        let (file, outcome) = idle.unwrap_or(first);
        outcome.of(|| sync(file))
    }
}

/// Before Linux 5.8 `syncfs` did not report write-back errors.
fn is_linux_since_5_8(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    let (Some(Ok(major)), Some(Ok(minor))) = (numbers.next(), numbers.next()) else {
        return false;
    };
    (major, minor) >= (5u32, 8u32)
}

/// Calls `sync` with each file and directory below `dir`, and with `dir` itself.
pub(super) fn for_each_file(dir: &Path, sync: &mut impl FnMut(&File) -> io::Result<()>) -> io::Result<()> {
    let Some(entries) = present(std::fs::read_dir(dir))? else {
        return Ok(());
    };
    for entry in entries {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            for_each_file(&entry.path(), sync)?;
        } else if kind.is_file()
            && let Some(file) = present(File::open(entry.path()))?
        {
            sync(&file)?;
        }
    }
    match present(File::open(dir))? {
        Some(dir) => sync(&dir),
        None => Ok(()),
    }
}

/// `None` for a file that was removed meanwhile, or that belongs to another user, such as `lost+found`.
fn present<T>(opened: io::Result<T>) -> io::Result<Option<T>> {
    match opened {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
            ) =>
        {
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_system_and_the_kernel_decide() {
        const EXT4: u32 = 0xef53;
        for (file_system, kernel, expected) in [
            (EXT4, "5.8.0", WholeSync::Reliable),
            (EXT4, "5.10.0-28-amd64", WholeSync::Reliable),
            (0x5846_5342, "6.1.0", WholeSync::Reliable),
            (EXT4, "5.7.19", WholeSync::HidesErrors),
            (EXT4, "4.18.0-513.el8.x86_64", WholeSync::HidesErrors),
            (EXT4, "", WholeSync::HidesErrors),
            // FUSE, 9p, overlay, ZFS, NFS.
            (0x6573_5546, "6.1.0", WholeSync::Unreliable),
            (0x0102_1997, "6.1.0", WholeSync::Unreliable),
            (0x794c_7630, "6.1.0", WholeSync::Unreliable),
            (0x2fc1_2fc1, "6.1.0", WholeSync::Unreliable),
            (0x6969, "4.18.0", WholeSync::Unreliable),
        ] {
            let found = WholeSync::of(Some(file_system), kernel);
            assert_eq!(found, expected, "{file_system:#x} {kernel}");
        }
    }

    #[test]
    fn three_syncs_of_the_file_system_do_not_wait_for_each_other() {
        let root = tempfile::tempdir().unwrap();
        let handles = SyncHandles::open(root.path()).unwrap();
        let innermost = |_: &File| Ok(());
        let inner = |_: &File| handles.with_one(innermost);
        handles.with_one(|_| handles.with_one(inner)).unwrap();
    }

    #[test]
    fn every_file_and_directory_is_found() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("a/b")).unwrap();
        for name in ["one", "a/two", "a/b/three"] {
            std::fs::write(root.path().join(name), name).unwrap();
        }
        let (mut files, mut dirs) = (0, 0);
        for_each_file(root.path(), &mut |file| {
            let count = if file.metadata()?.is_dir() {
                &mut dirs
            } else {
                &mut files
            };
            *count += 1;
            Ok(())
        })
        .unwrap();
        assert_eq!((files, dirs), (3, 3));
    }
}
