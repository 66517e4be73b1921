//! The clients that are connected to this gateway at the moment.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_locks::Mutex;

use crate::net::ConnectionInfo;

/// Cheap to clone. Locked only when a connection starts or ends.
#[derive(Clone, Default)]
pub(crate) struct ConnectedClients(Arc<Mutex<Connections>>);

#[derive(Default)]
struct Connections {
    open: BTreeMap<u64, Arc<ConnectionInfo>>,
    next: u64,
}

/// Removes the connection when it is dropped.
pub(crate) struct ConnectedClient {
    clients: ConnectedClients,
    number: u64,
}

impl ConnectedClients {
    pub(crate) fn add(&self, connection: Arc<ConnectionInfo>) -> ConnectedClient {
        let mut connections = self.0.lock();
        let number = connections.next;
        connections.next += 1;
        connections.open.insert(number, connection);
        ConnectedClient {
            clients: self.clone(),
            number,
        }
    }

    /// The open connections, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<ConnectionInfo>> {
        self.0.lock().open.values().cloned().collect()
    }
}

impl Drop for ConnectedClient {
    fn drop(&mut self) {
        let closed = self.clients.0.lock().open.remove(&self.number);
        // The lock is released first.
        drop(closed);
    }
}
