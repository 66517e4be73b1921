//! A segment file from which a gateway sends records.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use strom_log::StorageFile;
use strom_proto::local_channel::SendFile;
use tokio::runtime::Handle;

/// The file is `None` only while this is dropped.
#[derive(Debug)]
pub(super) struct LentSegment(Option<Arc<dyn StorageFile>>);

impl LentSegment {
    pub(super) fn new(file: Arc<dyn StorageFile>) -> Self {
        LentSegment(Some(file))
    }
}

impl SendFile for LentSegment {
    fn send(&self, socket: BorrowedFd<'_>, bytes: Range<u64>) -> io::Result<usize> {
        self.0.as_ref().ok_or(ErrorKind::NotFound)?.send(socket, bytes)
    }
}

impl Drop for LentSegment {
    fn drop(&mut self) {
        if let Some(file) = self.0.take() {
            release(file);
        }
    }
}

/// A stalled consumer can keep a deleted segment open. Closing it frees its pages and its disk space, which takes too
/// long for an async worker.
fn release<F: Send + Sync + ?Sized + 'static>(file: Arc<F>) {
    if Arc::strong_count(&file) == 1
        && let Ok(runtime) = Handle::try_current()
    {
        runtime.spawn_blocking(move || drop(file));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::thread::{ThreadId, current};

    use super::*;

    /// Reports the thread that closes it.
    struct File(Sender<ThreadId>);

    impl Drop for File {
        fn drop(&mut self) {
            self.0.send(current().id()).unwrap();
        }
    }

    #[tokio::test]
    async fn the_last_reader_closes_the_file_on_another_thread() {
        let (sender, closed_by) = channel();
        let file = Arc::new(File(sender));
        release(file.clone());
        assert!(closed_by.try_recv().is_err());
        release(file);
        assert_ne!(closed_by.recv().unwrap(), current().id());
    }
}
