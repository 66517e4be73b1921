//! ACLs, users and quotas.

use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::alter_client_quotas_response::EntryData as QuotaAltered;
use strom_kafka_codec::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use strom_kafka_codec::messages::create_acls_response::AclCreationResult;
use strom_kafka_codec::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use strom_kafka_codec::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use strom_kafka_codec::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use strom_kafka_codec::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use strom_kafka_codec::messages::*;
use strom_security::scram::{ClientFirst, ScramCredential, ScramMechanism, ServerExchange};

use super::fake_broker::{Answer, Call, FakeBroker};
use super::{strom, strom_at_terminal};
use crate::ExitCode;

/// Alice may read and write `orders`. No user may delete topics that start with `audit-`.
pub(super) fn answer(call: &Call) -> Answer {
    match call.key {
        ApiKey::DescribeAcls => call.reply(&rules(&call.read())),
        ApiKey::CreateAcls => {
            let request: CreateAclsRequest = call.read();
            let results = request.creations.iter().map(|_| AclCreationResult::default());
            call.reply(&CreateAclsResponse {
                results: results.collect(),
                ..Default::default()
            })
        }
        ApiKey::DeleteAcls => {
            let request: DeleteAclsRequest = call.read();
            let gone = request.filters.iter().map(|filter| DeleteAclsFilterResult {
                matching_acls: vec![DeleteAclsMatchingAcl {
                    resource_type: filter.resource_type_filter,
                    resource_name: filter.resource_name_filter.clone().unwrap(),
                    pattern_type: filter.pattern_type_filter,
                    principal: filter.principal_filter.clone().unwrap(),
                    host: filter.host_filter.clone().unwrap(),
                    operation: filter.operation,
                    permission_type: filter.permission_type,
                    ..Default::default()
                }],
                ..Default::default()
            });
            call.reply(&DeleteAclsResponse {
                filter_results: gone.collect(),
                ..Default::default()
            })
        }
        ApiKey::DescribeUserScramCredentials => call.reply(&users()),
        ApiKey::AlterUserScramCredentials => {
            let request: AlterUserScramCredentialsRequest = call.read();
            let changed = request.upsertions.iter().map(|upsertion| &upsertion.name);
            let removed = request.deletions.iter().map(|deletion| &deletion.name);
            let results = changed
                .chain(removed)
                .map(|user| AlterUserScramCredentialsResult {
                    user: user.clone(),
                    ..Default::default()
                });
            call.reply(&AlterUserScramCredentialsResponse {
                results: results.collect(),
                ..Default::default()
            })
        }
        ApiKey::DescribeClientQuotas => call.reply(&quotas()),
        ApiKey::AlterClientQuotas => call.reply(&AlterClientQuotasResponse {
            entries: vec![QuotaAltered::default()],
            ..Default::default()
        }),
        _ => call.basics(&[]),
    }
}

fn rules(request: &DescribeAclsRequest) -> DescribeAclsResponse {
    let rule = |principal: &'static str, operation, permission_type| AclDescription {
        principal: principal.into(),
        host: "*".into(),
        operation,
        permission_type,
    };
    let resource = |name: &'static str, pattern_type, acls| DescribeAclsResource {
        resource_type: 2,
        resource_name: name.into(),
        pattern_type,
        acls,
    };
    let mut resources = vec![resource("audit-", 4, vec![rule("User:*", 6, 2)])];
    if request.resource_name_filter.as_deref() != Some("audit-1") {
        let of_alice = vec![rule("User:alice", 4, 3), rule("User:alice", 3, 3)];
        resources.push(resource("orders", 3, of_alice));
    }
    DescribeAclsResponse {
        resources,
        ..Default::default()
    }
}

