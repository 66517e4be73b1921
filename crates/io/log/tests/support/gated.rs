//! A disk whose syncs can be delayed and counted, and that refuses to open or rename files on demand. Direct writes of
//! the write-ahead log are not delayed.

use std::fmt;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use strom_locks::{Condvar, Mutex};
use strom_log::{DirEntry, DurableFile, FaultStorage, Storage, StorageFile, StorageLock};

#[derive(Clone, Debug, Default)]
pub(crate) struct GatedStorage {
    pub disk: FaultStorage,
    gate: Arc<Gate>,
}

#[derive(Debug, Default)]
struct Gate {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    closed: Option<Instant>,
    waiting: usize,
    /// Syncs that may pass the closed gate.
    passes: usize,
    syncs: usize,
    refused: Option<&'static str>,
    act: Option<(usize, Act)>,
    before_replacing: Option<(&'static str, Act)>,
    before_opening: Option<(&'static str, Act)>,
    unmovable: Option<String>,
}

/// An action that runs before an operation, on the same thread.
struct Act(Box<dyn FnOnce() + Send>);

impl fmt::Debug for Act {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Act")
    }
}

impl GatedStorage {
    pub(crate) fn close(&self) {
        self.gate.state.lock().closed = Some(Instant::now());
    }

    pub(crate) fn open_gate(&self) {
        self.gate.state.lock().closed = None;
        self.gate.changed.notify_all();
    }

    pub(crate) fn let_one_pass(&self) {
        self.gate.state.lock().passes += 1;
        self.gate.changed.notify_all();
    }

    /// Number of syncs that are being delayed.
    pub(crate) fn waiting(&self) -> usize {
        self.gate.state.lock().waiting
    }

    /// Number of syncs so far, each of a file, a directory or everything.
    pub(crate) fn syncs(&self) -> usize {
        self.gate.state.lock().syncs
    }

    /// Runs an action right before the `n`-th sync from now on. The first one is 1.
    pub(crate) fn before_sync(&self, n: usize, act: impl FnOnce() + Send + 'static) {
        let mut state = self.gate.state.lock();
        state.act = Some((state.syncs + n, Act(Box::new(act))));
    }

    /// Cancels the action. Returns whether it had not run yet.
    pub(crate) fn cancel_act(&self) -> bool {
        let act = self.gate.state.lock().act.take();
        act.is_some()
    }

    /// Runs an action right before the next rename to a file whose name ends with `suffix`.
    pub(crate) fn before_replacing(&self, suffix: &'static str, act: impl FnOnce() + Send + 'static) {
        self.gate.state.lock().before_replacing = Some((suffix, Act(Box::new(act))));
    }

    /// Runs an action right before the next file is opened whose name ends with `suffix`.
    pub(crate) fn before_opening(&self, suffix: &'static str, act: impl FnOnce() + Send + 'static) {
        self.gate.state.lock().before_opening = Some((suffix, Act(Box::new(act))));
    }

    /// Refuses to rename the file or directory with this name.
    pub(crate) fn refuse_to_rename(&self, name: Option<String>) {
        self.gate.state.lock().unmovable = name;
    }

    /// Refuses to open files whose names end with `suffix`, as if no file handle were left.
    pub(crate) fn refuse(&self, suffix: Option<&'static str>) {
        self.gate.state.lock().refused = suffix;
    }
}

impl Gate {
    fn pass(&self) {
        let mut state = self.state.lock();
        state.syncs += 1;
        let syncs = state.syncs;
        if let Some((_, act)) = state.act.take_if(|(at, _)| *at == syncs) {
            drop(state);
            (act.0)();
            state = self.state.lock();
        }
        state.waiting += 1;
        while state.closed.is_some() && state.passes == 0 {
            state = self.changed.wait(state);
        }
        state.passes = state.passes.saturating_sub(1);
        state.waiting -= 1;
    }
}

impl Storage for GatedStorage {
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn StorageFile>> {
        let is_meant = |(suffix, _): &mut (&str, Act)| path.to_string_lossy().ends_with(*suffix);
        let act = self.gate.state.lock().before_opening.take_if(is_meant);
        if let Some((_, Act(act))) = act {
            act();
        }
        let refused = self.gate.state.lock().refused;
        if refused.is_some_and(|suffix| path.to_string_lossy().ends_with(suffix)) {
            return Err(io::Error::from_raw_os_error(24));
        }
        Ok(Arc::new(GatedFile {
            file: self.disk.open(path, create)?,
            gate: self.gate.clone(),
        }))
    }

    fn open_durable(&self, path: &Path) -> io::Result<Arc<dyn DurableFile>> {
        self.disk.open_durable(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let is_meant = |(suffix, _): &mut (&str, Act)| to.to_string_lossy().ends_with(*suffix);
        let act = self.gate.state.lock().before_replacing.take_if(is_meant);
        if let Some((_, Act(act))) = act {
            act();
        }
        let name = from.file_name().map(|name| name.to_string_lossy().into_owned());
        if name.is_some() && name == self.gate.state.lock().unmovable {
            return Err(io::Error::from_raw_os_error(5));
        }
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.gate.pass();
        self.disk.sync_dir(path)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.gate.pass();
        self.disk.sync_all()
    }

    fn sync_changes(&self) -> io::Result<()> {
        self.gate.pass();
        self.disk.sync_changes()
    }

    fn stalled_for(&self) -> Duration {
        let state = self.gate.state.lock();
        let waits = state.closed.filter(|_| state.waiting > 0);
        waits.map(|since| since.elapsed()).unwrap_or_default()
    }

    fn available_bytes(&self) -> io::Result<u64> {
        self.disk.available_bytes()
    }

    fn try_lock(&self, path: &Path) -> io::Result<Option<StorageLock>> {
        self.disk.try_lock(path)
    }
}

#[derive(Debug)]
struct GatedFile {
    file: Arc<dyn StorageFile>,
    gate: Arc<Gate>,
}

impl StorageFile for GatedFile {
    fn write_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.file.write_at(chunks, offset)
    }

    fn write_lazily_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.file.write_lazily_at(chunks, offset)
    }

    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.file.read_at(offset, len)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.gate.pass();
        self.file.sync_data()
    }
}
