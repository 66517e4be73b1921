//! The HTTP server of the console.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use futures::future::join_all;
use strom_tasks::{Clock, Shutdown};
use tokio::net::TcpListener;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::app::App;
use crate::clusters::Clusters;
use crate::config::Config;
use crate::connections::Connections;
use crate::oidc::OidcConfig;
use crate::tls::{ConsoleTls, Https};

const SWEEP_INTERVAL: Duration = Duration::from_secs(20);
/// How often to look for tokens that expire soon. Some providers issue tokens for one minute.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// Time between two samples of the history.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// In large clusters, samples are less frequent: the pause is this many times as long as the last sample took.
const PAUSE_BY_COST: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long open requests may take after the shutdown has begun.
const GRACE: Duration = Duration::from_secs(3);

/// A console that is ready to serve.
#[derive(Debug)]
pub struct Console {
    /// At least one. The first one is also served at the root.
    pub clusters: Vec<Config>,
    /// The identity provider for single sign-on.
    pub oidc: Option<OidcConfig>,
    /// Without it, the console serves HTTP.
    pub tls: Option<ConsoleTls>,
    pub clock: Clock,
}

impl Console {
    /// Serves on `listener` until the shutdown. The console also starts without the clusters. Its pages then report that
    /// they are unreachable.
    pub async fn run(self, listener: TcpListener, shutdown: Shutdown) -> io::Result<()> {
        if self.tls.is_some() && self.oidc.as_ref().is_some_and(|oidc| !oidc.returns_to_https()) {
            return Err(io::Error::other(
                "oidc.redirect.url must start with https://, because the console has a TLS certificate",
            ));
        }
        let address = listener.local_addr()?;
        if self.exposes_logins(address.ip()) {
            tracing::warn!(
                %address,
                "logins travel in clear text unless a proxy adds TLS; set --tls-certificate and --tls-key"
            );
        }
        let clusters = Clusters::new(self.clusters, self.oidc, &self.clock, &shutdown)?;
        let clusters = Arc::new(clusters);
        let mut routes = clusters.routes();
        if let Some(tls) = &self.tls {
            routes = routes.layer(Extension(Https));
            tokio::spawn(tls.clone().watch(shutdown.clone()));
        }
        let stop = shutdown.clone();
        let served = axum::serve(Connections::new(listener, self.tls), routes)
            .with_graceful_shutdown(async move { stop.cancelled().await });
        let served = async { served.await };
        let recorded = join_all(clusters.apps.iter().map(|app| Box::pin(record(app))));
        tokio::select! {
            result = served => result,
            () = sweep(&clusters) => Ok(()),
            () = Box::pin(renew(&clusters)) => Ok(()),
            _ = recorded => Ok(()),
            () = async { shutdown.cancelled().await; sleep(GRACE).await } => Ok(()),
        }
    }

    /// Whether other machines can log in at this address without TLS. The address for single sign-on can show that a proxy
    /// adds it.
    pub(crate) fn exposes_logins(&self, address: IpAddr) -> bool {
        let has_logins =
            self.oidc.is_some() || self.clusters.iter().any(|config| config.security.needs_login());
        let has_tls = self.tls.is_some() || self.oidc.as_ref().is_some_and(OidcConfig::returns_to_https);
        has_logins && !has_tls && !address.is_loopback()
    }
}

async fn sweep(clusters: &Clusters) {
    let mut tick = interval(SWEEP_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        clusters.sweep();
    }
}

/// Renews the tokens of users with single sign-on.
async fn renew(clusters: &Clusters) {
    loop {
        sleep(RENEWAL_INTERVAL).await;
        if let Some(single_sign_on) = &clusters.single_sign_on {
            single_sign_on.renew_tokens().await;
        }
    }
}

/// Records the history of a cluster for all browsers, also while no page is open.
async fn record(app: &App) {
    loop {
        let begun = app.clock.mono();
        let pause = match app.record_sample().await {
            Ok(()) => app.clock.mono().since(begun) * PAUSE_BY_COST,
            Err(error) => {
                tracing::debug!(cluster = app.config.name, %error, "cannot sample the cluster");
                SAMPLE_INTERVAL
            }
        };
        sleep(pause.clamp(SAMPLE_INTERVAL, PAUSE_MAX)).await;
    }
}
