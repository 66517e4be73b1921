//! Tests decoding with a schema registry, including slow and invalid responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures::stream;
use serde_json::json;
use strom_kafka_client::Properties;
use strom_records::{Batch, BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord};
use strom_tasks::Clock;
use strom_types::{Mono, WallMs};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::fake_cluster::{Records, start};
use super::{Browser, config};
use crate::messages::{DETAIL_LIMITS, Deserializer, Masks, Message, Search, SearchScope};
use crate::schemas::Schemas;
use crate::{Config, SchemaRegistry};

const PERSON: &str = r#"{"type": "record", "name": "people.Person", "fields": [
    {"name": "name", "type": "string"}, {"name": "email", "type": "string"}, {"name": "age", "type": "int"}]}"#;
const SHOP: &str = r#"syntax = "proto3"; message Order { int32 id = 1; } message Item { string name = 1; }"#;
/// Ann, a@b.example, 42, encoded with schema 7.
const ANN: &[u8] = b"\0\0\0\0\x07\x06Ann\x16a@b.example\x54";

#[derive(Clone, Default)]
struct Registry {
    requests: Arc<AtomicUsize>,
}

async fn schema(State(registry): State<Registry>, Path(id): Path<u32>, headers: HeaderMap) -> Response {
    registry.requests.fetch_add(1, Ordering::SeqCst);
    assert_eq!(headers[header::AUTHORIZATION], "Basic YW5uOnNlY3JldA==");
    match id {
        7 => json!({"schema": PERSON}).to_string().into_response(),
        8 => json!({"schema": "{\"title\": \"Note\"}", "schemaType": "JSON"})
            .to_string()
            .into_response(),
        // A redirect must not be followed.
        2 => (StatusCode::FOUND, [(header::LOCATION, "/schemas/ids/7")]).into_response(),
        3 => "<html>Welcome!</html>".into_response(),
        4 => " ".repeat(3 << 20).into_response(),
        // A response that never ends.
        5 => Body::from_stream(stream::unfold((), |()| async {
            sleep(Duration::from_millis(50)).await;
            Some((Ok::<_, std::io::Error>(Bytes::from_static(b" ")), ()))
        }))
        .into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

/// Starts the registry, and returns a configuration that uses it.
async fn config_with(registry: &Registry, bootstrap: &str) -> Config {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let pages = Router::new()
        .route("/schemas/ids/{id}", get(schema))
        .route(
            "/schemas/guids/61616161-6161-6161-6161-616161616161",
            get(|| async { json!({"schema": SHOP, "schemaType": "PROTOBUF"}).to_string() }),
        )
        .with_state(registry.clone());
    tokio::spawn(async move { axum::serve(listener, pages).await });
    let properties = Properties::parse("basic.auth.user.info=ann:secret");
    Config {
        schema_registry: SchemaRegistry::of(Some(&url), &properties).unwrap(),
        ..config(bootstrap)
    }
}

/// Records with these values, in partition 0 of `orders`.
fn values(values: &[&'static [u8]]) -> Records {
    let records = (1..)
        .zip(values)
        .map(|(time, value)| (time, &b"\0\0\0\0\0\0\0\x07"[..], *value));
    Records::from([(0, records.collect()), (1, Vec::new())])
}

#[tokio::test]
async fn values_are_decoded_and_searched() {
    let broker = start(values(&[ANN, b"\0\0\0\0\x08{\"n\":1}", ANN])).await;
    let registry = Registry::default();
    let mut browser = Browser::open(config_with(&registry, &broker.address).await);
    let (_, found) = browser.get("/api/topics/orders/messages?order=oldest").await;
    let value = &found["messages"][0]["value"];
    assert_eq!(
        (&value["format"], &value["text"], &value["schema"], &value["size"]),
        (
            &json!("avro"),
            &json!("{\"name\":\"Ann\",\"email\":\"a@b.example\",\"age\":42}"),
            &json!({"type": "avro", "name": "people.Person"}),
            &json!(ANN.len())
        )
    );
    // Schema ids start at 1, so this key is a number.
    assert_eq!(found["messages"][0]["key"]["format"], "long");
    let note = &found["messages"][1]["value"];
    assert_eq!(
        (&note["format"], &note["schema"]["name"]),
        (&json!("json"), &json!("Note"))
    );
    let (_, found) = browser
        .get("/api/topics/orders/messages?in=value&search=%22AGE%22:42")
        .await;
    assert_eq!(found["messages"].as_array().unwrap().len(), 2);
    assert_eq!(registry.requests.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn schema_ids_in_headers_are_used() {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp: 1,
        key: Some(&ANN[5..]),
        value: Some(b"\x0a\x03pen"),
        headers: &[
            (b"__key_schema_id", Some(&ANN[..5])),
            // A GUID, and the index of the second message type.
            (b"__value_schema_id", Some(b"\x01aaaaaaaaaaaaaaaa\x02\x02")),
        ],
    };
    builder.push(&record).unwrap();
    let batch = Batch::first_of(&builder.build().unwrap()).unwrap().unwrap();
    let record = batch
        .records(MAX_DECOMPRESSED_BYTES)
        .unwrap()
        .next()
        .unwrap()
        .unwrap();
    let broker = start(Records::new()).await;
    let registry = config_with(&Registry::default(), &broker.address)
        .await
        .schema_registry;
    let (clock, _hand) = Clock::manual(Mono(1), WallMs(1));
    let schemas = Arc::new(Schemas::new(registry.unwrap(), clock));
    let deserializer = Deserializer::new(Masks::new(Vec::new()).of_topic("orders"), Some(schemas));
    let message = Message::of(0, &record, &batch.header, &deserializer, DETAIL_LIMITS).await;
    assert_eq!(
        message.key.unwrap().text,
        r#"{"name":"Ann","email":"a@b.example","age":42}"#
    );
    assert_eq!(message.value.unwrap().text, r#"{"name":"pen"}"#);
    let search = Search::new(r#""age":42"#, SearchScope::Key, None);
    assert!(search.matches(&record, &deserializer).await);
}

#[tokio::test]
async fn decoded_fields_are_masked() {
    let broker = start(values(&[ANN, b"\0\0\0\0\x09\x06Ann\x16a@b.example\x54"])).await;
    let mut config = config_with(&Registry::default(), &broker.address).await;
    config.masks.push("orders:email".parse().unwrap());
    let mut browser = Browser::open(config);
    let (_, found) = browser.get("/api/topics/orders/messages").await;
    assert!(!found.to_string().contains("a@b"), "{found}");
    // Without its schema, the value stays hidden.
    assert_eq!(found["messages"][0]["value"]["format"], "hidden");
    let value = &found["messages"][1]["value"];
    assert_eq!(
        (&value["text"], &value["masked"]),
        (
            &json!("{\"name\":\"Ann\",\"email\":\"***\",\"age\":42}"),
            &json!(true)
        )
    );
    for (search, count) in [("a@b", 0), ("ann", 1)] {
        let path = format!("/api/topics/orders/messages?in=value&search={search}");
        let (_, found) = browser.get(&path).await;
        assert_eq!(found["messages"].as_array().unwrap().len(), count, "{search}");
    }
    let (status, _) = browser.get("/api/topics/orders/messages/0/0/value").await;
    assert_eq!(status, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn undecodable_values_are_shown_as_bytes_with_a_reason() {
    let broken: [(&[u8], &str); 6] = [
        (
            b"\0\0\0\0\x01\xff",
            "schema 1: the registry does not have this schema",
        ),
        (b"\0\0\0\0\x02\xff", "schema 2: the registry returned 302 Found"),
        (
            b"\0\0\0\0\x03\xff",
            "schema 3: the registry returned an invalid response",
        ),
        (b"\0\0\0\0\x04\xff", "schema 4: the schema is too large"),
        (b"\0\0\0\0\x05\xff", "schema 5: the registry did not respond"),
        (
            b"\0\0\0\0\x07\xff",
            "schema 7: the message does not match the schema",
        ),
    ];
    let broker = start(values(&broken.map(|(value, _)| value))).await;
    let mut browser = Browser::open(config_with(&Registry::default(), &broker.address).await);
    for (offset, (bytes, problem)) in broken.into_iter().enumerate() {
        let (_, message) = browser
            .get(&format!("/api/topics/orders/messages/0/{offset}"))
            .await;
        let value = &message["value"];
        assert_eq!(
            (&value["text"], &value["problem"]),
            (&json!(strom_schema_formats::hex(bytes)), &json!(problem))
        );
    }
}
