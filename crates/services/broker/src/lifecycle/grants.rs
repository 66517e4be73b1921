//! Keeps the lease valid without the active controller, and gives grants to other brokers.

use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_grpc_client::BrokerLinks;
use strom_proto::v1;
use strom_tasks::{Shutdown, join};
use strom_types::Mono;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// How often to look whether leases have become short, or contact is lost.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// A disk operation that takes this long makes a ping count as late.
const STALL_MIN: Duration = Duration::from_secs(1);

pub(crate) struct BrokerPings(pub Broker);

impl BrokerLinks for BrokerPings {
    fn answer(&self, grantee: Option<v1::Grantee>) -> v1::BrokerPingReply {
        let broker = &self.0;
        let (own, image) = ((broker.id(), broker.epoch()), broker.metadata().peek());
        let lease = broker.context().lease();
        v1::BrokerPingReply {
            is_disk_stalled: broker.dirs().online().any(|dir| dir.stalled_for() >= STALL_MIN),
            ..lease.read(|exchange| exchange.answer(own, &image, grantee, broker.clock().mono()))
        }
    }

    fn answered(&self, sent_at: Mono, reply: &v1::BrokerPingReply) {
        if reply.deposed_at.is_some() {
            self.0
                .context()
                .lease()
                .update(|exchange| exchange.answered(sent_at, reply, self.0.clock().mono()));
        }
    }
}

/// Asks the other brokers for grants while that of the controller is about to end.
pub(crate) async fn ask_for_grants(broker: Broker, stop: Shutdown) {
    let grantee = v1::Grantee {
        broker_id: broker.id().get(),
        broker_epoch: broker.epoch().get(),
    };
    while !stop.is_triggered() {
        let at = broker.context().now_with_lease();
        if at.lease.needs_brokers(at.now) {
            broker.controller().links().ask_for_grants(grantee);
        }
        tokio::select! {
            () = stop.cancelled() => {}
            () = sleep(at.lease.interval().unwrap_or(IDLE_PAUSE)) => {}
        }
    }
}

/// Ends the long polls when the broker loses contact. It may never get the metadata that would end them.
pub(crate) async fn end_fetches_without_contact(broker: Broker, stop: Shutdown) {
    let mut had_contact = false;
    while !stop.is_triggered() {
        let has_contact = broker.context().now_with_lease().has_contact();
        if std::mem::replace(&mut had_contact, has_contact) && !has_contact {
            let partitions = broker.partitions().clone();
            join(spawn_blocking(move || {
                partitions.for_each(|partition| partition.wake_fetches());
            }))
            .await;
        }
        tokio::select! {
            () = stop.cancelled() => {}
            () = sleep(IDLE_PAUSE) => {}
        }
    }
}
