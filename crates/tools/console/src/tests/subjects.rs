//! Tests the management of schemas.

use axum::http::StatusCode;
use serde_json::{Value, json};
use strom_kafka_client::Properties;
use strom_kafka_codec::ApiKey;

use super::fake_cluster::{Records, start};
use super::fake_registry::{FakeRegistry, ORDER};
use super::{Browser, config};
use crate::{Config, SchemaRegistry};

const WITH_VAT: &str = r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"},
    {"name": "vat", "type": "int"}]}"#;

fn config_with(bootstrap: &str, url: &str) -> Config {
    Config {
        schema_registry: SchemaRegistry::of(Some(url), &Properties::default()).unwrap(),
        allow_changes: Some(true),
        ..config(bootstrap)
    }
}

fn registration(schema: &str, execute: bool) -> Value {
    json!({"subject": "orders-value", "type": "avro", "schema": schema, "execute": execute})
}

#[tokio::test]
async fn subjects_are_listed_with_their_topics() {
    let broker = start(Records::new()).await;
    let url = FakeRegistry::default().start().await;
    let mut browser = Browser::open(config_with(&broker.address, &url));
    let (status, found) = browser.get("/api/subjects").await;
    assert_eq!((status, &found["total"]), (StatusCode::OK, &json!(2)), "{found}");
    assert_eq!(found["compatibility"], "BACKWARD");
    assert_eq!(
        found["items"],
        json!([
            {"subject": "orders-value", "topic": {"topic": "orders", "part": "value"}, "deleted": false, "type": "avro",
                "version": 1, "id": 100, "compatibility": null},
            {"subject": "shop.Order", "topic": null, "deleted": false, "type": "avro", "version": 1, "id": 100,
                "compatibility": null},
        ])
    );
    let (_, own) = browser.get("/api/topics/orders/subjects").await;
    assert_eq!(
        own["subjects"],
        json!([{"subject": "orders-value", "topic": "orders", "part": "value"}])
    );
    let (_, one) = browser.get("/api/subject?name=orders-value").await;
    assert_eq!(
        (&one["versions"], &one["compatibility"]),
        (
            &json!([{"version": 1, "deleted": false}]),
            &json!({"level": "BACKWARD", "inherited": true})
        )
    );
    let (_, version) = browser
        .get("/api/subject/version?name=orders-value&version=1")
        .await;
    assert_eq!((&version["schema"], &version["id"]), (&json!(ORDER), &json!(100)));
    let (status, _) = browser.get("/api/subject?name=gone").await;
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_schema_is_checked_before_it_is_registered() {
    for compares_one in [false, true] {
        let broker = start(Records::new()).await;
        let registry = FakeRegistry {
            compares_one,
            ..FakeRegistry::default()
        };
        let url = registry.start().await;
        let mut browser = Browser::open(config_with(&broker.address, &url));
        let (status, plan) = browser
            .post("/api/subject/register", registration(WITH_VAT, false))
            .await;
        assert_eq!(
            (status, &plan["compatible"]),
            (StatusCode::OK, &json!(false)),
            "{plan}"
        );
        assert_eq!(
            plan["reasons"][0]["reason"],
            "The new field vat has no default value."
        );
        let (_, known) = browser
            .post("/api/subject/register", registration(ORDER, false))
            .await;
        assert_eq!(
            (&known["version"], &known["compatible"]),
            (&json!(1), &json!(true))
        );
        assert!(registry.changes.lock().unwrap().is_empty());

        let with_default = WITH_VAT.replace(r#""int"}]"#, r#""int", "default": 0}]"#);
        let (status, done) = browser
            .post("/api/subject/register", registration(&with_default, true))
            .await;
        assert_eq!(status, StatusCode::OK, "{done}");
        assert_eq!((&done["version"], &done["id"]), (&json!(2), &json!(101)));
    }
}

#[tokio::test]
async fn transitive_levels_compare_with_the_oldest_of_many_versions() {
    for (level, own_level, is_compatible) in [
        ("BACKWARD", None, true),
        ("BACKWARD_TRANSITIVE", None, false),
        ("BACKWARD_TRANSITIVE", Some("NONE"), false),
    ] {
        let broker = start(Records::new()).await;
        let registry = FakeRegistry {
            compares_one: true,
            level: Some(level),
            own_level,
            ..FakeRegistry::default()
        };
        let url = registry.start().await;
        let mut versions = vec![format!("{WITH_VAT} "); 100];
        versions[0] = ORDER.to_owned();
        registry
            .subjects
            .lock()
            .unwrap()
            .insert("orders-value".to_owned(), versions);
        let mut browser = Browser::open(config_with(&broker.address, &url));
        let (_, plan) = browser
            .post("/api/subject/register", registration(WITH_VAT, false))
            .await;
        assert_eq!(plan["compatible"], is_compatible, "{level}: {plan}");
    }
}

#[tokio::test]
async fn levels_are_set_and_subjects_deleted() {
    let broker = start(Records::new()).await;
    let registry = FakeRegistry::default();
    let url = registry.start().await;
    let mut config = config_with(&broker.address, &url);
    let mut browser = Browser::open(config.clone());
    let level = |level: Value| json!({"subject": "orders-value", "level": level, "execute": true});
    let deletion = |permanent: bool, execute: bool| json!({"subject": "orders-value", "version": null, "permanent": permanent, "execute": execute});
    browser
        .post("/api/subject/compatibility", level(json!("FULL")))
        .await;
    browser
        .post("/api/subject/compatibility", level(json!(null)))
        .await;
    let (_, plan) = browser.post("/api/subject/delete", deletion(false, false)).await;
    assert_eq!(
        plan,
        json!({"executed": false, "versions": [1], "referenced_by": []})
    );
    let (status, _) = browser.post("/api/subject/delete", deletion(true, true)).await;
    assert_eq!(status, StatusCode::CONFLICT, "it is not deleted yet");
    browser.post("/api/subject/delete", deletion(false, true)).await;
    browser.post("/api/subject/delete", deletion(true, true)).await;
    let expected = [
        "PUT /config/orders-value",
        "DELETE /config/orders-value",
        "DELETE /subjects/orders-value?permanent=false",
        "DELETE /subjects/orders-value?permanent=true",
    ];
    assert_eq!(*registry.changes.lock().unwrap(), expected);

    config.allow_changes = None;
    let mut read_only = Browser::open(config);
    for (path, body) in [
        ("compatibility", level(json!("FULL"))),
        ("delete", deletion(false, true)),
        ("register", registration(ORDER, true)),
    ] {
        let (status, refused) = read_only.post(&format!("/api/subject/{path}"), body).await;
        assert_eq!(
            (status, &refused["error"]),
            (StatusCode::FORBIDDEN, &json!("read_only")),
            "{path}"
        );
    }
    assert_eq!(registry.changes.lock().unwrap().len(), expected.len());
}

#[tokio::test]
async fn nothing_is_produced_with_a_schema_that_has_rules_for_writing() {
    let rule = |mode: Value, disabled: bool| json!([{"name": "hideId", "mode": mode, "disabled": disabled}]);
    for (rule_set, is_produced) in [
        (json!({"domainRules": rule(json!("WRITEREAD"), false)}), false),
        (json!({"domainRules": rule(json!("WRITE"), false)}), false),
        (json!({"encodingRules": rule(Value::Null, false)}), false),
        (json!({"domainRules": rule(json!("WRITE"), true)}), true),
        (json!({"domainRules": rule(json!("READ"), false)}), true),
        (json!({"migrationRules": rule(json!("UPGRADE"), false)}), true),
    ] {
        let broker = start(Records::new()).await;
        let registry = FakeRegistry {
            rule_set,
            ..FakeRegistry::default()
        };
        let mut browser = Browser::open(config_with(&broker.address, &registry.start().await));
        let value = json!({"registered": {"json": r#"{"id": 1}"#, "subject": "orders-value"}});
        let message = json!({"partition": 0, "value": value});
        let (_, result) = browser.post("/api/topics/orders/messages", message).await;
        assert_eq!(
            broker.count(ApiKey::Produce),
            usize::from(is_produced),
            "{result}"
        );
        assert_eq!(result.to_string().contains("(hideId)"), !is_produced, "{result}");
    }
}

#[tokio::test]
async fn a_preview_warns_about_an_ambiguous_record() {
    let broker = start(Records::new()).await;
    let registry = FakeRegistry::default();
    let record = |name: &str| json!({"type": "record", "name": name, "fields": []});
    let events = json!([record("Placed"), record("Cancelled")]).to_string();
    registry
        .subjects
        .lock()
        .unwrap()
        .insert("events".to_owned(), vec![events]);
    let mut browser = Browser::open(config_with(&broker.address, &registry.start().await));
    for (json, has_warning) in [("{}", true), (r#"{"Cancelled": {}}"#, false)] {
        let value = json!({"registered": {"json": json, "subject": "events"}});
        let message = json!({"partition": 0, "value": value, "execute": false});
        let (status, result) = browser.post("/api/topics/orders/messages", message).await;
        assert_eq!(
            (status, result["warnings"].is_array()),
            (StatusCode::OK, has_warning),
            "{result}"
        );
    }
}

#[tokio::test]
async fn a_level_is_only_removed_if_the_subject_has_no_other_settings() {
    let broker = start(Records::new()).await;
    let rules = json!({"domainRules": [{"name": "hideId"}]});
    for (rule_set, is_removed) in [(rules, false), (Value::Null, true)] {
        let registry = FakeRegistry {
            own_level: Some("FULL"),
            rule_set,
            ..FakeRegistry::default()
        };
        let mut browser = Browser::open(config_with(&broker.address, &registry.start().await));
        for execute in [false, true] {
            let removal = json!({"subject": "orders-value", "level": null, "execute": execute});
            let (status, result) = browser.post("/api/subject/compatibility", removal).await;
            assert_eq!(status.is_success(), is_removed, "{result}");
            assert_eq!(
                result.to_string().contains("(overrideRuleSet)"),
                !is_removed,
                "{result}"
            );
        }
        assert_eq!(registry.changes.lock().unwrap().len(), usize::from(is_removed));
    }
}
