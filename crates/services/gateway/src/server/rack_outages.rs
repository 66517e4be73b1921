//! Lets clients return to their own rack after it has been without a gateway.
//!
//! A gateway does not know the racks of its clients. So it closes the connections that it has accepted during such an
//! outage, and their clients connect again through the load balancer. A connection stays open if closing it could lose or
//! repeat records.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use strom_metadata::Image;
use strom_tasks::Shutdown;
use strom_types::Mono;
use tokio::time::sleep;
use tracing::info;
use uuid::Uuid;

use crate::gateway_state::GatewayState;
use crate::net::ConnectionInfo;
use crate::rack_coverage::bootstrap_gateways;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Limits the rate of new logins after an outage.
const CLOSES_PER_CHECK: usize = 10;

/// The ids of the gateways in each rack.
type GatewaysByRack<'a> = BTreeMap<&'a str, Vec<Uuid>>;

/// Runs until `stop` is triggered. Does nothing unless the gateway reads from its own rack.
pub(super) async fn close_connections_after_outages(gateway: Arc<GatewayState>, stop: Shutdown) {
    let config = gateway.config();
    let Some(own_rack) = config.rack.as_deref().filter(|_| config.reads_from_own_rack) else {
        return;
    };
    let mut outages = RackOutages::new(config.load_balancer_delay);
    let mut closing = VecDeque::new();
    while !stop.is_triggered() {
        let image = gateway.metadata().image();
        for (rack, began) in outages.update(gateway.clock().mono(), &other_racks(&image, own_rack)) {
            let mut accepted = gateway.clients().all();
            // The load balancer drops a stopping gateway before the metadata does.
            accepted.retain(|connection| connection.opened + config.load_balancer_delay >= began);
            info!(
                rack,
                connections = accepted.len(),
                "a rack has a gateway again; closing the connections accepted meanwhile"
            );
            closing.extend(accepted.iter().map(Arc::downgrade));
        }
        drop(image);
        for connection in closing.drain(..closing.len().min(CLOSES_PER_CHECK)) {
            if let Some(connection) = connection.upgrade().filter(|open| is_safe_to_close(open)) {
                connection.stop.trigger("a rack has a gateway again");
            }
        }
        tokio::select! {
            () = stop.cancelled() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// A producer with acks=0 does not repeat the requests that were not read. The records of a share session would be
/// delivered again.
fn is_safe_to_close(connection: &ConnectionInfo) -> bool {
    !connection.activity.produces_without_acks() && connection.share_sessions.is_empty()
}

/// The racks with a broker, even a fenced one, except the gateway's own.
fn other_racks<'a>(image: &'a Image, own: &str) -> GatewaysByRack<'a> {
    let racks = image.brokers().filter_map(|broker| broker.rack.as_deref());
    let mut racks: GatewaysByRack<'_> = racks.map(|rack| (rack, Vec::new())).collect();
    racks.remove(own);
    for gateway in bootstrap_gateways(image) {
        if let Some(ids) = gateway.rack.as_deref().and_then(|rack| racks.get_mut(rack)) {
            ids.push(gateway.id);
        }
    }
    racks
}

struct RackOutages {
    load_balancer_delay: Duration,
    racks: BTreeMap<String, Rack>,
    updated: Option<Mono>,
}

#[derive(Default)]
struct Rack {
    /// When the load balancer is certain to use each gateway.
    ready_at: BTreeMap<Uuid, Mono>,
    outage_began: Option<Mono>,
}

impl RackOutages {
    fn new(load_balancer_delay: Duration) -> Self {
        RackOutages {
            load_balancer_delay,
            racks: BTreeMap::new(),
            updated: None,
        }
    }

    /// Returns the racks whose outage ends now, each with the time at which it began.
    fn update<'a>(&mut self, now: Mono, gateways: &GatewaysByRack<'a>) -> Vec<(&'a str, Mono)> {
        let (new_ones_ready_at, outage_began) = match self.updated.replace(now) {
            Some(previous) => (now + self.load_balancer_delay, previous),
            None => (now, Mono(0)),
        };
        self.racks.retain(|name, _| gateways.contains_key(name.as_str()));
        let mut ended = Vec::new();
        for (name, ids) in gateways {
            let rack = self.racks.entry((*name).to_owned()).or_default();
            let ready_at = |id| rack.ready_at.get(id).copied().unwrap_or(new_ones_ready_at);
            rack.ready_at = ids.iter().map(|id| (*id, ready_at(id))).collect();
            if rack.ready_at.values().any(|ready_at| *ready_at <= now) {
                ended.extend(rack.outage_began.take().map(|began| (*name, began)));
            } else {
                rack.outage_began.get_or_insert(outage_began);
            }
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(30);

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    /// Updates every second. Each phase has its length and the gateways of one rack. Returns the outages.
    fn outages_of(phases: &[(u64, &[u128])]) -> Vec<(Mono, Mono)> {
        let (mut outages, mut found, mut second) = (RackOutages::new(DELAY), Vec::new(), 0);
        for (length, ids) in phases {
            let gateways = BTreeMap::from([("b", ids.iter().copied().map(Uuid::from_u128).collect())]);
            for _ in 0..*length {
                let ended = outages.update(at(second), &gateways);
                found.extend(ended.into_iter().map(|(_, began)| (began, at(second))));
                second += 1;
            }
        }
        found
    }

    #[test]
    fn an_outage_lasts_until_the_load_balancer_uses_the_new_gateway() {
        assert_eq!(
            outages_of(&[(101, &[1]), (99, &[]), (100, &[2])]),
            [(at(100), at(230))]
        );
    }

    #[test]
    fn a_restart_is_an_outage_even_if_the_metadata_always_has_a_gateway() {
        let phases: [(u64, &[u128]); 3] = [(100, &[1]), (1, &[1, 2]), (100, &[2])];
        assert_eq!(outages_of(&phases), [(at(100), at(130))]);
    }

    #[test]
    fn a_rack_that_keeps_a_ready_gateway_has_no_outage() {
        let phases: [(u64, &[u128]); 4] = [(5, &[1, 2]), (5, &[1]), (40, &[1, 3]), (100, &[3])];
        assert_eq!(outages_of(&phases), []);
    }

    #[test]
    fn a_gateway_that_crashes_after_each_start_does_not_end_the_outage() {
        let phases: [(u64, &[u128]); 5] = [(1, &[]), (20, &[1]), (20, &[2]), (20, &[3]), (100, &[4])];
        assert_eq!(outages_of(&phases), [(at(0), at(91))]);
    }
}
