//! Sends bytes of files to sockets: with `sendfile`, or with a copy if the file system does not support that.

use std::fs::File;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::io::{self, Errno};
use rustix::net::SendFlags;

/// Bytes that the socket does not take are read again, so each copy is small.
const COPY_BYTES_MAX: usize = 64 << 10;

/// Shared by the files of a log directory.
#[derive(Debug)]
pub(super) struct SocketSender {
    dir: PathBuf,
    lacks_sendfile: AtomicBool,
}

impl SocketSender {
    pub(super) fn new(dir: &Path) -> Self {
        SocketSender {
            dir: dir.to_owned(),
            lacks_sendfile: AtomicBool::new(false),
        }
    }

    /// True until `sendfile` has turned out to be unsupported.
    pub(super) fn is_zero_copy(&self) -> bool {
        !self.lacks_sendfile.load(Ordering::Relaxed)
    }

    /// Sends up to `len` bytes from `offset`, and returns how many. Returns 0 at the end of the file.
    pub(super) fn send(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        offset: u64,
        len: usize,
    ) -> io::Result<usize> {
        if self.is_zero_copy() {
            let mut position = offset;
            match rustix::fs::sendfile(socket, file, Some(&mut position), len) {
                Err(error @ (Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP)) => self.disable_sendfile(error),
                sent => return sent,
            }
        }
        let mut buffer = vec![0_u8; len.min(COPY_BYTES_MAX)];
        let read = io::pread(file, buffer.as_mut_slice(), offset)?;
        buffer.truncate(read);
        rustix::net::send(socket, &buffer, SendFlags::NOSIGNAL)
    }

    fn disable_sendfile(&self, error: Errno) {
        if !self.lacks_sendfile.swap(true, Ordering::Relaxed) {
            tracing::warn!(dir = %self.dir.display(), %error, "this file system does not support sendfile: records are copied to consumers");
        }
    }
}
