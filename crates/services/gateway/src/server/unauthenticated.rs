//! Limits the number of connections that have not authenticated yet.
//!
//! A new connection beyond the limit closes the oldest one of the address with the most such connections. Clients with
//! valid credentials authenticate quickly, so they are rarely affected.

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::net::IpAddr;
use std::sync::Arc;

use itertools::Itertools;
use strom_locks::Mutex;
use tokio::sync::oneshot;

const UNAUTHENTICATED_MAX: usize = 1000;

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct UnauthenticatedConnections(Arc<Mutex<ConnectionsByAge>>);

#[derive(Default)]
struct ConnectionsByAge {
    last: u64,
    by_age: BTreeMap<u64, (IpAddr, oneshot::Sender<()>)>,
}

impl ConnectionsByAge {
    fn evict_oldest(&mut self) {
        let counts = self.by_age.values().counts_by(|(host, _)| *host);
        let most = counts.values().max();
        let mut by_age = self.by_age.iter();
        let oldest = by_age.find(|(_, (host, _))| counts.get(host) == most);
        let oldest = oldest.map(|(number, _)| *number);
        if let Some((_, evicted)) = oldest.and_then(|number| self.by_age.remove(&number)) {
            // The connection may have closed in the meantime.
            let _ = evicted.send(());
        }
    }
}

/// Counts one connection until this is dropped.
pub(crate) struct UnauthenticatedConnection {
    all: UnauthenticatedConnections,
    number: u64,
}

impl UnauthenticatedConnections {
    /// Counts a connection. The future completes when the connection must close, and never after the guard was dropped.
    pub(super) fn enter(
        &self,
        host: IpAddr,
    ) -> (UnauthenticatedConnection, impl Future<Output = ()> + use<>) {
        let (sender, receiver) = oneshot::channel();
        let mut connections = self.0.lock();
        if connections.by_age.len() >= UNAUTHENTICATED_MAX {
            connections.evict_oldest();
        }
        connections.last += 1;
        let number = connections.last;
        connections.by_age.insert(number, (host, sender));
        drop(connections);
        let unauthenticated = UnauthenticatedConnection {
            all: self.clone(),
            number,
        };
        let evicted = async move {
            if receiver.await.is_err() {
                pending::<()>().await;
            }
        };
        (unauthenticated, evicted)
    }
}

impl Drop for UnauthenticatedConnection {
    fn drop(&mut self) {
        self.all.0.lock().by_age.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use std::net::Ipv4Addr;

    use super::*;

    const HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    #[test]
    fn the_oldest_unauthenticated_connection_is_evicted() {
        let all = UnauthenticatedConnections::default();
        let (first, first_out) = all.enter(HOST);
        let mut first_out = Box::pin(first_out);
        let (second, second_out) = all.enter(HOST);
        let others: Vec<_> = (2..UNAUTHENTICATED_MAX).map(|_| all.enter(HOST)).collect();
        assert_eq!((&mut first_out).now_or_never(), None, "the limit is not exceeded");
        drop(second);
        let (_next, _out) = all.enter(HOST);
        assert_eq!((&mut first_out).now_or_never(), None, "one has left");
        let (_last, _out) = all.enter(HOST);
        assert_eq!(first_out.now_or_never(), Some(()));
        assert_eq!(second_out.now_or_never(), None, "authenticated clients stay");
        drop((first, others));
        assert_eq!(all.0.lock().by_age.len(), 2);
    }

    #[test]
    fn an_address_with_many_connections_evicts_its_own() {
        let all = UnauthenticatedConnections::default();
        let (_other, other_out) = all.enter(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7)));
        let many: Vec<_> = (0..UNAUTHENTICATED_MAX * 2).map(|_| all.enter(HOST)).collect();
        assert_eq!(other_out.now_or_never(), None);
        let stay = many.into_iter().map(|(_, out)| out.now_or_never().is_none());
        assert_eq!(stay.filter(|stays| *stays).count(), UNAUTHENTICATED_MAX - 1);
    }
}
