//! Detects a server that hangs: it accepts connections but answers no requests, for example because its process is
//! paused.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Connection, Shared, State, lock};
use crate::{Address, ClientSecurity, Deadline};

/// How long a reply may take before a second connection tests whether the server hangs.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// How long the server may take to answer on that connection, where no slow request is ahead.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

struct Server {
    address: Address,
    client_id: Arc<str>,
    security: ClientSecurity,
}

impl Connection {
    /// From now on, repeatable requests fail with `Lost` when the server hangs, so that the caller can use another
    /// server. A slow reply is not enough, since some requests take minutes.
    pub fn watch(&mut self, security: &ClientSecurity) {
        let server = Server {
            address: self.address.clone(),
            client_id: Arc::clone(&self.client_id),
            security: security.without_login(),
        };
        let task = tokio::spawn(watch(server, Arc::clone(&self.shared)));
        self.tasks.push(task.abort_handle());
    }
}

impl State {
    /// How long the server has been silent although a reply is due. `None` if no reply is due.
    fn silence(&self) -> Option<Duration> {
        let since = self.silent_since.filter(|_| !self.waiting.is_empty());
        since.map(|since| since.elapsed())
    }

    /// Called when the server has sent something, and when the first request is sent to an idle server.
    pub(super) fn reset_silence(&mut self) {
        self.silent_since = Some(Instant::now());
    }

    /// Fails the requests that another server can answer. Changes keep waiting until their own deadline, since only
    /// this server knows whether they took effect.
    fn give_up(&mut self) {
        let reason = "it accepts connections but answers no requests";
        self.broken.get_or_insert(reason.to_owned());
        let repeatable = self.waiting.iter_mut().filter(|waiting| waiting.may_repeat);
        repeatable.for_each(|waiting| waiting.sender = None);
    }
}

async fn watch(server: Server, shared: Shared) {
    let due = Arc::clone(&lock(&shared).due);
    loop {
        due.notified().await;
        let mut limit = SILENCE_MAX;
        loop {
            let Some(silence) = lock(&shared).silence() else {
                break;
            };
            if silence < SILENCE_MAX {
                limit = SILENCE_MAX;
            }
            if silence < limit {
                sleep(limit - silence).await;
                continue;
            }
            if !server.answers().await && lock(&shared).silence() > Some(silence) {
                return lock(&shared).give_up();
            }
            limit = silence * 2;
        }
    }
}

impl Server {
    /// Whether a new connection gets any answer in time. An error counts as an answer.
    async fn answers(&self) -> bool {
        let deadline = Deadline::after(PROBE_TIMEOUT);
        let opened = Connection::open(&self.address, &self.client_id, &self.security, deadline).await;
        opened.is_ok() || !deadline.has_passed()
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::super::Waiting;
    use super::*;

    #[test]
    fn only_repeatable_requests_fail_when_the_server_hangs() {
        let mut state = State::default();
        let (mut receivers, mut wait) = (Vec::new(), |may_repeat| {
            let (sender, receiver) = oneshot::channel();
            state.waiting.push_back(Waiting {
                sender: Some(sender),
                may_repeat,
            });
            receiver
        });
        receivers.extend([true, false, true].map(&mut wait));
        state.give_up();
        let ended = receivers.iter_mut().map(|receiver| {
            let closed = oneshot::error::TryRecvError::Closed;
            receiver.try_recv() == Err(closed)
        });
        assert_eq!(ended.collect::<Vec<_>>(), [true, false, true]);
        assert_eq!(state.waiting.len(), 3, "late replies keep their order");
        assert!(state.broken.is_some());
    }
}
