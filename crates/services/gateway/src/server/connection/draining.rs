//! Closes a connection gracefully: requests in flight are answered, and no others start.

use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::time::{Instant, timeout};

use super::Connection;
use crate::net::CloseReason;

/// How long to wait until the client closes the connection after the last reply.
const LINGER_MAX: Duration = Duration::from_secs(1);

impl Connection {
    /// Replies matter: a producer without idempotence would write its records again.
    pub(super) async fn drain(&mut self) -> Result<(), CloseReason> {
        if !self.in_flight.expects_answer() && self.timeouts.is_idle(Instant::now(), LINGER_MAX) {
            return Ok(());
        }
        while self.in_flight.expects_answer() {
            let Some(finished) = self.in_flight.next().await else {
                break;
            };
            self.answer(finished).await?;
        }
        // Unread requests would make the kernel reset the connection, and the client could lose its replies.
        let linger = async {
            // With TLS, this writes, and so waits for a client that does not read.
            self.socket.shutdown().await?;
            copy(&mut self.socket, &mut sink()).await
        };
        let _ = timeout(LINGER_MAX, linger).await;
        Ok(())
    }
}
