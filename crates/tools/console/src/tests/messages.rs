//! Tests filters, formats, and messages that users write or send again.

use axum::http::StatusCode;
use serde_json::{Value, json};
use strom_kafka_client::produce::partitioner::partition_of;
use strom_kafka_codec::ApiKey;

use super::fake_cluster::{Records, start};
use super::{Browser, config};

fn records() -> Records {
    let first: &[(i64, &[u8], &[u8])] = &[
        (
            10,
            b"\0\0\0\0\0\0\x13\x87",
            br#"{"total": 500, "customer": "frank"}"#,
        ),
        (30, b"bob", br#"{"total": 40, "customer": "frank"}"#),
        (50, b"ann", b"\x81\xa5total\xcd\x02\x58"),
    ];
    let second: &[(i64, &[u8], &[u8])] = &[(20, b"cat", br#"{"total": 900}"#), (40, b"dan", b"\x0a\x04Oslo")];
    Records::from([(0, first.to_vec()), (1, second.to_vec())])
}

async fn find(browser: &mut Browser, query: &str) -> (StatusCode, Value) {
    let query = query
        .replace(' ', "+")
        .replace('"', "%22")
        .replace('<', "%3C")
        .replace('>', "%3E");
    browser.get(&format!("/api/topics/orders/messages?{query}")).await
}

fn times(found: &Value) -> Vec<i64> {
    let messages = found["messages"].as_array().unwrap().iter();
    messages
        .map(|message| message["time"].as_i64().unwrap())
        .collect()
}

#[tokio::test]
async fn messages_are_filtered_by_field_and_time() {
    let broker = start(records()).await;
    let mut browser = Browser::open(config(&broker.address));
    for (query, expected) in [
        ("filter=total > 490", vec![50, 20, 10]),
        ("filter=total > 490 and customer = \"frank\"", vec![10]),
        ("filter=key = 4999", vec![10]),
        ("search=frank&filter=total < 50", vec![30]),
        ("since=20&until=50", vec![40, 30, 20]),
        ("since=20&until=50&order=oldest&limit=1", vec![20]),
        ("since=60", vec![]),
    ] {
        let (status, found) = find(&mut browser, query).await;
        assert_eq!(status, StatusCode::OK, "{found}");
        assert_eq!(times(&found), expected, "{query}");
    }
    let (_, first) = find(&mut browser, "since=20&until=50&limit=2").await;
    let cursor = first["cursor"].as_str().unwrap();
    let (_, rest) = find(&mut browser, &format!("since=20&until=50&cursor={cursor}")).await;
    assert_eq!((times(&rest), &rest["end"]), (vec![20], &json!(true)));
    let (status, mistake) = find(&mut browser, "filter=total > and").await;
    assert_eq!(
        (status, &mistake["field"], &mistake["position"]),
        (StatusCode::BAD_REQUEST, &json!("filter"), &json!(8))
    );
}

#[tokio::test]
async fn formats_can_be_selected() {
    let broker = start(records()).await;
    let mut browser = Browser::open(config(&broker.address));
    let (_, number) = browser.get("/api/topics/orders/messages/0/0").await;
    assert_eq!(
        (&number["key"]["format"], &number["key"]["text"]),
        (&json!("long"), &json!("4999"))
    );
    let (_, bytes) = browser
        .get("/api/topics/orders/messages/0/0?key_format=hex")
        .await;
    assert_eq!(bytes["key"]["text"], "0000000000001387");
    let place = "syntax = \"proto3\"; message Place { string city = 1; }";
    let upload = |text: &str| json!({"type": "protobuf", "files": [{"name": "", "text": text}]});
    let (status, uploaded) = browser.post("/api/uploaded-schemas", upload(place)).await;
    assert_eq!(
        (status, &uploaded["message_types"]),
        (StatusCode::OK, &json!(["Place"]))
    );
    let format = format!("value_format=protobuf:{}:Place", uploaded["id"].as_str().unwrap());
    let (_, found) = find(&mut browser, &format!("filter=city = \"Oslo\"&{format}")).await;
    assert_eq!(times(&found), [40]);
    assert_eq!(found["messages"][0]["value"]["text"], "{\"city\":\"Oslo\"}");
    let (status, refused) = find(&mut browser, "value_format=avro:0123").await;
    assert_eq!(
        (status, &refused["field"]),
        (StatusCode::NOT_FOUND, &json!("value_format"))
    );
    let (status, refused) = browser.post("/api/uploaded-schemas", upload("message")).await;
    assert_eq!(
        (status, &refused["field"]),
        (StatusCode::BAD_REQUEST, &json!("schema"))
    );
}

#[tokio::test]
async fn messages_are_written_and_sent_again() {
    let broker = start(records()).await;
    let mut config = config(&broker.address);
    let path = "/api/topics/billing/messages";
    let again = |execute: bool| {
        json!({"source": {"topic": "orders", "partition": 0, "offset": 0}, "key": "original", "value": "original",
            "execute": execute})
    };
    let mut reader = Browser::open(config.clone());
    let (_, plan) = reader.post(path, again(false)).await;
    assert_eq!(
        plan,
        json!({"executed": false, "partition": 0, "offset": null, "size": 43})
    );
    let (status, refused) = reader.post(path, again(true)).await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::FORBIDDEN, &json!("read_only"))
    );
    assert_eq!(broker.count(ApiKey::Produce), 0);

    config.allow_changes = Some(true);
    let mut browser = Browser::open(config.clone());
    let (_, written) = browser.post(path, again(true)).await;
    assert_eq!(
        written,
        json!({"executed": true, "partition": 0, "offset": 7, "size": 43})
    );
    let formatted = |text| json!({"key": {"formatted": {"text": text, "format": "long"}}, "execute": false});
    let (_, plan) = browser.post(path, formatted("4999")).await;
    assert_eq!(plan["size"], 8);
    let (status, mistake) = browser.post(path, formatted("4999.5")).await;
    assert_eq!(
        (status, &mistake["field"]),
        (StatusCode::BAD_REQUEST, &json!("key"))
    );
    let registered = json!({"value": {"registered": {"json": "{}", "subject": "billing-value"}}});
    let (status, refused) = browser.post(path, registered).await;
    assert_eq!(
        (status, &refused["field"]),
        (StatusCode::NOT_IMPLEMENTED, &json!("value"))
    );
    assert_eq!(broker.count(ApiKey::Produce), 1);

    config.masks.push("orders:customer".parse().unwrap());
    let (status, refused) = Browser::open(config).post(path, again(true)).await;
    assert_eq!(
        (status, &refused["error"]),
        (StatusCode::FORBIDDEN, &json!("forbidden"))
    );
}

#[tokio::test]
async fn a_message_that_is_sent_again_stays_in_its_partition() {
    // One of these is not where Java's partitioner would put it.
    let same_key = |partition| (partition, vec![(10, &b"ann"[..], &b"1"[..])]);
    let broker = start(Records::from([same_key(0), same_key(1)])).await;
    let mut browser = Browser::open(config(&broker.address));
    let mut plan = async |from: i32, key: Value, to: Option<i32>| {
        let source = json!({"topic": "orders", "partition": from, "offset": 0});
        let body = json!({"source": source, "key": key, "partition": to, "execute": false});
        browser.post("/api/topics/orders/messages", body).await.1
    };
    for from in [0, 1] {
        for key in [json!("original"), json!({"text": "ann"})] {
            let same = plan(from, key, None).await;
            assert_eq!(
                (&same["partition"], &same["warnings"]),
                (&json!(from), &Value::Null)
            );
        }
        let other_key = plan(from, json!({"text": "bob"}), None).await;
        assert_eq!(other_key["partition"], partition_of(b"bob", 2));
    }
    let moved = plan(0, json!("original"), Some(1)).await;
    assert_eq!(moved["partition"], 1);
    assert!(
        moved["warnings"][0]
            .as_str()
            .unwrap()
            .starts_with("The original is in partition 0.")
    );
}
