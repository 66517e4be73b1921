//! The Secret of a `KafkaUser`, with the name and the keys that Strimzi gives it.

mod access;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use strom_declarations::{CLUSTER_LABEL, USER};

use self::access::{ORIGIN_ANNOTATION, SOURCE_LABEL};
use crate::kubernetes::{ByteString, Object, OwnerReference, Secret};
use crate::spec::{SecretKey, SecretSpec};
use crate::status::{Failure, Reason};

const PASSWORD: &str = "password";
const JAAS_CONFIG: &str = "sasl.jaas.config";
/// Marks the Secrets that this operator or Strimzi has created.
const KIND_LABEL: &str = "strimzi.io/kind";
/// Remembers the name of an adopted Secret, because Strimzi removes it from the status whenever its own work fails.
pub(crate) const NAME_ANNOTATION: &str = "operator.strom/secret";

/// The name of the user's Secret: that of the resource, after the `secretPrefix` that Strimzi may have added.
pub(crate) fn name_of(user: &Object) -> &str {
    let names = [user.reported_secret(), user.annotation(NAME_ANNOTATION)];
    let has_prefix = |name: &&str| {
        name.strip_suffix(user.name())
            .is_some_and(|prefix| !prefix.is_empty())
    };
    names
        .into_iter()
        .flatten()
        .find(has_prefix)
        .unwrap_or(user.name())
}

fn text<'a>(secret: Option<&'a Secret>, key: &str) -> Option<&'a str> {
    let ByteString(bytes) = secret?.data.as_ref()?.get(key)?;
    str::from_utf8(bytes).ok().filter(|text| !text.is_empty())
}

fn label<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    secret.metadata.labels.as_ref()?.get(key).map(String::as_str)
}

fn annotation<'a>(secret: &'a Secret, key: &str) -> Option<&'a str> {
    secret.metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// The password in the Secret of the user.
pub(crate) fn stored_password(secret: Option<&Secret>) -> Option<String> {
    text(secret, PASSWORD).map(str::to_owned)
}

/// The password in `secret`, which `valueFrom` names. `own` is the Secret of the user.
pub(crate) fn given_password(
    user: &Object,
    source: &SecretKey,
    secret: Option<&Secret>,
    own: Option<&Secret>,
) -> Result<String, Failure> {
    let SecretKey { name, key } = source;
    let missing = |cause: &str| Reason::PasswordMissing.because(format!("the Secret {name} {cause}"));
    let secret = secret.ok_or_else(|| missing("with the password does not exist"))?;
    access::check_source(user, source, secret, own)?;
    let password = text(Some(secret), key).map(str::to_owned);
    password.ok_or_else(|| missing(&format!("has no password in the key {key}")))
}

/// The Secret as it should be. A Secret that somebody else has created gets additional keys, but it keeps its password
/// and is not deleted with the user.
pub(crate) fn with_password(
    user: &Object,
    spec: &SecretSpec,
    existing: Option<&Secret>,
    password: &str,
) -> Result<Secret, Failure> {
    let name = name_of(user);
    let mut secret = existing.cloned().unwrap_or_default();
    let (mut labels, mut annotations) = (spec.metadata.labels.clone(), spec.metadata.annotations.clone());
    // With these, a resource could give itself access to other Secrets and keys.
    labels.remove(SOURCE_LABEL);
    annotations.remove(ORIGIN_ANNOTATION);
    let is_source = spec.source.as_ref().is_some_and(|source| source.name == name);
    if existing.is_none_or(|existing| is_created_for(user, existing)) {
        if let Some(source) = &spec.source {
            annotations.insert(ORIGIN_ANNOTATION.to_owned(), source.to_string());
        }
        labels.insert(KIND_LABEL.to_owned(), USER.to_owned());
        labels.extend(
            user.label(CLUSTER_LABEL)
                .map(|cluster| (CLUSTER_LABEL.to_owned(), cluster.to_owned())),
        );
        secret.metadata.name = Some(name.to_owned());
        let owners = secret.metadata.owner_references.get_or_insert_default();
        let is_owned = owners.iter().any(|owner| owner.uid == user.uid());
        // An earlier resource with the same name may still be the owner.
        if !is_owned && owners.iter().all(|owner| owner.kind == USER) {
            *owners = vec![owner(user)];
        }
    } else {
        let stored = text(existing, PASSWORD);
        // The check comes before the comparison, whose result would confirm a guessed password.
        if stored.is_some() || is_source {
            access::check_adoption(user, &secret)?;
        }
        if !stored.map_or(is_source, |stored| stored == password) {
            return Err(Reason::ResourceConflict.because(format!(
                "the Secret {name} exists and has another purpose or password; delete it, or rename the KafkaUser"
            )));
        }
    }
    add(&mut secret.metadata.labels, labels);
    add(&mut secret.metadata.annotations, annotations);
    let data = secret.data.get_or_insert_default();
    data.insert(PASSWORD.to_owned(), ByteString(password.into()));
    data.insert(
        JAAS_CONFIG.to_owned(),
        ByteString(jaas_config(user.name(), password).into()),
    );
    Ok(secret)
}

/// The Secret without the reference that makes Kubernetes delete it with the user. `None` if it has no such reference.
pub(crate) fn detached(user: &Object, mut secret: Secret) -> Option<Secret> {
    let owners = secret.metadata.owner_references.as_mut()?;
    owners.remove(owners.iter().position(|owner| owner.uid == user.uid())?);
    Some(secret)
}

fn is_created_for(user: &Object, secret: &Secret) -> bool {
    let mut owners = secret.metadata.owner_references.iter().flatten();
    label(secret, KIND_LABEL) == Some(USER)
        && !owners.any(|owner| owner.kind == USER && owner.name != user.name())
}

fn owner(user: &Object) -> OwnerReference {
    OwnerReference {
        api_version: user.api_version.clone(),
        kind: USER.to_owned(),
        name: user.name().to_owned(),
        uid: user.uid().to_owned(),
        ..OwnerReference::default()
    }
}

/// Leaves a missing map missing if there is nothing to add, as Kubernetes does.
fn add(map: &mut Option<BTreeMap<String, String>>, entries: BTreeMap<String, String>) {
    if !entries.is_empty() {
        map.get_or_insert_default().extend(entries);
    }
}

fn jaas_config(user: &str, password: &str) -> String {
    let escapes = [('\\', r"\\"), ('"', "\\\""), ('\n', r"\n"), ('\r', r"\r")];
    let password = escapes
        .iter()
        .fold(password.to_owned(), |text, (plain, escaped)| {
            text.replace(*plain, escaped)
        });
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!("{module} required username=\"{user}\" password=\"{password}\";")
}
