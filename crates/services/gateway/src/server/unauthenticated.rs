//! Limits the number of connections that have not authenticated yet.
//!
//! At the limit, the gateway stops accepting until a login ends, so that a storm of clients waits in the kernel's queue.
//! Only a login that takes too long is closed to make room. If most connections never log in, waiting for them would keep
//! real clients out, so each new connection then closes another one at once.

use std::collections::BTreeMap;
use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools;
use strom_locks::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};

const UNAUTHENTICATED_MAX: usize = 1000;
/// A login is not closed for this long, except in a flood.
const GRACE: Duration = Duration::from_secs(5);
/// A flood is when this many more connections have ended without a login than have logged in.
const FLOOD_FAILURES: usize = UNAUTHENTICATED_MAX / 2;
/// Failures are forgotten when the limit has not been reached for this long.
const FAILURES_AGE_MAX: Duration = Duration::from_secs(30);

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct UnauthenticatedConnections(Arc<Inner>);

#[derive(Default)]
struct Inner {
    logins: Mutex<Logins>,
    /// Ports take turns, so that a storm on one does not block the others.
    turn: tokio::sync::Mutex<()>,
    changed: Notify,
}

#[derive(Default)]
struct Logins {
    last: u64,
    by_age: BTreeMap<u64, PendingLogin>,
    /// Connections that have ended without a login, less those that have logged in.
    failures: usize,
    full_at: Option<Instant>,
}

struct PendingLogin {
    host: IpAddr,
    since: Instant,
    evict: oneshot::Sender<()>,
}

impl Logins {
    /// At the limit, closes a connection whose grace is over: the oldest one of the address that has the most of them. If
    /// there is none, the error is when there will be one.
    fn make_room(&mut self, now: Instant) -> Result<(), Instant> {
        if self.by_age.len() < UNAUTHENTICATED_MAX {
            return Ok(());
        }
        if self
            .full_at
            .replace(now)
            .is_none_or(|at| now - at > FAILURES_AGE_MAX)
        {
            self.failures = 0;
        }
        let grace = if self.failures < FLOOD_FAILURES {
            GRACE
        } else {
            Duration::ZERO
        };
        let overdue = || {
            self.by_age
                .iter()
                .take_while(|(_, login)| login.since + grace <= now)
        };
        let counts = overdue().counts_by(|(_, login)| login.host);
        let most = counts.values().max();
        let oldest = overdue().find(|(_, login)| counts.get(&login.host) == most);
        let oldest = oldest.map(|(number, _)| *number);
        let Some(login) = oldest.and_then(|number| self.by_age.remove(&number)) else {
            return Err(self
                .by_age
                .values()
                .next()
                .map_or(now, |login| login.since + grace));
        };
        // The connection may have closed in the meantime.
        let _ = login.evict.send(());
        Ok(())
    }

    fn add(&mut self, login: PendingLogin) -> u64 {
        self.last += 1;
        self.by_age.insert(self.last, login);
        self.last
    }
}

/// Counts one connection until this is dropped.
pub(crate) struct UnauthenticatedConnection {
    all: UnauthenticatedConnections,
    number: u64,
}

/// The other half of an [`UnauthenticatedConnection`]. It lives as long as the connection, and so learns the outcome.
pub(super) struct LoginWatch {
    all: UnauthenticatedConnections,
    evicted: oneshot::Receiver<()>,
    has_logged_in: bool,
}

impl UnauthenticatedConnections {
    /// Waits for room, and counts a connection. Its port must accept no other one meanwhile.
    pub(super) async fn enter(&self, host: IpAddr) -> (UnauthenticatedConnection, LoginWatch) {
        let _turn = self.0.turn.lock().await;
        loop {
            let room = self.0.logins.lock().make_room(Instant::now());
            let Err(until) = room else { break };
            let _ = timeout_at(until, self.0.changed.notified()).await;
        }
        let ((evict, evicted), since) = (oneshot::channel(), Instant::now());
        let number = self.0.logins.lock().add(PendingLogin { host, since, evict });
        let watch = LoginWatch {
            all: self.clone(),
            evicted,
            has_logged_in: false,
        };
        (
            UnauthenticatedConnection {
                all: self.clone(),
                number,
            },
            watch,
        )
    }

    fn change(&self, change: impl FnOnce(&mut Logins)) {
        change(&mut self.0.logins.lock());
        self.0.changed.notify_one();
    }
}

impl Drop for UnauthenticatedConnection {
    fn drop(&mut self) {
        self.all.change(|logins| drop(logins.by_age.remove(&self.number)));
    }
}

impl LoginWatch {
    /// Completes when the connection must close, and never after it has logged in.
    pub(super) async fn evicted(mut self) {
        // The connection has outlived its `UnauthenticatedConnection`.
        if (&mut self.evicted).await.is_err() {
            self.has_logged_in = true;
            self.all
                .change(|logins| logins.failures = logins.failures.saturating_sub(1));
            pending::<()>().await;
        }
    }
}

impl Drop for LoginWatch {
    fn drop(&mut self) {
        if !self.has_logged_in {
            self.all
                .change(|logins| logins.failures = UNAUTHENTICATED_MAX.min(logins.failures + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::task::{JoinHandle, JoinSet};
    use tokio::time::sleep;

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    /// A connection that ends only if it is evicted.
    async fn idle(all: &UnauthenticatedConnections, host: IpAddr) -> JoinHandle<()> {
        let (connection, watch) = all.enter(host).await;
        tokio::spawn(async move {
            watch.evicted().await;
            drop(connection);
        })
    }

    /// Returns how many connections were evicted. Each ends after 2 s, and logs in before that if it is `valid`.
    async fn storm(all: &UnauthenticatedConnections, clients: usize, valid: bool) -> usize {
        let mut connections = JoinSet::new();
        for _ in 0..clients {
            let (connection, watch) = all.enter(HOST).await;
            assert!(all.0.logins.lock().by_age.len() <= UNAUTHENTICATED_MAX);
            let served = async move {
                sleep(Duration::from_secs(2)).await;
                drop(connection);
                if valid {
                    sleep(Duration::from_secs(1)).await;
                }
            };
            connections.spawn(async move {
                tokio::select! {
                    () = served => 0,
                    () = watch.evicted() => 1,
                }
            });
        }
        connections.join_all().await.into_iter().sum()
    }

    #[tokio::test(start_paused = true)]
    async fn a_storm_of_clients_closes_no_login() {
        let all = UnauthenticatedConnections::default();
        assert_eq!(storm(&all, 9 * UNAUTHENTICATED_MAX, true).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_pause_accepting_once_and_evict_their_own() {
        let (all, begun) = (UnauthenticatedConnections::default(), Instant::now());
        let other = idle(&all, IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7))).await;
        for _ in 0..3 * UNAUTHENTICATED_MAX {
            idle(&all, HOST).await;
            tokio::task::yield_now().await;
        }
        assert_eq!(begun.elapsed().as_secs(), GRACE.as_secs());
        assert!(!other.is_finished());
    }

    #[tokio::test(start_paused = true)]
    async fn connections_that_close_before_their_grace_is_over_are_a_flood_until_they_stop() {
        let (all, begun) = (UnauthenticatedConnections::default(), Instant::now());
        assert!(storm(&all, 4 * UNAUTHENTICATED_MAX, false).await > 0);
        assert!(begun.elapsed() <= GRACE, "{:?}", begun.elapsed());
        sleep(FAILURES_AGE_MAX).await;
        assert_eq!(storm(&all, 2 * UNAUTHENTICATED_MAX, true).await, 0);
    }
}
