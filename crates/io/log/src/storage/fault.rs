//! A file system in memory that can lose power, tear writes, fill up, fail syncs and run out of file handles.

mod operations;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::io::Errno;
use strom_locks::Mutex;

/// A change in the page cache that may not be on the disk yet.
#[derive(Clone, Debug)]
enum PendingChange {
    Write { offset: usize, bytes: Vec<u8> },
    SetLen(usize),
}

#[derive(Clone, Debug, Default)]
struct Inode {
    data: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<PendingChange>,
    /// Written since its last sync, and not only lazily.
    is_noted: bool,
}

#[derive(Clone, Debug)]
enum NameChange {
    Create(PathBuf, u64),
    CreateDir(PathBuf),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
}

#[derive(Clone, Debug, Default)]
struct Names {
    files: BTreeMap<PathBuf, u64>,
    dirs: BTreeSet<PathBuf>,
}

#[derive(Clone, Debug)]
struct Disk {
    inodes: BTreeMap<u64, Inode>,
    names: Names,
    durable_names: Names,
    name_changes: Vec<NameChange>,
    locks: BTreeSet<PathBuf>,
    next_inode: u64,
    /// Number of writes, syncs and name changes so far.
    operations: u64,
    bytes_read: u64,
    power_lost_at: Option<u64>,
    sync_fails: bool,
    hides_sync_errors: bool,
    capacity: u64,
    block_bytes: u64,
    handles: Arc<Handles>,
}

/// The open files of a process. A power loss or a kill closes them.
#[derive(Debug)]
struct Handles {
    open: AtomicUsize,
    max: AtomicUsize,
}

impl Default for Handles {
    fn default() -> Self {
        Handles {
            open: AtomicUsize::new(0),
            max: AtomicUsize::new(usize::MAX),
        }
    }
}

/// A simulated disk. All clones share it. [`after_power_loss`](Self::after_power_loss) returns the disk as the next
/// boot finds it.
#[derive(Clone, Debug)]
pub struct FaultStorage(Arc<Mutex<Disk>>);

impl Default for FaultStorage {
    fn default() -> Self {
        FaultStorage(Arc::new(Mutex::new(Disk {
            inodes: BTreeMap::new(),
            names: Names::default(),
            durable_names: Names::default(),
            name_changes: Vec::new(),
            locks: BTreeSet::new(),
            next_inode: 1,
            operations: 0,
            bytes_read: 0,
            power_lost_at: None,
            sync_fails: false,
            hides_sync_errors: false,
            capacity: u64::MAX,
            block_bytes: 1,
            handles: Arc::default(),
        })))
    }
}

impl FaultStorage {
    /// Number of operations so far that change or sync something.
    pub fn operations(&self) -> u64 {
        self.0.lock().operations
    }

    /// Number of bytes read from files so far.
    pub fn bytes_read(&self) -> u64 {
        self.0.lock().bytes_read
    }

    /// From the `n`-th changing operation on, all of them fail, and nothing more reaches the disk.
    pub fn lose_power_at(&self, n: u64) {
        self.0.lock().power_lost_at = Some(n);
    }

    /// From now on, every sync fails with EIO.
    pub fn fail_syncs(&self) {
        self.0.lock().sync_fails = true;
    }

    /// Behaves like Linux before 5.8: see [`Storage::hides_sync_errors`](crate::Storage::hides_sync_errors).
    pub fn hide_sync_errors(&self) {
        self.0.lock().hides_sync_errors = true;
    }

    /// Sets the total size of all files and directories that the disk can hold. It may be less than what is already
    /// there.
    pub fn set_capacity(&self, bytes: u64) {
        self.0.lock().capacity = bytes;
    }

    /// Rounds the size of files up to blocks of this size. A directory takes one block. The initial block size is one
    /// byte.
    pub fn set_block_bytes(&self, bytes: u64) {
        self.0.lock().block_bytes = bytes;
    }

    /// Limits the number of files that can be open at once.
    pub fn set_open_files_max(&self, files: usize) {
        self.0.lock().handles.max.store(files, Ordering::Relaxed);
    }

    pub fn used_bytes(&self) -> u64 {
        self.0.lock().used()
    }

    /// Flips the bits of `mask` in one byte, in the page cache and on the disk, to simulate bit rot.
    pub fn rot(&self, path: &Path, at: usize, mask: u8) {
        let mut disk = self.0.lock();
        let Some(inode) = disk.names.files.get(path).copied() else {
            return;
        };
        if let Some(inode) = disk.inodes.get_mut(&inode) {
            for copy in [&mut inode.data, &mut inode.durable] {
                if let Some(byte) = copy.get_mut(at) {
                    *byte ^= mask;
                }
            }
        }
    }

    /// The disk after `kill -9`: the page cache survives, and locks are released.
    pub fn after_kill(&self) -> FaultStorage {
        let mut disk = self.0.lock().clone();
        disk.end_process();
        FaultStorage(Arc::new(Mutex::new(disk)))
    }

