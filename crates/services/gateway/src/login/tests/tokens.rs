//! Which tokens of a trusted issuer log in, and as which principal.

use super::*;

/// Logs in with a valid token that has these additional claims. Returns the principal, or the reason in the audit log.
async fn log_in(settings: &[(&str, &str)], records: Vec<Record>, claims: &str) -> Result<String, String> {
    let key = signing_key();
    let file = tempfile::NamedTempFile::new().unwrap();
    write(file.path(), key_set(&key)).unwrap();
    let url = format!("file://{}", file.path().display());
    let mut all = vec![
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", url.as_str()),
    ];
    all.extend_from_slice(settings);
    let server = Server::new(&all, records);
    server.sasl.prepare().await.unwrap();
    let login = server.login();
    server.choose(&login, "OAUTHBEARER").unwrap();
    let claims = format!(r#"{{"iat":1,"exp":{},{claims}}}"#, NOW_MS / 1000 + 60);
    let reply = server.step(&login, &bearer_message(&key, &claims));
    reply
        .map(|_| name(&login).to_owned())
        .map_err(|failure| failure.reason)
}

#[tokio::test]
async fn a_token_without_a_required_claim_is_refused() {
    let key = "listener.name.clients.oauthbearer.strom.oauthbearer.required.claims";
    let settings = [(key, "hd=example.com, hd = example.org")];
    let employee = log_in(&settings, Vec::new(), r#""sub":"ann","hd":"example.org""#).await;
    assert_eq!(employee.unwrap(), "User:ann");
    let outsider = log_in(
        &settings,
        Vec::new(),
        r#""sub":"x@other.iam.gserviceaccount.com""#,
    )
    .await;
    assert_eq!(
        outsider.unwrap_err(),
        "the claim hd does not have a required value"
    );
    for invalid in ["hd", "hd=", "=example.com"] {
        let started = sasl(&[("sasl.enabled.mechanisms", "OAUTHBEARER"), (key, invalid)]);
        assert!(matches!(started, Err(SaslError::RequiredClaim(_))), "{invalid}");
    }
}

/// Like the Helm chart's settings. `bob` is a super user too, and his password is in the cluster.
const WITH_ADMIN: [(&str, &str); 3] = [
    (
        "sasl.jaas.config",
        r#"module required user_admin="secret" user_alice="wonderland";"#,
    ),
    ("authorizer.class.name", "StandardAuthorizer"),
    ("super.users", "User:admin;User:bob;User:ANONYMOUS"),
];

fn scram_user(name: &str) -> Record {
    Record::ScramCredential(v1::ScramCredentialRecord {
        user: name.into(),
        mechanism: ScramMechanism::Sha256.code().into(),
        salt: vec![7_u8; 20].into(),
        stored_key: vec![1_u8; 32].into(),
        server_key: vec![2_u8; 32].into(),
        iterations: 4096,
    })
}

/// The principals that tokens get for the names of different kinds of users.
async fn principals(settings: &[(&str, &str)]) -> Vec<String> {
    let settings: Vec<(&str, &str)> = WITH_ADMIN.into_iter().chain(settings.iter().copied()).collect();
    let mut principals = Vec::new();
    for user in ["admin", "ANONYMOUS", "alice", "bob", "cat"] {
        match log_in(&settings, vec![scram_user("bob")], &format!(r#""sub":"{user}""#)).await {
            Ok(principal) => principals.push(principal),
            Err(reason) => assert!(reason.starts_with("strom.oauthbearer.reserved.users"), "{reason}"),
        }
    }
    principals
}

#[tokio::test]
async fn by_default_only_super_users_with_a_password_are_reserved() {
    let others = ["User:alice", "User:cat"];
    assert_eq!(principals(&[]).await, others);
    let passwords_on_another_listener = [
        ("listeners", "INSIDE://:9093,CLIENTS://:9092"),
        (
            "listener.security.protocol.map",
            "INSIDE:SASL_PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
        ),
        ("listener.name.clients.sasl.enabled.mechanisms", "OAUTHBEARER"),
    ];
    assert_eq!(principals(&passwords_on_another_listener).await, others);
    let without_password = log_in(&WITH_ADMIN[1..], Vec::new(), r#""sub":"admin""#).await;
    assert_eq!(without_password.unwrap(), "User:admin");
}

#[tokio::test]
async fn tokens_can_be_kept_apart_from_all_other_users() {
    let reserved = "strom.oauthbearer.reserved.users";
    assert_eq!(principals(&[(reserved, "password_users")]).await, ["User:cat"]);
    assert_eq!(principals(&[(reserved, "none")]).await.len(), 5);
    let prefixed = principals(&[("strom.oauthbearer.principal.prefix", "sso/")]).await;
    assert_eq!((prefixed.len(), prefixed[0].as_str()), (5, "User:sso/admin"));
}

#[tokio::test]
async fn the_audience_is_unverified_only_on_request() {
    let key = signing_key();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    write(&file, key_set(&key)).unwrap();
    let url = format!("file://{}", file.display());
    let any_audience = (
        "listener.name.clients.oauthbearer.sasl.oauthbearer.allow.unverified.audience",
        "true",
    );
    let any_issuer = (
        "listener.name.clients.sasl.oauthbearer.allow.unverified.issuer",
        "true",
    );
    let audience = ("sasl.oauthbearer.expected.audience", "kafka");
    let issuer = ("sasl.oauthbearer.expected.issuer", "ours");
    let expires_s = NOW_MS / 1000 + 60;
    let claims = format!(r#"{{"sub":"app","iss":"theirs","aud":"others","iat":1,"exp":{expires_s}}}"#);
    for (mut settings, warnings, is_accepted) in [
        (vec![], 2, false),
        (vec![any_audience], 1, true),
        (vec![any_audience, any_issuer], 0, true),
        (vec![any_audience, any_issuer, audience], 0, false),
        (vec![any_audience, any_issuer, issuer], 0, false),
    ] {
        settings.push(("sasl.enabled.mechanisms", "OAUTHBEARER"));
        settings.push(("sasl.oauthbearer.jwks.endpoint.url", url.as_str()));
        let server = Server::new(&settings, Vec::new());
        assert_eq!(
            server.sasl.unsafe_settings(&server.image).len(),
            warnings,
            "{settings:?}"
        );
        server.sasl.prepare().await.unwrap();
        let login = server.login();
        server.choose(&login, "OAUTHBEARER").unwrap();
        let answer = server.step(&login, &bearer_message(&key, &claims));
        assert_eq!(answer.is_ok(), is_accepted, "{settings:?}");
    }
}

/// The problems of a listener that accepts this issuer's tokens, in a cluster with the users `bob` and `billing`.
fn problems(issuer: &str, settings: &[(&str, &str)]) -> Vec<String> {
    let bearer = [
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:///keys.json"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", issuer),
    ];
    let users = vec![scram_user("bob"), scram_user("billing")];
    let server = Server::new(&[&bearer[..], settings].concat(), users);
    let settings = server.sasl.unsafe_settings(&server.image);
    settings.into_iter().map(|setting| setting.problem).collect()
}

#[test]
fn unreserved_users_are_reported_unless_the_operator_has_chosen_them() {
    let reported = problems("ours", &WITH_ADMIN);
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert!(
        reported[0].ends_with(r#"such as "alice", "billing""#),
        "{reported:?}"
    );
    for choice in [
        ("strom.oauthbearer.reserved.users", "password_users"),
        (
            "listener.name.clients.strom.oauthbearer.reserved.users",
            "password_super_users",
        ),
        ("strom.oauthbearer.principal.prefix", "sso/"),
    ] {
        assert_eq!(problems("ours", &[&WITH_ADMIN[..], &[choice]].concat()), [""; 0]);
    }
    assert_eq!(
        problems("ours", &WITH_ADMIN[..1]),
        [""; 0],
        "without an authorizer"
    );
}

#[test]
fn a_public_issuer_is_reported_without_required_claims() {
    let google = "https://accounts.google.com";
    assert!(
        problems(google, &[])
            .concat()
            .starts_with("anyone can get a token")
    );
    let domain = ("strom.oauthbearer.required.claims", "hd=example.com");
    assert_eq!(problems(google, &[domain]), [""; 0]);
}
