//! The clusters of a console. Each one has its own state, so that a cluster that hangs does not affect the others.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use strom_tasks::{Clock, Shutdown};
use tower::ServiceExt;

use crate::app::App;
use crate::config::Config;
use crate::error::{ApiError, ErrorKind};
use crate::oidc::{OidcConfig, SingleSignOn};
use crate::routes::routes;

/// The address of the cluster `test` is `clusters/test/`, with the same pages and API as at the root.
const PREFIX: &str = "/clusters/";

pub(crate) struct Clusters {
    /// The first one is also at the root.
    pub(crate) apps: Vec<Arc<App>>,
    routes: Vec<Router>,
    pub(crate) single_sign_on: Option<Arc<SingleSignOn>>,
}

impl Clusters {
    pub(crate) fn new(
        configs: Vec<Config>,
        oidc: Option<OidcConfig>,
        clock: &Clock,
        shutdown: &Shutdown,
    ) -> io::Result<Self> {
        check(&configs, oidc.is_some()).map_err(io::Error::other)?;
        let names: Arc<[String]> = configs.iter().map(|config| config.name.clone()).collect();
        let single_sign_on = oidc.map(|oidc| SingleSignOn::new(oidc, clock.clone()).map(Arc::new));
        let single_sign_on = single_sign_on.transpose().map_err(io::Error::other)?;
        let apps = configs.into_iter().map(|config| {
            let (names, single_sign_on) = (Arc::clone(&names), single_sign_on.clone());
            App::new(config, names, single_sign_on, clock.clone(), shutdown.child()).map(Arc::new)
        });
        let apps: Vec<Arc<App>> = apps.collect::<io::Result<_>>()?;
        Ok(Clusters {
            routes: apps.iter().map(routes).collect(),
            apps,
            single_sign_on,
        })
    }

    /// Ends expired logins, and frees what is cached for them.
    pub(crate) fn sweep(&self) {
        if let Some(single_sign_on) = &self.single_sign_on {
            single_sign_on.sweep();
        }
        self.apps.iter().for_each(|app| app.sweep());
    }

    pub(crate) fn routes(self: &Arc<Self>) -> Router {
        Router::new().fallback(serve).with_state(Arc::clone(self))
    }

    /// The routes of a cluster.
    fn routes_of(&self, name: &str) -> Option<&Router> {
        let at = self.apps.iter().position(|app| app.config.name == name)?;
        self.routes.get(at)
    }
}

fn check(configs: &[Config], has_provider: bool) -> Result<(), String> {
    let mut names = BTreeSet::new();
    for config in configs {
        let name = &config.name;
        if !names.insert(name) {
            return Err(format!("there are two clusters with the name {name}"));
        }
        if config.security.needs_token() && !has_provider {
            return Err(format!(
                "cluster {name}: users need an identity provider for sasl.mechanism=OAUTHBEARER; set it with --oidc-config"
            ));
        }
    }
    match names.is_empty() {
        true => Err("the console needs a cluster".to_owned()),
        false => Ok(()),
    }
}

/// Passes a request to the cluster that its path names.
async fn serve(State(clusters): State<Arc<Clusters>>, mut request: Request) -> Response {
    let uri = request.uri();
    let (routes, path) = match uri.path().strip_prefix(PREFIX) {
        None => (clusters.routes.first(), uri.path()),
        Some(rest) => {
            let (name, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            match clusters.routes_of(name) {
                // Relative links need the slash at the end.
                Some(_) if path.is_empty() => return redirect(&format!("{name}/")),
                None if path.starts_with("/api/") => return unknown_cluster(name),
                None => {
                    let up = "../".repeat(path.matches('/').count() + 1);
                    return redirect(&format!("{up}#/?missing={name}"));
                }
                routes => (routes, path),
            }
        }
    };
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let target = format!("{path}{query}").parse::<Uri>();
    let (Some(routes), Ok(target)) = (routes.cloned(), target) else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    *request.uri_mut() = target;
    let Ok(response) = routes.oneshot(request).await;
    response
}

fn redirect(location: &str) -> Response {
    (StatusCode::SEE_OTHER, [(header::LOCATION, location)]).into_response()
}

fn unknown_cluster(name: &str) -> Response {
    ApiError::new(ErrorKind::NotFound, format!("there is no cluster {name}")).into_response()
}
