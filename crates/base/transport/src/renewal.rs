//! Reloads renewed certificates without a restart.

use std::fmt::Display;
use std::time::Duration;

use strom_tasks::Shutdown;
use tracing::{info, warn};

/// How often the files are checked for changes.
const RELOAD_EVERY: Duration = Duration::from_secs(10);

/// Calls `reload` regularly until the shutdown. It may block, and returns whether the files have changed. `purpose` names the
/// certificates in the log, such as "between services". The same error is logged only once in a row.
pub async fn watch_certificates<E: Display + Send + 'static>(
    purpose: &str,
    reload: impl Fn() -> Result<bool, E> + Clone + Send + 'static,
    shutdown: Shutdown,
) {
    let mut logged = String::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(RELOAD_EVERY) => {}
        }
        match tokio::task::spawn_blocking(reload.clone()).await {
            Ok(Ok(false)) => logged.clear(),
            Ok(Ok(true)) => info!("reloaded the certificates {purpose}"),
            Ok(Err(error)) => {
                let reason = error.to_string();
                if reason != logged {
                    warn!(%error, "cannot use the new certificates {purpose}");
                    logged = reason;
                }
            }
            Err(_) => return,
        }
    }
}
