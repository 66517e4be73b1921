//! The users and ACLs of the cluster apply to schemas.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_kafka_codec::messages::CreateAclsRequest;
use strom_kafka_codec::messages::create_acls_request::AclCreation;
use strom_testkit::Cluster;

use super::RegistryClient;

const PREFIX: &str = "listener.name.sasl_plaintext";
const SCRAM_USERS: &str =
    r#"org.apache.kafka.common.security.scram.ScramLoginModule required user_alice="pä:ss";"#;
const PLAIN_USERS: &str =
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";"#;

async fn allow_writes(cluster: &Cluster, user: &str, topic: &str) {
    let creation = AclCreation {
        resource_type: 2,
        resource_name: topic.to_owned().into(),
        resource_pattern_type: 3,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: 4,
        permission_type: 3,
    };
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let reply = raw
        .call(
            2,
            &CreateAclsRequest {
                creations: vec![creation],
            },
        )
        .await;
    assert_eq!(reply.results[0].error_code, NONE);
}

#[tokio::test]
async fn a_user_has_the_schemas_of_the_topics_that_its_acls_name() {
    let cluster = Cluster::builder()
        .schema_registry("SASL_PLAINTEXT")
        .setting("sasl.enabled.mechanisms", "SCRAM-SHA-256,PLAIN")
        .setting(&format!("{PREFIX}.scram-sha-256.sasl.jaas.config"), SCRAM_USERS)
        .setting(&format!("{PREFIX}.plain.sasl.jaas.config"), PLAIN_USERS)
        .setting(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .setting("super.users", "User:admin;User:ANONYMOUS")
        .allow_log("the cluster has no ACLs")
        .start()
        .await;
    let anonymous = RegistryClient::of(&cluster, 0);
    let login =
        |pair: &str| anonymous.with_header(&format!("Authorization: Basic {}", BASE64_STANDARD.encode(pair)));
    let (admin, alice) = (login("admin:secret"), login("alice:pä:ss"));
    let bearer = anonymous.with_header("Authorization: Bearer a.b.c");
    for refused in [
        anonymous.clone(),
        login("alice:secret"),
        login("nobody:"),
        login("admin"),
        bearer,
    ] {
        assert_eq!(refused.get("/subjects").await.0, 401, "{}", refused.headers);
    }

    let secret = admin.register("secret-value", "a").await;
    assert_eq!(
        alice.try_register("orders-value", "b").await.1["error_code"],
        40301
    );
    allow_writes(&cluster, "alice", "orders").await;
    let own = alice.register("orders-value", "b").await;
    assert_eq!(alice.field_of(own).await, "b");
    assert_eq!(alice.get("/subjects").await, (200, json!(["orders-value"])));
    assert_eq!(alice.get(&format!("/schemas/ids/{secret}")).await.0, 403);

    // A proxy can send the requests of several users on one connection.
    let request =
        |client: &RegistryClient| format!("GET /schemas/ids/{secret} HTTP/1.1\r\n{}\r\n", client.headers);
    let responses = anonymous
        .exchange([&admin, &alice, &anonymous].map(request).concat().as_bytes())
        .await;
    let statuses = responses
        .split("HTTP/1.1 ")
        .filter_map(|response| response.get(..3));
    assert_eq!(statuses.collect::<Vec<_>>(), ["200", "403", "401"]);
}
