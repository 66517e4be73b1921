//! Counts open connections in total, by listener and by address, and limits the rate of new ones.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use strom_security::quota::{Rate, Windows};
use strom_types::Mono;

use crate::config::ConnectionsMax;

/// Counts open connections. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ConnectionCounts {
    open: Arc<Mutex<Open>>,
}

#[derive(Default)]
struct Open {
    total: usize,
    /// All connections so far, including closed ones.
    accepted: u64,
    per_listener: BTreeMap<Arc<str>, usize>,
    per_ip: HashMap<IpAddr, usize>,
}

/// One open connection. Dropping it decreases the counts.
pub(crate) struct Admission {
    counts: ConnectionCounts,
    listener: Arc<str>,
    ip: IpAddr,
}

impl ConnectionCounts {
    /// Counts a new connection, or returns `None` if a limit is reached.
    pub(crate) fn admit(&self, listener: &Arc<str>, ip: IpAddr, max: ConnectionsMax) -> Option<Admission> {
        let mut open = self.open.lock();
        let from_ip = open.per_ip.get(&ip).copied().unwrap_or(0);
        let on_listener = open.per_listener.get(listener).copied().unwrap_or(0);
        if open.total >= max.total || on_listener >= max.of_listener || from_ip >= max.per_ip {
            return None;
        }
        open.per_ip.insert(ip, from_ip + 1);
        open.per_listener.insert(Arc::clone(listener), on_listener + 1);
        open.total += 1;
        open.accepted += 1;
        Some(Admission {
            counts: self.clone(),
            listener: Arc::clone(listener),
            ip,
        })
    }

    pub(crate) fn open(&self) -> usize {
        self.open.lock().total
    }

    /// The number of connections so far, including closed ones.
    pub(crate) fn accepted(&self) -> u64 {
        self.open.lock().accepted
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut open = self.counts.open.lock();
        open.total -= 1;
        if let Some(on_listener) = open.per_listener.get_mut(&self.listener) {
            *on_listener -= 1;
        }
        if let Some(from_ip) = open.per_ip.get_mut(&self.ip) {
            *from_ip -= 1;
            if *from_ip == 0 {
                open.per_ip.remove(&self.ip);
            }
        }
    }
}

/// The rate of new connections to one listener. Cheap to clone. Connections that arrive faster wait in the listen
/// queue.
#[derive(Clone)]
pub(crate) struct AcceptRate(Arc<Mutex<Rate>>);

impl Default for AcceptRate {
    fn default() -> Self {
        AcceptRate(Arc::new(Mutex::new(Rate::new(Windows::default()))))
    }
}

impl AcceptRate {
    /// Counts a new connection. Returns how long to wait before the next one, which is a second at most as in Kafka.
    pub(crate) fn accepted(&self, per_second: u32, now: Mono) -> Duration {
        if i32::try_from(per_second).is_ok_and(|limit| limit < i32::MAX) {
            let now_ms = now.0 / 1_000_000;
            let mut rate = self.0.lock();
            rate.record(1.0, now_ms);
            let wait_ms = rate.throttle_ms(f64::from(per_second), now_ms);
            return Duration::from_millis(wait_ms.min(Windows::default().window_ms()));
        }
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const MAX: ConnectionsMax = ConnectionsMax {
        total: 3,
        of_listener: 3,
        per_ip: 2,
        per_second: 5,
    };

    #[test]
    fn closed_connections_free_their_limits() {
        let ip = |last| IpAddr::V4(Ipv4Addr::new(127, 0, 0, last));
        let counts = ConnectionCounts::default();
        let [inside, outside] = ["INSIDE", "OUTSIDE"].map(Arc::from);
        let admit = |last| counts.admit(&inside, ip(last), MAX);
        let first = admit(1).unwrap();
        let _second = admit(1).unwrap();
        assert!(admit(1).is_none(), "two from one address");
        let full = ConnectionsMax {
            of_listener: 2,
            ..MAX
        };
        assert!(
            counts.admit(&inside, ip(2), full).is_none(),
            "two on one listener"
        );
        let _third = counts.admit(&outside, ip(2), full).unwrap();
        assert!(admit(3).is_none(), "three in all");
        drop(first);
        assert!(admit(1).is_some());
        assert_eq!((counts.open(), counts.accepted()), (2, 4));
    }

    #[test]
    fn fast_connections_are_delayed() {
        let rate = AcceptRate::default();
        let accept = |second: u64| rate.accepted(MAX.per_second, Mono(second * 1_000_000_000));
        // The connections of ten seconds may arrive at once.
        assert!((0..50).all(|_| accept(100).is_zero()));
        assert!(!accept(100).is_zero());
        assert!(accept(100) <= Duration::from_secs(1));
        assert!(accept(120).is_zero());
        assert!((0..1000).all(|_| rate.accepted(i32::MAX as u32, Mono(0)).is_zero()));
    }
}
