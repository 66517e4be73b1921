//! Tests changes, read-only consoles and requests from other sites.

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use serde_json::{Value, json};
use strom_kafka_codec::ApiKey;

use super::fake_cluster::{Records, start};
use super::{Browser, config};

fn records() -> Records {
    let records = |count| vec![(1, b"k".as_slice(), b"v".as_slice()); count];
    Records::from([(0, records(3)), (1, records(2))])
}

/// Resets the group `audit`, which has a committed offset in only one of the two partitions of `orders`.
fn reset(execute: bool) -> Value {
    json!({"group": "audit", "topics": null, "to": "latest", "execute": execute})
}

#[tokio::test]
async fn a_redrive_needs_a_dead_letter_topic_and_permission() {
    let broker = start(records()).await;
    let mut browser = Browser::open(config(&broker.address));
    for (execute, expected) in [(false, "not_found"), (true, "read_only")] {
        let request = json!({"group": "audit", "execute": execute});
        let (_, refused) = browser.post("/api/group/redrive", request).await;
        assert_eq!(refused["error"], expected, "{refused}");
    }
}

#[tokio::test]
async fn a_reset_has_a_dry_run_and_needs_permission() {
    let broker = start(records()).await;
    let mut browser = Browser::open(config(&broker.address));
    let (status, plan) = browser.post("/api/group/reset", reset(false)).await;
    assert_eq!(status, StatusCode::OK, "{plan}");
    assert_eq!(
        plan,
        json!({"executed": false, "partitions": [
            {"topic": "orders", "partition": 0, "before": 1, "after": 3, "lag": 0},
            {"topic": "orders", "partition": 1, "before": null, "after": 2, "lag": 0},
        ]})
    );
    let shift = json!({"group": "audit", "topics": null, "to": {"shift": -1}});
    let (_, plan) = browser.post("/api/group/reset", shift).await;
    assert_eq!(
        plan["partitions"],
        json!([{"topic": "orders", "partition": 0, "before": 1, "after": 0, "lag": 3}]),
        "a partition without a committed offset cannot be shifted"
    );
    // Without a login, the console is read-only by default.
    let (status, refused) = browser.post("/api/group/reset", reset(true)).await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::FORBIDDEN, &json!("read_only"))
    );
    assert_eq!(broker.count(ApiKey::OffsetCommit), 0);

    let mut config = config(&broker.address);
    config.allow_changes = Some(true);
    let (status, done) = Browser::open(config).post("/api/group/reset", reset(true)).await;
    assert_eq!((status, &done["executed"]), (StatusCode::OK, &json!(true)));
    assert_eq!(broker.count(ApiKey::OffsetCommit), 1);
}

#[tokio::test]
async fn a_read_only_console_refuses_all_changes() {
    let broker = start(records()).await;
    let mut browser = Browser::open(config(&broker.address));
    for path in [
        "topics/orders/delete",
        "topics/orders/messages",
        "group/delete",
        "reassignments/cancel",
        "brokers/1/cordon",
        "users",
        "users/delete",
        "acls",
        "acls/delete",
        "quotas",
    ] {
        let (status, refused) = browser.post(&format!("/api/{path}"), json!({})).await;
        assert_eq!(
            (status, &refused["error"]),
            (StatusCode::FORBIDDEN, &json!("read_only")),
            "{path}"
        );
    }
}

#[tokio::test]
async fn deleting_records_has_a_dry_run_and_needs_permission() {
    let broker = start(records()).await;
    let mut browser = Browser::open(config(&broker.address));
    let path = "/api/topics/orders/delete-records";
    let (status, plan) = browser.post(path, json!({"before": "end"})).await;
    assert_eq!(status, StatusCode::OK, "{plan}");
    assert_eq!(
        plan,
        json!({"executed": false, "partitions": [
            {"partition": 0, "start": 0, "new_start": 3, "end": 3, "error": null},
            {"partition": 1, "start": 0, "new_start": 2, "end": 2, "error": null},
        ]})
    );
    let (_, plan) = browser
        .post(path, json!({"before": {"offset": 1}, "partitions": [1]}))
        .await;
    assert_eq!(plan["partitions"].as_array().unwrap().len(), 1);
    assert_eq!(plan["partitions"][0]["new_start"], 1);
    let (_, plan) = browser.post(path, json!({"before": {"time": 2}})).await;
    assert_eq!(plan["partitions"][0]["new_start"], 3, "all records are older");
    let (status, refused) = browser
        .post(path, json!({"before": "end", "partitions": [7]}))
        .await;
    assert_eq!(
        (status, &refused["field"]),
        (StatusCode::NOT_FOUND, &json!("partitions"))
    );
    let (status, refused) = browser
        .post(path, json!({"before": "end", "execute": true}))
        .await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::FORBIDDEN, &json!("read_only"))
    );
    assert_eq!(broker.count(ApiKey::DeleteRecords), 0);

    let mut config = config(&broker.address);
    config.allow_changes = Some(true);
    let change = json!({"before": {"offset": 2}, "execute": true});
    let (status, done) = Browser::open(config).post(path, change).await;
    assert_eq!(status, StatusCode::OK, "{done}");
    assert_eq!(done["partitions"][0]["new_start"], 2);
    // The fake broker refuses to delete records of partition 1.
    let refused = &done["partitions"][1];
    assert_eq!(refused["new_start"], 0);
    assert!(
        refused["error"].as_str().unwrap().contains("POLICY_VIOLATION"),
        "{refused}"
    );
}

#[tokio::test]
async fn requests_from_other_sites_are_refused() {
    let broker = start(records()).await;
    let mut config = config(&broker.address);
    config.allow_changes = Some(true);
    let mut browser = Browser::open(config);
    let post = || Request::post("/api/group/reset").header(header::CONTENT_TYPE, "application/json");
    let body = || Body::from(reset(true).to_string());
    for request in [
        post().header("sec-fetch-site", "cross-site").body(body()),
        post()
            .header("origin", "http://evil.example")
            .header("host", "localhost:8080")
            .body(body()),
        // DNS rebinding: another site's name resolves to this address.
        post()
            .header("origin", "http://evil.example")
            .header("host", "evil.example")
            .body(body()),
    ] {
        let (status, refused) = browser.send(request.unwrap()).await;
        assert_eq!(
            (status, &refused["error"]),
            (StatusCode::FORBIDDEN, &json!("foreign_site"))
        );
    }
    // An HTML form can send this without a CORS preflight.
    let form = Request::post("/api/group/reset")
        .header(header::CONTENT_TYPE, "text/plain")
        .body(body());
    assert_eq!(browser.send(form.unwrap()).await.0, StatusCode::BAD_REQUEST);
    assert_eq!(broker.count(ApiKey::OffsetCommit), 0);
}

#[tokio::test]
async fn pages_have_a_strict_content_security_policy() {
    let browser = Browser::open(config("127.0.0.1:9"));
    let request = Request::get("/").body(Body::empty()).unwrap();
    let response = tower::ServiceExt::oneshot(browser.pages, request).await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    let policy = response.headers()[header::CONTENT_SECURITY_POLICY]
        .to_str()
        .unwrap();
    assert!(policy.contains("frame-ancestors 'none'") && policy.starts_with("default-src 'none'"));
    assert_eq!(
        response.headers()[header::CONTENT_TYPE],
        "text/html; charset=utf-8"
    );
}
