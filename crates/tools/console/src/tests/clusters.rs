//! Tests a console with several clusters.

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use serde_json::json;
use strom_tasks::{Clock, Shutdown};
use tower::ServiceExt;

use super::fake_broker::{Answer, FakeBroker};
use super::fake_cluster::{Records, start};
use super::{Browser, config};
use crate::clusters::Clusters;
use crate::{Config, Properties, UserSecurity};

fn named(name: &str, bootstrap: &str) -> Config {
    Config {
        name: name.to_owned(),
        ..config(bootstrap)
    }
}

#[tokio::test]
async fn a_cluster_that_hangs_does_not_affect_the_others() {
    let healthy = start(Records::new()).await;
    let hanging = FakeBroker::start(|_| Answer::Silence).await;
    let configs = vec![
        named("test", &healthy.address),
        named("old.one", &hanging.address),
    ];
    let mut browser = Browser::open_clusters(configs, None, &Clock::system());
    let (_, session) = browser.get("/clusters/old.one/api/session").await;
    assert_eq!(
        (&session["cluster"], &session["clusters"]),
        (&json!("old.one"), &json!(["test", "old.one"]))
    );
    let mut other = browser.clone();
    let waiting = tokio::spawn(async move { other.get("/clusters/old.one/api/topics").await });
    for path in ["/api/topics", "/clusters/test/api/topics?sort=name"] {
        let (status, topics) = browser.get(path).await;
        assert_eq!((status, &topics["total"]), (StatusCode::OK, &json!(2)), "{path}");
    }
    assert!(!waiting.is_finished());
    waiting.abort();
    let (status, summary) = browser.get("/clusters/test/api/summary").await;
    assert_eq!((status, &summary["brokers"]), (StatusCode::OK, &json!(2)));
    assert_eq!(summary["groups_behind"], 0);
    let (status, late) = browser.get("/clusters/old.one/api/summary").await;
    assert_eq!(
        (status, &late["error"]),
        (StatusCode::GATEWAY_TIMEOUT, &json!("timeout"))
    );
}

#[tokio::test]
async fn addresses_without_a_cluster_lead_to_the_list() {
    let mut browser = Browser::open(config("127.0.0.1:9"));
    let (status, error) = browser.get("/clusters/gone/api/topics").await;
    assert_eq!(
        (status, &error["error"]),
        (StatusCode::NOT_FOUND, &json!("not_found"))
    );
    for (path, location) in [
        ("/clusters/default", "default/"),
        ("/clusters/gone", "../#/?missing=gone"),
        ("/clusters/gone/", "../../#/?missing=gone"),
    ] {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let response = browser.pages.clone().oneshot(request).await.unwrap();
        assert_eq!(response.headers()[header::LOCATION], location, "{path}");
    }
    assert_eq!(browser.get("/clusters/default/").await.0, StatusCode::OK);
}

#[tokio::test]
async fn mistakes_in_the_configuration_are_explained() {
    let token = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n";
    let secured = Config {
        security: UserSecurity::of(&Properties::parse(token)).unwrap(),
        ..named("b", "127.0.0.1:9")
    };
    for (configs, reason) in [
        (
            vec![named("a", "127.0.0.1:9"), named("a", "127.0.0.1:9")],
            "two clusters with the name a",
        ),
        (vec![secured], "cluster b: users need an identity provider"),
    ] {
        let error = Clusters::new(configs, None, &Clock::system(), &Shutdown::new())
            .err()
            .unwrap();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
