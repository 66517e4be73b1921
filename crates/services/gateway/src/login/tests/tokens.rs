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
