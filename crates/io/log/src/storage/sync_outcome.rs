//! The kernel reports a write-back error to only one sync of an open file. This makes all others fail, too.

use std::io;

use strom_locks::Mutex;

/// Whether a sync of one open file has failed. The lock is held during a sync, so that a concurrent one cannot succeed
/// before the error is known.
#[derive(Debug, Default)]
pub(super) struct SyncOutcome {
    has_failed: Mutex<bool>,
}

impl SyncOutcome {
    pub(super) fn is_pending(&self) -> bool {
        self.has_failed.try_lock().is_none()
    }

    pub(super) fn of(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut has_failed = self.has_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync has failed"));
        }
        sync().inspect_err(|_| *has_failed = true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_sync_succeeds_beside_or_after_one_that_fails() {
        let outcome = SyncOutcome::default();
        outcome.of(|| Ok(())).unwrap();
        std::thread::scope(|scope| {
            let mut beside = None;
            let failing = || {
                beside = Some(scope.spawn(|| outcome.of(|| Ok(()))));
                Err(io::ErrorKind::Other.into())
            };
            outcome.of(failing).unwrap_err();
            beside.unwrap().join().unwrap().unwrap_err();
        });
    }
}
