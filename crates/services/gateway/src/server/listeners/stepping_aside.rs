//! Closes the ports when the gateway steps aside, and opens them when it returns.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use strom_links::GatewayStance;
use strom_tasks::Shutdown;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Listeners;
use crate::server::bound_listener::BoundListener;

/// A gateway that has stepped aside refuses connections for this time, which makes most clients leave. Then it dismisses the
/// others for long enough that each one tries again.
const REFUSAL: Duration = Duration::from_millis(500);
const DISMISSAL: Duration = Duration::from_secs(2);

impl Listeners {
    /// All ports are closed while the gateway has stepped aside, except during the dismissal.
    pub(crate) async fn run(
        self,
        mut listeners: Vec<BoundListener>,
        mut stance: watch::Receiver<GatewayStance>,
        shutdown: Shutdown,
    ) {
        let this = Arc::new(self);
        loop {
            let reopened: Vec<_> = listeners.iter().map(BoundListener::reopened).collect();
            let of_kafka = listeners.iter().filter(|listener| !listener.serves_schemas);
            let for_dismissal = join_all(of_kafka.map(BoundListener::reopened));
            let stop = shutdown.child();
            let mut served = pin!(this.clone().listen(listeners, stop.clone(), false));
            tokio::select! {
                () = &mut served => return,
                true = async { stance.wait_for(is_aside).await.is_ok() } => stop.trigger("the gateway steps aside"),
            }
            tokio::join!(
                served,
                this.clone()
                    .dismiss(for_dismissal, stance.clone(), shutdown.child())
            );
            let returned = async {
                let _ = stance.wait_for(|stance| !is_aside(stance)).await;
                join_all(reopened).await
            };
            listeners = tokio::select! {
                () = shutdown.cancelled() => return,
                listeners = returned => listeners,
            };
        }
    }

    /// Ends early if the gateway returns.
    async fn dismiss(
        self: Arc<Self>,
        reopened: impl Future<Output = Vec<BoundListener>>,
        mut stance: watch::Receiver<GatewayStance>,
        stop: Shutdown,
    ) {
        let ended = async {
            tokio::select! {
                () = stop.cancelled() => {}
                () = sleep(REFUSAL + DISMISSAL) => {}
                () = stance.wait_for(|stance| !is_aside(stance)).map(drop) => {}
            }
            stop.trigger("the clients are dismissed");
        };
        let served = async {
            tokio::select! {
                () = stop.cancelled() => {}
                listeners = sleep(REFUSAL).then(|()| reopened) => self.listen(listeners, stop.clone(), true).await,
            }
        };
        tokio::join!(ended, served);
    }
}

fn is_aside(stance: &GatewayStance) -> bool {
    *stance == GatewayStance::SteppedAside
}
