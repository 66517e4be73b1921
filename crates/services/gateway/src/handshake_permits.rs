//! Limits how many handshakes and logins run at the same time, so that thousands of new clients do not delay the
//! others.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures::poll;
use strom_settings::cores;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

/// A handshake or login takes some milliseconds of CPU time. Half of the CPUs stay free for other work.
pub(crate) struct HandshakePermits(Arc<Semaphore>);

impl Default for HandshakePermits {
    fn default() -> Self {
        HandshakePermits(Arc::new(Semaphore::new(cores().div_ceil(2))))
    }
}

impl HandshakePermits {
    /// Acquires a permit for computing without waits. It is released when it is dropped.
    pub(crate) async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.0.clone().acquire_owned().await.ok()
    }

    /// Runs a handshake. It holds a permit while it computes, but not while it waits for the client.
    pub(crate) async fn run<F: Future>(&self, handshake: F) -> F::Output {
        let mut handshake = pin!(handshake);
        loop {
            let permit = self.acquire().await;
            // Lets the runtime serve other sockets between two handshakes.
            yield_now().await;
            if let Poll::Ready(done) = poll!(&mut handshake) {
                return done;
            }
            drop(permit);
            let mut is_woken = false;
            poll_fn(|_| match std::mem::replace(&mut is_woken, true) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_handshake_that_waits_for_its_client_holds_no_permit() {
        let permits = Arc::new(HandshakePermits::default());
        let (sender, receiver) = oneshot::channel::<u8>();
        let waiting = tokio::spawn({
            let permits = permits.clone();
            async move { permits.run(receiver).await }
        });
        for _ in 0..100 {
            let done = timeout(Duration::from_secs(10), permits.run(yield_now()));
            done.await.expect("it gets a permit");
        }
        sender.send(7).unwrap();
        assert_eq!(waiting.await.unwrap(), Ok(7));
    }
}
