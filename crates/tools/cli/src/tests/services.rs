//! `strom schema` and `strom connector` against services in the test process.

#[path = "../../../console/src/tests/fake_connect.rs"]
mod fake_connect;
#[path = "../../../console/src/tests/fake_registry.rs"]
pub(super) mod fake_registry;

use std::fs;

use serde_json::{Value, json};

use self::fake_connect::FakeConnect;
use self::fake_registry::{FakeRegistry, ORDER};
use super::{CommandResult, parse_words, run};
use crate::ExitCode;

async fn strom(line: &str) -> CommandResult {
    run(parse_words(line).unwrap_or_else(|error| panic!("{error}")), "").await
}

#[tokio::test]
async fn schemas_are_listed_and_printed() {
    let url = FakeRegistry::default().start().await;
    let list = strom(&format!("schema list ORDERS --schema-registry {url}")).await;
    let expected = "SUBJECT       TYPE  VERSION  ID   COMPATIBILITY\norders-value  avro  1        100  -\n";
    assert_eq!((list.out.as_str(), list.err.as_str()), (expected, ""));
    // Only the schema goes to stdout.
    let schema = strom(&format!("schema describe orders-value --schema-registry {url}")).await;
    assert_eq!(schema.out, format!("{ORDER}\n"));
    assert!(
        schema.err.contains("orders-value version 1, avro, id 100"),
        "{}",
        schema.err
    );
    let missing = strom(&format!("schema describe none --schema-registry {url}")).await;
    assert_eq!(missing.code, ExitCode::Failed);
    assert_eq!(missing.err, "error: the schema registry: Subject not found.\n");
}

#[tokio::test]
async fn the_latest_version_is_not_a_deleted_one() {
    let url = FakeRegistry::default().start().await;
    let schema = strom(&format!("schema describe shop.Order --schema-registry {url}")).await;
    assert_eq!(schema.out, format!("{ORDER}\n"));
}

