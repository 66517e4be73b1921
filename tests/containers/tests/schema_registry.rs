//! The image serves a schema registry only if it has no configuration, or if the configuration names a listener for it.

use testcontainers::ImageExt;
use testcontainers::runners::AsyncRunner;

use crate::client::strom;
use crate::image::{image, is_ready};

const ANY_SETTING: (&str, &str) = ("KAFKA_NUM_PARTITIONS", "2");

async fn is_served(variables: &[(&str, &str)]) -> bool {
    let mut request = image().with_wait_for(is_ready()).with_cmd(["server"]);
    for (name, value) in variables {
        request = request.with_env_var(*name, *value);
    }
    let node = request.start().await.expect("the container starts");
    let port = node.get_host_port_ipv4(8081).await.expect("a port");
    let listed = strom(
        &format!("schema list --schema-registry http://127.0.0.1:{port}"),
        "",
    )
    .await;
    listed.is_ok()
}

#[tokio::test]
async fn it_is_served_without_a_configuration() {
    assert!(is_served(&[]).await);
}

#[tokio::test]
async fn any_setting_closes_it() {
    assert!(!is_served(&[ANY_SETTING]).await);
}

#[tokio::test]
async fn a_listener_opens_it_again() {
    assert!(
        is_served(&[
            ANY_SETTING,
            ("STROM_SCHEMA_REGISTRY_LISTENER", "PLAINTEXT://:8081")
        ])
        .await
    );
}
