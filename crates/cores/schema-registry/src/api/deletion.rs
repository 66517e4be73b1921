//! Deletes versions, subjects and contexts. A soft-deleted schema can still be read by its id.

use serde_json::json;
use strom_security::acl::Operation;

use super::reading::not_found;
use super::{Call, Decision, Outcome, answer};
use crate::error::RegistryError;
use crate::record::{Key, Record};
use crate::schema::SchemaVersion;
use crate::subject::{Context, Subject};

pub(super) fn delete_version(call: Call<'_>, subject: &Subject, number: i32) -> Outcome {
    call.check(Operation::Delete, subject)?;
    let found = call.registry.versions.find(subject, number);
    let version =
        found.ok_or_else(|| not_found(call, subject, true, RegistryError::VersionNotFound(number)))?;
    let (is_permanent, number) = (call.flag("permanent"), version.version);
    if version.deleted && !is_permanent {
        return Err(RegistryError::VersionSoftDeleted(subject.to_string(), number));
    }
    call.check_writable(subject)?;
    check_unreferenced(call, version, |referrer| is_permanent || !referrer.deleted)?;
    let records = match (is_permanent, version.deleted) {
        (true, false) => return Err(RegistryError::VersionNotSoftDeleted(subject.to_string(), number)),
        (true, true) => tombstones(call, subject, &[version]),
        (false, _) => vec![Key::of_version(version).record(&SchemaVersion {
            deleted: true,
            ..version.clone()
        })],
    };
    call.commit(
        answer(&number),
        records,
        format!("{} version {number} of {subject}", verb(is_permanent)),
    )
}

pub(super) fn delete_subject(call: Call<'_>, subject: &Subject) -> Outcome {
    call.check(Operation::Delete, subject)?;
    let is_permanent = call.flag("permanent");
    let mut versions: Vec<&SchemaVersion> = call.registry.versions.of_subject(subject).collect();
    let last = versions
        .last()
        .ok_or_else(|| RegistryError::SubjectNotFound(subject.to_string()))?
        .version;
    versions.retain(|version| is_permanent || !version.deleted);
    if versions.is_empty() {
        return Err(RegistryError::SubjectSoftDeleted(subject.to_string()));
    }
    call.check_writable(subject)?;
    for version in &versions {
        check_unreferenced(call, version, |referrer| {
            referrer.subject != *subject && (is_permanent || !referrer.deleted)
        })?;
    }
    let records = match is_permanent {
        true if versions.iter().any(|version| !version.deleted) => {
            return Err(RegistryError::SubjectNotSoftDeleted(subject.to_string()));
        }
        true => tombstones(call, subject, &versions),
        // Compaction keeps only the latest such record, so it must also cover versions that are deleted already.
        false => vec![
            Key::DeleteSubject {
                subject: subject.clone(),
            }
            .record(&json!({ "subject": subject, "version": last })),
        ],
    };
    let numbers: Vec<i32> = versions.iter().map(|version| version.version).collect();
    call.commit(
        answer(&numbers),
        records,
        format!("{} {subject}", verb(is_permanent)),
    )
}

pub(super) fn delete_context(call: Call<'_>, context: &Context) -> Outcome {
    call.check_cluster(Operation::Alter)?;
    if call
        .registry
        .versions
        .in_scope(&context.subject(""))
        .next()
        .is_some()
    {
        return Err(RegistryError::ContextNotEmpty(context.as_str().to_owned()));
    }
    let done = Ok(Decision {
        body: String::new(),
        change: None,
    });
    if !call.registry.contexts.contains(context) {
        return done;
    }
    let records = call.registry.tombstones(&Key::Context {
        context: context.clone(),
    });
    call.commit(done, records, format!("deleted the context {}", context.as_str()))
}

fn check_unreferenced(
    call: Call<'_>,
    version: &SchemaVersion,
    counts: impl Fn(&SchemaVersion) -> bool,
) -> Result<(), RegistryError> {
    match call.registry.versions.referrers(version.key()).any(counts) {
        true => Err(RegistryError::ReferenceExists(
            version.subject.to_string(),
            version.version,
        )),
        false => Ok(()),
    }
}

/// The subject's config and mode go with its last version.
fn tombstones(call: Call<'_>, subject: &Subject, versions: &[&SchemaVersion]) -> Vec<Record> {
    let registry = call.registry;
    // Later versions can refer to earlier ones, and other registries apply one record at a time.
    let mut keys: Vec<Key> = versions
        .iter()
        .rev()
        .map(|version| Key::of_version(version))
        .collect();
    if registry.versions.of_subject(subject).count() == versions.len() && !subject.is_context() {
        keys.extend(registry.configs.contains_key(subject).then(|| Key::Config {
            subject: subject.clone(),
        }));
        keys.extend(registry.modes.contains_key(subject).then(|| Key::Mode {
            subject: subject.clone(),
        }));
    }
    keys.iter().flat_map(|key| registry.tombstones(key)).collect()
}

fn verb(is_permanent: bool) -> &'static str {
    if is_permanent {
        "permanently deleted"
    } else {
        "soft-deleted"
    }
}
