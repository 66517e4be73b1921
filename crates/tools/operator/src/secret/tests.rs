//! Which Secrets a user may read and change.

use serde_json::{Value, json};

use super::*;
use crate::spec;

fn user(password: &Value, template: &Value) -> Object {
    let spec = json!({
        "authentication": {"type": "scram-sha-512", "password": password},
        "template": {"secret": {"metadata": template}},
    });
    let metadata = json!({"name": "ice", "uid": "1", "generation": 2});
    serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap()
}

fn from_vault(key: &str) -> Value {
    json!({"valueFrom": {"secretKeyRef": {"name": "vault", "key": key}}})
}

fn reader(key: &str) -> Object {
    user(&from_vault(key), &json!({}))
}

fn ready_at(generation: i64, mut user: Object) -> Object {
    let conditions = json!([{"type": "Ready", "status": "True"}]);
    user.status = json!({"observedGeneration": generation, "conditions": conditions, "secret": "ice"});
    user
}

/// A Secret with the keys `password` and `other`.
fn secret(password: &str, labels: &[(&str, &str)]) -> Secret {
    let data = [(PASSWORD, password), ("other", "private")];
    let labels = labels
        .iter()
        .map(|&(key, value)| (key.to_owned(), value.to_owned()));
    let mut secret = Secret {
        data: Some(
            data.map(|(key, value)| (key.to_owned(), ByteString(value.into())))
                .into(),
        ),
        ..Secret::default()
    };
    secret.metadata.labels = Some(labels.collect());
    secret
}

/// The Secret that the operator writes for the user.
fn apply(user: &Object, vault: &Secret, own: Option<&Secret>) -> Result<Secret, Failure> {
    let spec = spec::user(user).unwrap().secret.unwrap();
    let password = match &spec.source {
        Some(source) => given_password(user, source, Some(vault), own)?,
        None => stored_password(own).unwrap_or_else(|| "generated".to_owned()),
    };
    with_password(user, &spec, own, &password)
}

#[track_caller]
fn refusal(result: Result<Secret, Failure>) -> String {
    let failure = result.unwrap_err();
    assert_eq!(failure.reason, Reason::SecretNotAllowed, "{failure:?}");
    failure.message
}

#[test]
fn a_new_user_reads_only_a_secret_with_the_label() {
    for labels in [&[][..], &[(SOURCE_LABEL, "false")], &[(KIND_LABEL, USER)]] {
        let message = refusal(apply(&reader(PASSWORD), &secret("one", labels), None));
        assert!(
            message.contains("operator.strom/password-source=true"),
            "{message}"
        );
    }
    let own = apply(&reader(PASSWORD), &secret("one", &[(SOURCE_LABEL, "true")]), None).unwrap();
    assert_eq!(stored_password(Some(&own)).as_deref(), Some("one"));
}

#[test]
fn a_user_keeps_the_key_that_it_already_reads_and_gets_no_other() {
    let (vault, rotated) = (secret("one", &[]), secret("two", &[]));
    let earlier = secret("one", &[(KIND_LABEL, USER)]);
    let by_password = apply(&reader(PASSWORD), &vault, Some(&earlier)).unwrap();
    let by_status = apply(&ready_at(2, reader(PASSWORD)), &vault, None).unwrap();
    for own in [by_password, by_status] {
        let own = apply(&reader(PASSWORD), &rotated, Some(&own)).unwrap();
        assert_eq!(stored_password(Some(&own)).as_deref(), Some("two"));
        refusal(apply(&ready_at(1, reader("other")), &rotated, Some(&own)));
    }
    refusal(apply(&ready_at(1, reader("other")), &vault, Some(&earlier)));
}

#[test]
fn a_template_cannot_forge_the_permission() {
    let template =
        json!({"labels": {SOURCE_LABEL: "true"}, "annotations": {ORIGIN_ANNOTATION: "vault/other"}});
    let vault = secret("one", &[]);
    let own = apply(&user(&Value::Null, &template), &vault, None).unwrap();
    assert_eq!(label(&own, SOURCE_LABEL), None);
    refusal(apply(&user(&from_vault("other"), &template), &vault, Some(&own)));
}

#[test]
fn a_user_cannot_take_over_a_secret_by_its_name() {
    let (user, vault) = (user(&Value::Null, &json!({})), Secret::default());
    let mut of_alice = secret("one", &[(KIND_LABEL, USER)]);
    of_alice.metadata.owner_references = Some(vec![OwnerReference {
        name: "alice".to_owned(),
        ..owner(&user)
    }]);
    refusal(apply(&user, &vault, Some(&of_alice)));
    let foreign = secret("one", &[]);
    refusal(apply(&user, &vault, Some(&foreign)));
    apply(&user, &vault, Some(&secret("one", &[(SOURCE_LABEL, "true")]))).unwrap();
    apply(&ready_at(1, user), &vault, Some(&foreign)).unwrap();
}

#[test]
fn a_new_user_never_gets_a_secret_of_the_chart() {
    let labels = [
        ("app.kubernetes.io/part-of", "strom"),
        ("helm.sh/chart", "strom-1.0.0"),
        (SOURCE_LABEL, "true"),
    ];
    let of_chart = secret("one", &labels);
    refusal(apply(&ready_at(1, reader(PASSWORD)), &of_chart, None));
    apply(&ready_at(2, reader(PASSWORD)), &of_chart, None).unwrap();
    let namesake = user(&Value::Null, &json!({}));
    refusal(apply(&namesake, &Secret::default(), Some(&of_chart)));
}