#[tokio::test]
async fn similar_subjects_and_connectors_are_suggested() {
    let (registry, connect) = (
        FakeRegistry::default().start().await,
        FakeConnect::default().start().await,
    );
    for (line, name) in [
        (
            format!("schema describe order-value --schema-registry {registry}"),
            "orders-value",
        ),
        (
            format!("connector describe order-sink --connect {connect}"),
            "orders-sink",
        ),
    ] {
        let ran = strom(&line).await;
        assert!(ran.err.contains(&format!("did you mean {name}?")), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_schema_that_was_not_compared_is_not_called_compatible() {
    let url = FakeRegistry::default().start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let line = format!(
        "schema check new {} --schema-registry {url}",
        file.path().display()
    );
    fs::write(file.path(), ORDER).unwrap();
    assert_eq!(strom(&line).await.out, "new has no versions to compare with\n");
    fs::write(file.path(), "{\n\"type\": record}").unwrap();
    let broken = strom(&line).await;
    assert_eq!(broken.code, ExitCode::Usage);
    assert!(broken.err.contains("line 2"), "{}", broken.err);
}

#[tokio::test]
async fn an_unknown_plugin_is_named() {
    let url = FakeConnect::default().start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), "name=a\nconnector.class=Unknown\n").unwrap();
    let ran = strom(&format!(
        "connector apply {} --connect {url}",
        file.path().display()
    ))
    .await;
    assert_eq!(
        ran.err,
        "error: Kafka Connect: connector.class: the workers have no plugin Unknown\n"
    );
}

#[tokio::test]
async fn only_compatible_schemas_are_registered() {
    let registry = FakeRegistry::default();
    let url = registry.start().await;
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, field: Value| {
        let path = directory.path().join(name);
        let schema = json!({"type": "record", "name": "Order", "fields": [field]});
        fs::write(&path, schema.to_string()).unwrap();
        path.display().to_string()
    };
    let bad = write("bad.avsc", json!({"name": "vat", "type": "int"}));
    let good = write("good.avsc", json!({"name": "vat", "type": "int", "default": 0}));
    for verb in ["check", "register"] {
        let refused = strom(&format!(
            "schema {verb} orders-value {bad} --schema-registry {url}"
        ))
        .await;
        assert_eq!(refused.code, ExitCode::Failed);
        assert!(refused.err.contains("vat"), "{}", refused.err);
    }
    assert!(registry.changes.lock().unwrap().is_empty());
    let registered = strom(&format!(
        "schema register orders-value {good} --schema-registry {url}"
    ))
    .await;
    assert_eq!(registered.out, "registered orders-value version 2 with id 101\n");
    let again = strom(&format!(
        "schema register orders-value {good} --schema-registry {url}"
    ))
    .await;
    assert_eq!(again.out, "orders-value already has this schema, as version 2\n");
}

#[tokio::test]
async fn an_unknown_level_does_not_reach_the_registry() {
    let registry = FakeRegistry::default();
    let url = registry.start().await;
    let alter = async |level| {
        strom(&format!(
            "schema alter a --compatibility {level} --schema-registry {url}"
        ))
        .await
    };
    let refused = alter("backwards").await;
    assert_eq!(refused.code, ExitCode::Usage);
    assert!(refused.err.contains("expected BACKWARD"), "{}", refused.err);
    assert_eq!(alter("full-transitive").await.code, ExitCode::Ok);
    assert_eq!(*registry.changes.lock().unwrap(), ["PUT /config/a"]);
}

#[tokio::test]
async fn deleting_a_schema_needs_confirmation() {
    let registry = FakeRegistry::default();
    let url = registry.start().await;
    let line = format!("schema delete orders-value --schema-registry {url}");
    let unconfirmed = strom(&line).await;
    assert_eq!(unconfirmed.code, ExitCode::Usage);
    assert!(registry.changes.lock().unwrap().is_empty());
    let deleted = strom(&format!("{line} --yes")).await;
    assert_eq!(deleted.code, ExitCode::Ok, "{}", deleted.err);
    // A deleted subject has no versions that could be deleted again, except permanently.
    assert_eq!(strom(&format!("{line} --yes")).await.code, ExitCode::Failed);
    let permanent = strom(&format!("{line} --yes --permanent")).await;
    assert_eq!(permanent.code, ExitCode::Ok, "{}", permanent.err);
    let changes = registry.changes.lock().unwrap();
    assert_eq!(
        *changes,
        [
            "DELETE /subjects/orders-value?permanent=false",
            "DELETE /subjects/orders-value?permanent=true"
        ]
    );
}

#[tokio::test]
async fn failed_connectors_are_found_and_restarted() {
    let connect = FakeConnect::default();
    let url = connect.start().await;
    let failed = strom(&format!("connector list --failed -o json --connect {url}")).await;
    let list: Value = serde_json::from_str(&failed.out).unwrap();
    assert_eq!(list.as_array().map(Vec::len), Some(1));
    assert_eq!(
        list[0]["error"],
        json!("java.sql.SQLException: login with *** failed")
    );
    let table = strom(&format!("connector list --failed --connect {url}"))
        .await
        .out;
    assert!(
        table.contains("sink  FAILED") && table.contains("  SQLException: login"),
        "{table}"
    );
    let described = strom(&format!("connector describe orders-sink --connect {url}")).await;
    assert!(!described.out.contains("hunter2"), "{}", described.out);
    assert!(
        described.out.contains("db.password      ***"),
        "{}",
        described.out
    );
    let restarted = strom(&format!("connector restart orders-sink --failed --connect {url}")).await;
    assert_eq!(restarted.code, ExitCode::Ok, "{}", restarted.err);
    let changes = connect.changes.lock().unwrap();
    let restart = "POST /connectors/orders-sink/restart?includeTasks=true&onlyFailed=true";
    assert_eq!(*changes, [restart]);
}

#[tokio::test]
async fn a_file_changes_a_connector() {
    let connect = FakeConnect::default();
    let url = connect.start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let class = "org.apache.kafka.connect.file.FileStreamSinkConnector";
    let write = |name: &str, config: Value| {
        let mut config = config;
        config["connector.class"] = json!(class);
        fs::write(file.path(), json!({"name": name, "config": config}).to_string()).unwrap();
    };
    let line = format!("connector apply {} --connect {url}", file.path().display());

    write("orders-sink", json!({"db.password": "***"}));
    let invalid = strom(&line).await;
    assert!(
        invalid.err.contains("- topics: Missing required configuration"),
        "{}",
        invalid.err
    );
    write("new-sink", json!({"topics": "orders", "db.password": "***"}));
    let hidden = strom(&line).await;
    assert_eq!(hidden.code, ExitCode::Usage, "{}", hidden.err);
    assert!(connect.changes.lock().unwrap().is_empty());

    write(
        "orders-sink",
        json!({"topics": "orders,refunds", "db.password": "***"}),
    );
    let changed = strom(&line).await;
    assert_eq!(changed.err, "changed orders-sink\n");
    let connectors = connect.connectors.lock().unwrap();
    let config = &connectors["orders-sink"];
    assert_eq!(config["topics"], "orders,refunds");
    assert_eq!(config["db.password"], "hunter2");
}
