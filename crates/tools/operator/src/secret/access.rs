//! Decides which Secrets a `KafkaUser` may use.
//!
//! The operator can read all Secrets of the namespace, and the author of a resource may have no such right. So a Secret
//! needs a label, unless the user already uses it. The evidence for that is in the status and in the user's own Secret,
//! which the author can write neither directly nor through `spec.template`.

use super::{PASSWORD, annotation, label, name_of, text};
use crate::kubernetes::{Object, Secret};
use crate::spec::SecretKey;
use crate::status::{Failure, Reason, is_ready};

/// With the value `true`, it lets all users of the namespace use a Secret.
pub(super) const SOURCE_LABEL: &str = "operator.strom/password-source";
/// Remembers in a user's Secret where its password was last copied from, as `NAME/KEY`.
pub(super) const ORIGIN_ANNOTATION: &str = "operator.strom/copied-from";

/// Checks `secret`, which `valueFrom` names. `own` is the Secret of the user.
pub(super) fn check_source(
    user: &Object,
    source: &SecretKey,
    secret: &Secret,
    own: Option<&Secret>,
) -> Result<(), Failure> {
    let was_copied = match own.and_then(|own| annotation(own, ORIGIN_ANNOTATION)) {
        Some(origin) => origin == source.to_string(),
        // Strimzi and earlier releases do not write the annotation.
        None => text(own, PASSWORD).is_some_and(|stored| text(Some(secret), &source.key) == Some(stored)),
    };
    check(&source.name, secret, was_copied || is_ready(user))
}

/// Checks a Secret that has the name of the user's Secret, but was not created for this user.
pub(super) fn check_adoption(user: &Object, secret: &Secret) -> Result<(), Failure> {
    let name = name_of(user);
    check(name, secret, user.reported_secret() == Some(name))
}

fn check(name: &str, secret: &Secret, is_in_use: bool) -> Result<(), Failure> {
    if is_in_use {
        return Ok(());
    }
    if label(secret, "app.kubernetes.io/part-of") == Some("strom") && label(secret, "helm.sh/chart").is_some()
    {
        return Err(Reason::SecretNotAllowed.because(format!(
            "the Secret {name} belongs to Strom's Helm chart (app.kubernetes.io/part-of=strom); put the password into \
             another Secret"
        )));
    }
    match label(secret, SOURCE_LABEL) == Some("true") {
        true => Ok(()),
        false => Err(Reason::SecretNotAllowed.because(format!(
            "the Secret {name} lacks the label {SOURCE_LABEL}=true; add it if every KafkaUser of the namespace may \
             read this Secret"
        ))),
    }
}
