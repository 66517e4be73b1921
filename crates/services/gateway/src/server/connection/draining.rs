//! Closes a connection gracefully: requests in flight are answered, and no others start.

use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::time::{Instant, sleep, timeout};

use super::Connection;
use crate::net::CloseReason;

/// How long to wait until the client closes the connection after the last reply.
const LINGER_MAX: Duration = Duration::from_secs(1);
/// If librdkafka 2.11.1 to 2.16 loses its last connection while it still handles a Metadata reply, it never returns to its
/// bootstrap servers again. So a connection stays open for this time after such a reply.
const METADATA_GRACE: Duration = Duration::from_millis(300);

impl Connection {
    /// Replies matter: a producer without idempotence would write its records again.
    pub(super) async fn drain(&mut self) -> Result<(), CloseReason> {
        let is_idle = !self.in_flight.expects_answer() && self.timeouts.is_idle(Instant::now(), LINGER_MAX);
        while self.in_flight.expects_answer() {
            let Some(finished) = self.in_flight.next().await else {
                break;
            };
            self.answer(finished).await?;
        }
        if let Some(sent) = self.replies.metadata_sent {
            sleep((sent + METADATA_GRACE).since(self.gateway.clock().mono())).await;
        }
        if is_idle {
            return Ok(());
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
