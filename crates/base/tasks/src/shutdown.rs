//! The shutdown token, and the signals that trigger it.

#[cfg(test)]
mod signal_tests;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use strom_locks::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// The exit status after a second signal. Shells report an interrupt in this way.
const EXIT_FORCED: i32 = 130;
/// Signals within this time count as one, because `timeout` signals its child and then the whole process group.
const ONE_REQUEST: Duration = Duration::from_millis(500);

/// A token that is triggered when the process should stop. Cheap to clone. All clones share one state.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    token: CancellationToken,
    reason: Arc<Mutex<Option<String>>>,
}

impl Shutdown {
    pub fn new() -> Self {
        Shutdown::default()
    }

    /// Triggers the shutdown. Only the first reason is kept.
    pub fn trigger(&self, reason: impl Into<String>) {
        self.reason.lock().get_or_insert_with(|| reason.into());
        self.token.cancel();
    }

    pub fn is_triggered(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Waits until the shutdown is triggered. Cancel-safe.
    pub async fn cancelled(&self) {
        self.token.cancelled().await;
    }

    pub fn reason(&self) -> Option<String> {
        self.reason.lock().clone()
    }

    /// Returns a token that is triggered together with this one, and can be triggered alone earlier.
    pub fn child(&self) -> Shutdown {
        Shutdown {
            token: self.token.child_token(),
            reason: Arc::default(),
        }
    }

    /// Returns the token for libraries that need tokio's type.
    pub fn token(&self) -> CancellationToken {
        self.token.clone()
    }
}

/// Triggers `shutdown` on SIGINT or SIGTERM. A second signal ends the process at once. The handlers are installed
/// before this function returns.
pub fn listen_for_signals(shutdown: Shutdown) -> io::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::spawn(async move {
        let mut first_signal: Option<Instant> = None;
        loop {
            let name = tokio::select! {
                Some(()) = interrupt.recv() => "SIGINT",
                Some(()) = terminate.recv() => "SIGTERM",
                else => return,
            };
            match first_signal {
                Some(at) if at.elapsed() < ONE_REQUEST => continue,
                Some(_) => {
                    tracing::warn!(
                        signal = name,
                        "second signal: exiting without an orderly shutdown"
                    );
                    std::process::exit(EXIT_FORCED);
                }
                None => first_signal = Some(Instant::now()),
            }
            tracing::info!(
                signal = name,
                "shutting down; a second signal ends the process at once"
            );
            shutdown.trigger(format!("signal {name}"));
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_parent_triggers_its_children_but_not_the_reverse() {
        let parent = Shutdown::new();
        let (early, late) = (parent.child(), parent.child());
        early.trigger("stage");
        early.cancelled().await;
        assert!(!parent.is_triggered() && !late.is_triggered());
        parent.trigger("first");
        parent.trigger("second");
        late.cancelled().await;
        assert_eq!(parent.reason().as_deref(), Some("first"));
    }
}