    /// The disk after a power loss. Everything that was synced is there. `seed` decides about the rest: writes may be
    /// kept, lost, torn or out of order, and name changes are kept in order, up to some point.
    pub fn after_power_loss(&self, seed: u64) -> FaultStorage {
        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let mut next = |below: usize| {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            usize::try_from(random >> 33).unwrap_or(0) % below.max(1)
        };
        let mut disk = self.0.lock().clone();
        let mut names = disk.durable_names.clone();
        let kept = next(disk.name_changes.len() + 1);
        for change in disk.name_changes.drain(..).take(kept) {
            names.apply(&change);
        }
        // What lies in a directory whose own name was lost cannot be reached.
        let dirs = names.dirs.clone();
        names
            .files
            .retain(|path, _| path.parent().is_some_and(|dir| dirs.contains(dir)));
        for inode in disk.inodes.values_mut() {
            let mut data = inode.durable.clone();
            for change in inode.unsynced.drain(..) {
                match change {
                    PendingChange::SetLen(len) if next(2) == 0 => data.resize(len, 0),
                    PendingChange::SetLen(_) => {}
                    PendingChange::Write { offset, bytes } => match next(4) {
                        0 => {}
                        1 => write(
                            &mut data,
                            offset,
                            bytes.get(..next(bytes.len())).unwrap_or_default(),
                        ),
                        2 => write(&mut data, offset, &vec![0; bytes.len()]),
                        _ => write(&mut data, offset, &bytes),
                    },
                }
            }
            inode.data.clone_from(&data);
            inode.durable = data;
        }
        disk.names = names.clone();
        disk.durable_names = names;
        disk.end_process();
        disk.sync_fails = false;
        FaultStorage(Arc::new(Mutex::new(disk)))
    }
}

fn write(data: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if data.len() < end {
        data.resize(end, 0);
    }
    if let Some(target) = data.get_mut(offset..end) {
        target.copy_from_slice(bytes);
    }
}

impl Names {
    fn apply(&mut self, change: &NameChange) {
        match change {
            NameChange::Create(path, inode) => {
                self.files.insert(path.clone(), *inode);
            }
            NameChange::CreateDir(path) => {
                self.dirs.extend(path.ancestors().map(Path::to_owned));
            }
            NameChange::Rename(from, to) => {
                if let Some(inode) = self.files.remove(from) {
                    self.files.insert(to.clone(), inode);
                }
                let moved = |path: &PathBuf| path.strip_prefix(from).ok().map(|rest| to.join(rest));
                self.files = std::mem::take(&mut self.files)
                    .into_iter()
                    .map(|(path, inode)| (moved(&path).unwrap_or(path), inode))
                    .collect();
                self.dirs = std::mem::take(&mut self.dirs)
                    .into_iter()
                    .map(|path| moved(&path).map_or(path, |p| p.components().collect()))
                    .collect();
            }
            NameChange::Remove(path) => {
                self.files.retain(|file, _| !file.starts_with(path));
                self.dirs.retain(|dir| !dir.starts_with(path));
            }
        }
    }
}

impl Disk {
    fn end_process(&mut self) {
        self.locks.clear();
        self.power_lost_at = None;
        self.handles = Arc::default();
    }

    /// Whether one more file can be opened.
    fn check_handles(&self) -> io::Result<()> {
        if self.handles.open.load(Ordering::Relaxed) < self.handles.max.load(Ordering::Relaxed) {
            return Ok(());
        }
        Err(Errno::MFILE.into())
    }

    fn used(&self) -> u64 {
        let inodes = self.names.files.values().filter_map(|i| self.inodes.get(i));
        let files: u64 = inodes.map(|i| self.blocks_of(i.data.len() as u64)).sum();
        files + self.names.dirs.len() as u64 * self.block_bytes
    }

    fn blocks_of(&self, bytes: u64) -> u64 {
        bytes.next_multiple_of(self.block_bytes)
    }

    /// Number of bytes that new blocks may take.
    fn room(&self) -> u64 {
        let left = self.capacity.saturating_sub(self.used());
        left - left % self.block_bytes
    }

    fn operation(&mut self) -> io::Result<()> {
        self.operations += 1;
        match self.power_lost_at {
            Some(n) if self.operations >= n => Err(io::Error::other("power lost")),
            _ => Ok(()),
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        self.operation()?;
        if self.sync_fails {
            Err(io::Error::from_raw_os_error(5))
        } else {
            Ok(())
        }
    }

    fn change_names(&mut self, change: NameChange) -> io::Result<()> {
        self.operation()?;
        self.names.apply(&change);
        self.name_changes.push(change);
        Ok(())
    }

    fn make_names_durable(&mut self, concerns: impl Fn(&Path) -> bool) {
        let (done, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.name_changes)
                .into_iter()
                .partition(|change| match change {
                    NameChange::Create(path, _) | NameChange::CreateDir(path) | NameChange::Remove(path) => {
                        concerns(path)
                    }
                    NameChange::Rename(from, to) => concerns(from) || concerns(to),
                });
        for change in &done {
            self.durable_names.apply(change);
        }
        self.name_changes = rest;
    }
}
