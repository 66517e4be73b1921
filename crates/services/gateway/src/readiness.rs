//! Reports a gateway as ready while it is in contact with brokers. A gateway that cannot reach them must not replace
//! others that can.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use futures::future::select_ok;
use strom_links::GatewayStance;
use strom_proto::v1;
use strom_telemetry::Probes;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::info;

use crate::gateway_state::GatewayState;
use crate::stance::lost_contact;

const ANSWER_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) async fn report(
    gateway: &GatewayState,
    probes: &Probes,
    component: &'static str,
    mut stance: watch::Receiver<GatewayStance>,
) -> ! {
    wait_for_broker(gateway, probes, component).await;
    info!("gateway is ready");
    let mut links = gateway.controller().links().report();
    loop {
        let current = *stance.borrow_and_update();
        let reason = lost_contact(&links.borrow_and_update());
        match current {
            GatewayStance::Serving => probes.set_ready(component),
            GatewayStance::LastResort => probes.set_degraded(component, reason),
            GatewayStance::SteppedAside => probes.set_not_ready(component, reason),
        }
        tokio::select! {
            Ok(()) = stance.changed() => {}
            Ok(()) = links.changed(), if current != GatewayStance::Serving => {}
            else => pending::<!>().await,
        }
    }
}

/// Waits for the first reply of a broker. Until then, the readiness probe shows the reason.
async fn wait_for_broker(gateway: &GatewayState, probes: &Probes, component: &'static str) {
    loop {
        let image = gateway.metadata().image();
        let live = image.live_brokers();
        let asked = live
            .filter_map(|broker| gateway.brokers().get(&image, broker.id))
            .map(|broker| {
                async move {
                    let anything = v1::AwaitMetadataRequest::default();
                    let answer = broker.control(ANSWER_MAX, |mut stub| async move {
                        stub.await_metadata(anything).await
                    });
                    answer
                        .await
                        .map_err(|error| format!("broker {} does not answer: {error}", broker.id))
                }
                .boxed()
            });
        let asked: Vec<_> = asked.collect();
        let reason = if asked.is_empty() {
            "no broker is live".to_owned()
        } else {
            match select_ok(asked).await {
                Ok(_) => return,
                Err(reason) => reason,
            }
        };
        probes.set_not_ready(component, reason);
        sleep(PAUSE).await;
    }
}