fn users() -> DescribeUserScramCredentialsResponse {
    let credential = |mechanism| CredentialInfo {
        mechanism,
        iterations: 4096,
    };
    DescribeUserScramCredentialsResponse {
        results: vec![DescribeUserScramCredentialsResult {
            user: "alice".into(),
            credential_infos: vec![credential(2), credential(1)],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn quotas() -> DescribeClientQuotasResponse {
    let part = |kind: &'static str, name: Option<&'static str>| EntityData {
        entity_type: kind.into(),
        entity_name: name.map(Into::into),
    };
    let limit = |key: &'static str, value| ValueData {
        key: key.into(),
        value,
    };
    let both = EntryData {
        entity: vec![part("user", Some("alice")), part("client-id", None)],
        values: vec![
            limit("producer_byte_rate", 10_485_760.0),
            limit("request_percentage", 12.5),
        ],
    };
    let address = EntryData {
        entity: vec![part("ip", Some("192.0.2.7"))],
        values: vec![limit("connection_creation_rate", 20.0)],
    };
    DescribeClientQuotasResponse {
        entries: Some(vec![both, address]),
        ..Default::default()
    }
}

/// A broker that records the requests of one type.
async fn recording<R: strom_kafka_codec::Request + Send + 'static>() -> (FakeBroker, Arc<Mutex<Vec<R>>>) {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&seen);
    let broker = FakeBroker::start(move |call| {
        if call.key == R::KEY {
            log.lock().unwrap().push(call.read());
        }
        answer(call)
    })
    .await;
    (broker, seen)
}

#[tokio::test]
async fn producer_and_consumer_options_create_the_necessary_acls() {
    let (broker, seen) = recording::<CreateAclsRequest>().await;
    let add = async |rest: &str| strom(&broker.address, &format!("acl add {rest}"), "").await;
    let ran = add("--allow-principal bob --producer --consumer --topic orders --group billing").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let asked = seen.lock().unwrap().remove(0);
    let mut granted: Vec<(i8, i8)> = Vec::new();
    for rule in &asked.creations {
        assert_eq!((rule.principal.as_str(), rule.host.as_str()), ("User:bob", "*"));
        assert_eq!((rule.resource_pattern_type, rule.permission_type), (3, 3));
        granted.push((rule.resource_type, rule.operation));
    }
    // Read, write, create and describe the topic, read the group.
    assert_eq!(granted, [(2, 3), (2, 4), (2, 5), (2, 8), (3, 3)]);

    let unfit = add("--deny-principal User:eve --operation Write --group billing").await;
    assert_eq!(unfit.code, ExitCode::Usage);
    assert!(
        unfit
            .err
            .contains("its operations are ALL, READ, DESCRIBE, DELETE"),
        "{}",
        unfit.err
    );
    let nothing = add("--deny-principal User:eve").await;
    assert!(nothing.err.contains("--topic"), "{}", nothing.err);
    assert!(seen.lock().unwrap().is_empty());
}

#[tokio::test]
async fn only_acls_that_were_shown_are_removed() {
    let (broker, seen) = recording::<DeleteAclsRequest>().await;
    let remove = async |rest: &str| strom(&broker.address, &format!("acl remove {rest}"), "").await;
    let unsure = remove("--topic audit-1 --resource-pattern-type match").await;
    assert_eq!(unsure.code, ExitCode::Usage);
    assert!(
        unsure.err.contains("DENY User:* DELETE on TOPIC audit-*"),
        "{}",
        unsure.err
    );
    assert!(remove("--yes").await.err.contains("no ACLs selected"));
    assert!(seen.lock().unwrap().is_empty());
    let done = remove("--topic audit-1 --resource-pattern-type match --yes -o json").await;
    assert_eq!(done.code, ExitCode::Ok, "{}", done.err);
    assert!(done.out.contains("\"resource_name\": \"audit-\""), "{}", done.out);
    let asked = seen.lock().unwrap().remove(0);
    let only = &asked.filters[0];
    assert_eq!(asked.filters.len(), 1);
    assert_eq!(
        (only.pattern_type_filter, only.operation, only.permission_type),
        (4, 6, 2)
    );
}

#[tokio::test]
async fn replacing_a_password_with_a_generated_one_needs_confirmation() {
    let (broker, seen) = recording::<AlterUserScramCredentialsRequest>().await;
    let refused = strom_at_terminal(&broker.address, "user add alice", "n\n").await;
    assert_eq!(refused.code, ExitCode::Failed);
    assert!(
        refused.err.contains("user alice already exists"),
        "{}",
        refused.err
    );
    let script = strom(&broker.address, "user add alice", "secret\n").await;
    assert_eq!(script.code, ExitCode::Usage);
    assert!(script.err.contains("add --yes"), "{}", script.err);
    assert!(seen.lock().unwrap().is_empty());
    for (line, input) in [
        ("user add alice", "y\n"),
        ("user add alice --replace", ""),
        ("user add alice --password new", ""),
        ("user add bob", ""),
    ] {
        let ran = strom_at_terminal(&broker.address, line, input).await;
        assert_eq!(ran.code, ExitCode::Ok, "{line}: {}", ran.err);
        assert_eq!(seen.lock().unwrap().drain(..).count(), 2, "{line}");
    }
}

#[tokio::test]
async fn a_password_is_sent_salted() {
    let (broker, seen) = recording::<AlterUserScramCredentialsRequest>().await;
    let line = "user add alice --password-file - --iterations 5000";
    let ran = strom(&broker.address, line, "open sesame\nmore\n").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert_eq!(ran.out, "alice can log in with SCRAM-SHA-256 and SCRAM-SHA-512\n");
    let asked = std::mem::take(&mut *seen.lock().unwrap());
    assert_eq!(asked.len(), 2, "one for each mechanism");
    for (request, mechanism) in asked.iter().zip(ScramMechanism::VALUES) {
        let sent = &request.upsertions[0];
        assert_eq!((sent.mechanism, sent.iterations), (mechanism.code(), 5000));
        let of_sent =
            ScramCredential::from_salted_password(*mechanism, &sent.salted_password, &sent.salt, 5000);
        let expected = ScramCredential::from_password(*mechanism, "open sesame", &sent.salt, 5000);
        assert_eq!(of_sent, expected);
    }
    let made_up = strom(&broker.address, "user add alice --yes -o json", "").await;
    let shown: serde_json::Value = serde_json::from_str(&made_up.out).unwrap();
    assert_eq!(shown["password"].as_str().map(str::len), Some(24));
    assert!(made_up.err.contains("alice already existed"), "{}", made_up.err);
    assert!(
        made_up.err.contains("--password-file - reads one"),
        "{}",
        made_up.err
    );
    assert!(
        strom(&broker.address, "user remove alice", "")
            .await
            .err
            .contains("SCRAM-SHA-512")
    );
    seen.lock().unwrap().clear();
    let removed = strom(
        &broker.address,
        "user remove alice --yes --mechanism SCRAM-SHA-512",
        "",
    )
    .await;
    assert_eq!(removed.code, ExitCode::Ok, "{}", removed.err);
    let asked = seen.lock().unwrap();
    let deletions: Vec<i8> = asked
        .iter()
        .flat_map(|r| &r.deletions)
        .map(|d| d.mechanism)
        .collect();
    assert_eq!(deletions, [2]);
}

#[tokio::test]
async fn quotas_are_set_for_the_selected_clients() {
    let (broker, seen) = recording::<AlterClientQuotasRequest>().await;
    let alter = async |rest: &str| strom(&broker.address, &format!("quota alter {rest}"), "").await;
    let ran =
        alter("--user alice --client-defaults --set producer_byte_rate=10MiB --delete request_percentage")
            .await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    assert!(ran.out.contains("client-id <default>, user alice"), "{}", ran.out);
    let asked = seen.lock().unwrap().remove(0);
    let entry = &asked.entries[0];
    let entity: Vec<_> = entry
        .entity
        .iter()
        .map(|e| (e.entity_type.as_str(), e.entity_name.as_deref()))
        .collect();
    assert_eq!(entity, [("client-id", None), ("user", Some("alice"))]);
    let ops: Vec<_> = entry
        .ops
        .iter()
        .map(|op| (op.key.as_str(), op.value, op.remove))
        .collect();
    assert_eq!(
        ops,
        [
            ("producer_byte_rate", 10_485_760.0, false),
            ("request_percentage", 0.0, true)
        ]
    );
    for (wrong, hint) in [
        ("--user alice --set speed=1", "the limits are producer_byte_rate"),
        (
            "--ip-defaults --set producer_byte_rate=1",
            "the limits are connection_creation_rate",
        ),
        ("--user alice --set producer_byte_rate=fast", "expected e.g."),
        ("--set producer_byte_rate=1", "--user"),
    ] {
        let refused = alter(wrong).await;
        assert_eq!(refused.code, ExitCode::Usage, "{wrong}");
        assert!(refused.err.contains(hint), "{wrong}: {}", refused.err);
    }
    assert!(seen.lock().unwrap().is_empty());
}

/// A broker that requires a SCRAM login as alice.
fn guarded() -> impl FnMut(&Call) -> Answer + Send + 'static {
    let mechanism = ScramMechanism::Sha256;
    let mut exchange = None;
    let mut is_logged_in = false;
    move |call| match call.key {
        ApiKey::ApiVersions => call.basics(&[]),
        ApiKey::SaslHandshake => {
            let asked: SaslHandshakeRequest = call.read();
            call.reply(&SaslHandshakeResponse {
                error_code: if asked.mechanism == mechanism.name() {
                    0
                } else {
                    33
                },
                mechanisms: vec![mechanism.name().into()],
            })
        }
        ApiKey::SaslAuthenticate => {
            let request: SaslAuthenticateRequest = call.read();
            let answer = match exchange.take() {
                None => {
                    let first = ClientFirst::parse(&request.auth_bytes).unwrap();
                    let known = ScramCredential::from_password(mechanism, "sesame", b"salt", 4096).unwrap();
                    let (begun, answer) =
                        ServerExchange::begin(mechanism, &first, Some(known), "nonce", b"decoy");
                    exchange = Some(begun);
                    Ok(answer)
                }
                Some(begun) => begun.finish(&request.auth_bytes),
            };
            is_logged_in = exchange.is_none() && answer.is_ok();
            call.reply(&SaslAuthenticateResponse {
                error_code: if answer.is_ok() { 0 } else { 58 },
                auth_bytes: answer.unwrap_or_default().into(),
                ..Default::default()
            })
        }
        _ if is_logged_in => answer(call),
        _ => Answer::Hangup,
    }
}

#[tokio::test]
async fn a_client_logs_in_with_its_properties() {
    let broker = FakeBroker::start(guarded()).await;
    let file = std::env::temp_dir().join(format!("strom-{}.properties", uuid::Uuid::new_v4()));
    for (mechanism, password, code, text) in [
        ("SCRAM-SHA-256", "sesame", ExitCode::Ok, ""),
        ("SCRAM-SHA-256", "guess", ExitCode::Failed, "logging in as alice"),
        ("SCRAM-SHA-512", "sesame", ExitCode::Failed, "only SCRAM-SHA-256"),
    ] {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config=ScramLoginModule required username=\"alice\" password=\"{password}\";\n"
        );
        std::fs::write(&file, properties).unwrap();
        let line = format!("acl list --command-config {}", file.display());
        let ran = strom(&broker.address, &line, "").await;
        assert_eq!(ran.code, code, "{mechanism} {password}: {}", ran.err);
        assert!(ran.err.contains(text), "{}", ran.err);
    }
    std::fs::remove_file(&file).unwrap();
}
