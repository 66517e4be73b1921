//! The audit log has refused requests and changes, and no log line has a secret.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use strom_kafka_codec::messages::*;
use strom_locks::Mutex;
use tracing::Level;

use super::fetch::from;
use super::security::{guarded, user};

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn refusals_and_changes_are_logged_without_secrets() {
    const SECRET: &str = "sesame";
    let lines = Lines::default();
    let writer = lines.clone();
    let log = tracing_subscriber::fmt()
        .json()
        .with_max_level(Level::TRACE)
        .with_writer(move || writer.clone())
        .finish();
    let _guard = tracing::subscriber::set_default(log);
    let cluster = guarded().await;
    for _ in 0..2 {
        cluster.send_on(&user("eve"), 12, &from(0)).await;
    }
    let root = user("root");
    let credential = alter_user_scram_credentials_request::ScramCredentialUpsertion {
        name: "alice".into(),
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::from_static(SECRET.as_bytes()),
    };
    let users = AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![credential],
    };
    assert_eq!(cluster.send_on(&root, 0, &users).await.results[0].error_code, 0);
    let password = incremental_alter_configs_request::AlterableConfig {
        name: "ssl.key.password".into(),
        config_operation: 0,
        value: Some(SECRET.into()),
    };
    let configs = IncrementalAlterConfigsRequest {
        resources: vec![incremental_alter_configs_request::AlterConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            configs: vec![password],
        }],
        validate_only: false,
    };
    cluster.send_on(&root, 1, &configs).await;
    let lines = String::from_utf8(lines.0.lock().clone()).unwrap();
    let count = |words: &[&str]| {
        lines
            .lines()
            .filter(|line| words.iter().all(|word| line.contains(word)))
            .count()
    };
    assert_eq!(
        count(&["\"refused\"", "User:eve", "orders", "READ"]),
        1,
        "{lines}"
    );
    assert_eq!(
        count(&["\"changed\"", "User:root", "\"user\"", "alice"]),
        1,
        "{lines}"
    );
    assert!(!lines.contains(SECRET), "{lines}");
}
