//! Lets a gateway step aside while it has lost the cluster, so that its clients move to another one.

use std::future::pending;
use std::time::Duration;

use itertools::Itertools;
use strom_links::{GatewayStance, LinkReport};
use strom_proto::v1::link_problem::State;
use tokio::sync::watch;
use tracing::{info, warn};
use uuid::Uuid;

use crate::gateway_state::GatewayState;

/// How long a gateway that returns waits for the brokers' metadata. Without a quorum, it may never arrive.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
const PEERS_NAMED_MAX: usize = 6;

/// Keeps `stance` up to date. `own` is the id of this gateway.
pub(crate) async fn follow(gateway: &GatewayState, own: Uuid, stance: &watch::Sender<GatewayStance>) -> ! {
    let (metadata, mut reports) = (gateway.metadata(), gateway.controller().links().report());
    let mut changes = metadata.changes();
    loop {
        let report = reports.borrow_and_update().clone();
        let has_alternative = metadata.peek().gateways().any(|other| other.id != own);
        let next = GatewayStance::new(&report, has_alternative);
        if next != *stance.borrow() {
            if next == GatewayStance::Serving {
                metadata.set_committed(report.metadata_offset);
                metadata.wait_for(report.metadata_offset, CATCH_UP_MAX).await;
                info!("the gateway is in contact with the brokers again");
            } else {
                let closes_ports = next == GatewayStance::SteppedAside;
                warn!(closes_ports, "the gateway has {}", lost_contact(&report));
            }
            stance.send_replace(next);
        }
        tokio::select! {
            Ok(()) = reports.changed() => {}
            Ok(()) = changes.changed(), if report.has_lost_brokers => {}
            else => pending::<!>().await,
        }
    }
}

/// Describes why a gateway does not serve.
pub(crate) fn lost_contact(report: &LinkReport) -> String {
    let bad = report
        .problems
        .iter()
        .filter(|problem| !matches!(problem.state(), State::Bypassed | State::Flapping));
    let mut endpoints = bad.filter_map(|problem| Some(&problem.peer.as_ref()?.endpoint));
    let named = endpoints.by_ref().take(PEERS_NAMED_MAX).join(", ");
    let cause = "no contact with a broker that has a lease";
    match endpoints.count() {
        _ if named.is_empty() => cause.to_owned(),
        0 => format!("{cause}; no answer in time from {named}"),
        more => format!("{cause}; no answer in time from {named} and {more} more"),
    }
}
