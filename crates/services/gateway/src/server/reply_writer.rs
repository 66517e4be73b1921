//! Writes replies, and disconnects clients that do not read them.

use std::time::Duration;

use bytes::Buf;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout_at};

use crate::net::{ClientStream, CloseReason, MemoryPermit};

/// How often the client's progress is checked. A client that reads nothing in this time has stalled.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// Writes a reply within `limit`. A stalled or slow client is disconnected earlier if others need the memory.
pub(super) async fn write_reply(
    socket: &mut ClientStream,
    mut reply: impl Buf,
    mut memory: Option<MemoryPermit>,
    limit: Duration,
) -> Result<(), CloseReason> {
    let end = Instant::now() + limit;
    loop {
        let left = reply.remaining();
        let wake = end.min(Instant::now() + STALLED_AFTER);
        let write = async {
            socket.write_all_buf(&mut reply).await?;
            // TLS buffers data that the kernel does not take at once.
            socket.flush().await
        };
        if let Ok(written) = timeout_at(wake, write).await {
            return Ok(written?);
        }
        let taken = left - reply.remaining();
        let may_continue = memory.as_mut().is_none_or(|memory| memory.may_continue(taken));
        if !may_continue || Instant::now() >= end {
            return Err(CloseReason::SendTimeout);
        }
    }
}
