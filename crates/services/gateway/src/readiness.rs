//! Reports a gateway as ready once a broker answers it. A gateway that cannot reach brokers must not replace others
//! that can.

use std::time::Duration;

use futures::FutureExt;
use futures::future::select_ok;
use strom_proto::v1;
use strom_telemetry::Probes;
use tokio::time::sleep;

use crate::gateway_state::GatewayState;

const ANSWER_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

/// Waits for the first reply of a broker. Until then, the readiness probe shows the reason.
pub(crate) async fn wait_for_broker(gateway: &GatewayState, probes: &Probes, component: &'static str) {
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
