//! Waits for moves, and shows their progress.

use std::time::Duration;

use tokio::time::sleep;

use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::output::Output;
use crate::progress::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct MoveWait {
    interrupts: Interrupts,
    is_in_controller: bool,
    progress: Option<Progress>,
    left_min: usize,
    copied_bytes: u64,
}

impl MoveWait {
    pub(crate) fn new(is_in_controller: bool) -> Result<Self, Error> {
        Ok(Self {
            interrupts: Interrupts::listen()?,
            is_in_controller,
            progress: None,
            left_min: 0,
            copied_bytes: 0,
        })
    }

    pub(crate) fn show(&mut self, left: usize, copied_bytes: u64, output: &mut Output) {
        if let Some(progress) = &mut self.progress {
            let moved = self.left_min.saturating_sub(left);
            progress.add(
                moved as u64,
                copied_bytes.saturating_sub(self.copied_bytes),
                output,
            );
            self.left_min -= moved;
        } else if left > 0 {
            self.progress = Some(Progress::new("moved", Some(left as u64), output).of("partitions"));
            self.left_min = left;
        }
        self.copied_bytes = copied_bytes;
    }

    /// Fails after Ctrl-C.
    pub(crate) async fn pause(&mut self) -> Result<(), Error> {
        let advice = match self.is_in_controller {
            true => "the controller continues; `strom cluster moves cancel` stops it",
            false => "run the same command again to continue",
        };
        tokio::select! {
            () = sleep(POLL_INTERVAL) => Ok(()),
            () = self.interrupts.recv() => {
                Err(Error::failed("interrupted; replicas are still moving in the background", advice))
            }
        }
    }
}

impl Drop for MoveWait {
    fn drop(&mut self) {
        if let Some(progress) = &self.progress {
            progress.finish();
        }
    }
}
