//! Requests that wait for their reply on a stream.

use std::collections::HashMap;
use std::sync::Arc;

use strom_locks::Mutex;
use tokio::sync::oneshot;

use super::StreamFailure;

/// A request that is registered but not sent yet. Dropping it removes the registration.
pub(super) struct RegisteredRequest<A> {
    pub(super) correlation: u64,
    pending: Option<Pending<A>>,
}

impl<A> RegisteredRequest<A> {
    /// Call this when the request has been sent. Its waiter then completes with the reply or the end of the stream.
    pub(super) fn sent(mut self) {
        self.pending = None;
    }
}

impl<A> Drop for RegisteredRequest<A> {
    fn drop(&mut self) {
        if let Some(pending) = &self.pending {
            pending.forget(self.correlation);
        }
    }
}

type Waiter<A> = oneshot::Sender<Result<A, StreamFailure>>;

/// Requests in flight by correlation id. When the stream breaks, all current and future waiters fail.
pub(super) struct Pending<A> {
    state: Arc<Mutex<State<A>>>,
}

struct State<A> {
    next: u64,
    /// `None` = the stream is broken.
    waiters: Option<HashMap<u64, Waiter<A>>>,
}

impl<A> Clone for Pending<A> {
    fn clone(&self) -> Self {
        Pending {
            state: self.state.clone(),
        }
    }
}

impl<A> Pending<A> {
    pub(super) fn new() -> Self {
        Pending {
            state: Arc::new(Mutex::new(State {
                next: 1,
                waiters: Some(HashMap::new()),
            })),
        }
    }

    /// Registers a waiter for a request that is about to be sent.
    pub(super) fn register(&self) -> (RegisteredRequest<A>, oneshot::Receiver<Result<A, StreamFailure>>) {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        let correlation = state.next;
        state.next += 1;
        match &mut state.waiters {
            Some(waiters) => drop(waiters.insert(correlation, sender)),
            None => drop(sender.send(Err(StreamFailure::Broken))),
        }
        let registered = RegisteredRequest {
            correlation,
            pending: Some(self.clone()),
        };
        (registered, receiver)
    }

    pub(super) fn complete(&self, correlation: u64, reply: A) {
        let waiter = self
            .state
            .lock()
            .waiters
            .as_mut()
            .and_then(|w| w.remove(&correlation));
        if let Some(waiter) = waiter {
            // The caller may have given up.
            drop(waiter.send(Ok(reply)));
        }
    }

    pub(super) fn forget(&self, correlation: u64) {
        if let Some(waiters) = &mut self.state.lock().waiters {
            waiters.remove(&correlation);
        }
    }

    pub(super) fn break_all(&self) {
        let waiters = self.state.lock().waiters.take();
        for (_, waiter) in waiters.into_iter().flatten() {
            drop(waiter.send(Err(StreamFailure::Broken)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl<A> Pending<A> {
        pub(crate) fn waiting(&self) -> usize {
            self.state.lock().waiters.as_ref().map_or(0, HashMap::len)
        }
    }

    #[tokio::test]
    async fn waiters_get_the_reply_or_the_end_of_the_stream() {
        let pending = Pending::new();
        let (first, reply) = pending.register();
        pending.complete(first.correlation, "reply");
        first.sent();
        assert_eq!(reply.await.unwrap(), Ok("reply"));
        let (second, reply) = pending.register();
        second.sent();
        pending.break_all();
        assert_eq!(reply.await.unwrap(), Err(StreamFailure::Broken));
        let (_third, reply) = pending.register();
        assert_eq!(
            reply.await.unwrap(),
            Err(StreamFailure::Broken),
            "later requests fail, too"
        );
    }
}
