//! Tests the API with a fake broker in the same process.

mod backup;
mod built_in_registry;
mod changes;
mod clients;
mod clusters;
mod connectors;
mod fake_cluster;
mod fake_connect;
mod fake_registry;
mod https;
mod identity_provider;
mod login;
mod messages;
mod mirrors;
mod reading;
mod schemas;
mod share_groups;
mod single_sign_on;
mod streams_groups;
mod subjects;
mod traffic;
mod transactions;
mod trash;

#[path = "../../cli/src/tests/fake_broker.rs"]
#[allow(dead_code)] // the CLI's tests use more of it
mod fake_broker;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header};
use serde_json::Value;
use strom_tasks::{Clock, Shutdown};
use tower::ServiceExt;

use crate::app::App;
use crate::clusters::Clusters;
use crate::{Config, OidcConfig, UserSecurity};

fn config(bootstrap: &str) -> Config {
    Config::new("default", bootstrap.parse().unwrap(), UserSecurity::default())
}

/// Stores cookies, like a browser.
#[derive(Clone)]
struct Browser {
    clusters: Arc<Clusters>,
    /// The first cluster.
    app: Arc<App>,
    pages: Router,
    /// The values by path and name.
    cookies: BTreeMap<(String, String), String>,
}

impl Browser {
    fn open(config: Config) -> Self {
        Self::open_at(config, &Clock::system())
    }

    fn open_at(config: Config, clock: &Clock) -> Self {
        Self::open_clusters(vec![config], None, clock)
    }

    fn open_clusters(configs: Vec<Config>, oidc: Option<OidcConfig>, clock: &Clock) -> Self {
        let clusters = Clusters::new(configs, oidc, clock, &Shutdown::new()).unwrap();
        let clusters = Arc::new(clusters);
        Browser {
            pages: clusters.routes(),
            app: Arc::clone(&clusters.apps[0]),
            clusters,
            cookies: BTreeMap::new(),
        }
    }

    async fn get(&mut self, path: &str) -> (StatusCode, Value) {
        self.send(Request::get(path).body(Body::empty()).unwrap()).await
    }

    async fn post(&mut self, path: &str, body: Value) -> (StatusCode, Value) {
        let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
        self.send(request.body(Body::from(body.to_string())).unwrap())
            .await
    }

    async fn send(&mut self, mut request: Request<Body>) -> (StatusCode, Value) {
        let path = request.uri().path().to_owned();
        let sent = self.cookies.iter().filter(|((of, _), _)| path.starts_with(of));
        let sent: Vec<String> = sent.map(|((_, name), value)| format!("{name}={value}")).collect();
        let headers = request.headers_mut();
        headers.insert(header::COOKIE, sent.join("; ").parse().unwrap());
        let response = self.pages.clone().oneshot(request).await.unwrap();
        for cookie in response.headers().get_all(header::SET_COOKIE) {
            self.store(cookie.to_str().unwrap(), &path);
        }
        let status = response.status();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Stores a cookie that the response for `path` has set.
    fn store(&mut self, cookie: &str, path: &str) {
        assert!(
            cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"),
            "{cookie}"
        );
        let mut parts = cookie.split("; ");
        let (name, value) = parts.next().unwrap().split_once('=').unwrap();
        let attributes: Vec<&str> = parts.collect();
        let explicit = attributes
            .iter()
            .find_map(|attribute| attribute.strip_prefix("Path="));
        let folder = &path[..path.rfind('/').unwrap()];
        let key = (explicit.unwrap_or(folder).to_owned(), name.to_owned());
        match attributes.contains(&"Max-Age=0") {
            true => self.cookies.remove(&key),
            false => self.cookies.insert(key, value.to_owned()),
        };
    }
}
