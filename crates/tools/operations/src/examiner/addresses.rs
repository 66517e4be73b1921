//! Tries the addresses that clients connect to.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use strom_diagnosis::AddressFault;
use strom_kafka_client::{Address, Connection, Deadline, Options};
use strom_kafka_codec::messages::DescribeClusterResponse;

const CONCURRENT_DIALS: usize = 64;

/// Addresses, and the broker that each belongs to.
type Addresses = BTreeMap<Address, Option<i32>>;

/// The advertised addresses of the brokers that are up, unless they are bootstrap servers.
pub(super) fn of_brokers(cluster: &DescribeClusterResponse, options: &Options) -> Addresses {
    let up = cluster.brokers.iter().filter(|broker| !broker.is_fenced);
    let addresses = up.filter_map(|broker| {
        let (host, port) = (broker.host.to_string(), u16::try_from(broker.port).ok()?);
        Some((Address { host, port }, Some(broker.broker_id)))
    });
    addresses
        .filter(|(address, _)| !options.bootstrap.0.contains(address))
        .collect()
}

/// The bootstrap servers that have none of these faults.
pub(super) fn answering(options: &Options, faults: &[AddressFault]) -> Vec<String> {
    let all = options.bootstrap.0.iter().map(ToString::to_string);
    all.filter(|address| faults.iter().all(|fault| fault.address != *address))
        .collect()
}

/// Asks each server for its API versions, which needs no login.
pub(super) async fn faults(options: &Options, addresses: Addresses, limit: Duration) -> Vec<AddressFault> {
    let security = &options.security.without_login();
    let dials = stream::iter(addresses).map(|(address, broker)| async move {
        let opened = Connection::open(&address, &options.client_id, security, Deadline::after(limit)).await;
        opened.err().map(|error| AddressFault {
            address: address.to_string(),
            broker,
            hangs: error.is_timeout(),
            error: error.to_string(),
        })
    });
    let outcomes: Vec<_> = dials.buffered(CONCURRENT_DIALS).collect().await;
    outcomes.into_iter().flatten().collect()
}
