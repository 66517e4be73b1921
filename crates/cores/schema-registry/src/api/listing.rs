//! Lists contexts, subjects, versions and schemas. A list leaves out what the client may not describe.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use strom_security::acl::Operation;

use super::reading::find_version;
use super::{Call, Decision, Outcome, answer, response};
use crate::error::RegistryError;
use crate::schema::SchemaVersion;
use crate::subject::{ALL_CONTEXTS, Context, Subject};

/// Clients page through longer lists with `offset`.
const SCHEMAS_MAX: usize = 1000;
const PAGE_BYTES_MAX: usize = 32 << 20;

pub(super) fn contexts(call: Call<'_>) -> Outcome {
    let sees_all = call.check_cluster(Operation::Describe).is_ok();
    let is_visible = |context: &&Context| {
        let mut versions = call.registry.versions.in_scope(&context.subject(""));
        sees_all || versions.any(|version| call.may_describe(&version.subject))
    };
    let (query, default) = (&call.request.query, Context::default());
    let prefix = query.get("contextPrefix").unwrap_or_default();
    let all = [&default]
        .into_iter()
        .chain(call.registry.contexts.iter().filter(is_visible));
    let listed = all.filter(|context| context.as_str().starts_with(prefix));
    answer(&query.page(listed).collect::<Vec<_>>())
}

pub(super) fn subjects(call: Call<'_>) -> Outcome {
    let default_prefix = if call.request.context.is_some() {
        ""
    } else {
        ALL_CONTEXTS
    };
    let has_prefix = prefix_filter(call, default_prefix);
    let mut is_live: BTreeMap<&Subject, bool> = BTreeMap::new();
    for version in call
        .registry
        .versions
        .all()
        .filter(|version| has_prefix(&version.subject))
    {
        *is_live.entry(&version.subject).or_default() |= !version.deleted;
    }
    is_live.retain(|subject, is_live| is_listed(call, !*is_live) && call.may_describe(subject));
    let names: BTreeSet<String> = is_live.into_keys().map(Subject::to_string).collect();
    answer(&call.request.query.page(names).collect::<Vec<_>>())
}

pub(super) fn versions(call: Call<'_>, subject: &Subject) -> Outcome {
    call.check(Operation::Describe, subject)?;
    let versions = || call.registry.versions.of_subject(subject);
    let with_deleted = call.flag("deleted") || call.flag("deletedOnly");
    if !versions().any(|version| with_deleted || !version.deleted) {
        return Err(RegistryError::SubjectNotFound(subject.to_string()));
    }
    let numbers = versions().filter_map(|version| match call.flag("deletedAsNegative") {
        true if version.deleted => version.version.checked_neg(),
        true => Some(version.version),
        false => is_listed(call, version.deleted).then_some(version.version),
    });
    answer(&call.request.query.page(numbers).collect::<Vec<_>>())
}

pub(super) fn referrers(call: Call<'_>, subject: &Subject, number: i32) -> Outcome {
    let target = find_version(call, subject, number, true)?;
    let referrers = call.registry.versions.referrers(target.key());
    let listed = referrers.filter(|version| is_listed(call, version.deleted));
    let ids: BTreeSet<_> = listed.map(SchemaVersion::context_id).collect();
    answer(&call.request.query.page(ids).map(|(_, id)| id).collect::<Vec<_>>())
}

pub(super) fn schemas(call: Call<'_>) -> Outcome {
    let (query, has_prefix) = (&call.request.query, prefix_filter(call, ""));
    let mut aliases: BTreeMap<Subject, Vec<String>> = BTreeMap::new();
    for alias in call
        .registry
        .configs
        .keys()
        .filter(|alias| call.flag("aliases") && has_prefix(alias))
    {
        let target = call.registry.resolve_alias(alias);
        if target != *alias && call.may_describe(alias) {
            aliases.entry(target).or_default().push(alias.to_string());
        }
    }
    let all = call
        .registry
        .versions
        .all()
        .filter(|version| is_listed(call, version.deleted));
    let wanted = all.filter(|version| has_prefix(&version.subject) || aliases.contains_key(&version.subject));
    let mut listed: Vec<&SchemaVersion> = wanted.collect();
    if call.flag("latestOnly") {
        let subjects = listed.chunk_by(|one, other| one.subject == other.subject);
        listed = subjects.filter_map(|versions| versions.last().copied()).collect();
    }
    let rule_type = query.get("ruleType").filter(|name| !name.is_empty());
    let listed = listed.into_iter().filter(|version| {
        rule_type.is_none_or(|name| version.schema.contract.has_rule_of_type(name))
            && call.may_describe(&version.subject)
    });
    let mut page = String::from("[");
    for version in query
        .page(listed)
        .take(SCHEMAS_MAX)
        .take_while(|_| call.has_time())
    {
        let mut fields = response::version_fields(call, version)?;
        let names = aliases.get(&version.subject).cloned();
        fields.extend(names.map(|names| ("aliases".to_owned(), Value::from(names))));
        page.extend([
            if page == "[" { "" } else { "," },
            &serde_json::to_string(&fields)?,
        ]);
        if page.len() > PAGE_BYTES_MAX {
            return Err(RegistryError::NotPermitted(format!(
                "The list exceeds {} MiB. Read it in parts, with offset and limit",
                PAGE_BYTES_MAX >> 20
            )));
        }
    }
    Ok(Decision {
        body: page + "]",
        change: None,
    })
}

fn is_listed(call: Call<'_>, is_deleted: bool) -> bool {
    match call.flag("deletedOnly") {
        true => is_deleted,
        false => !is_deleted || call.flag("deleted"),
    }
}

fn prefix_filter(call: Call<'_>, default: &str) -> impl Fn(&Subject) -> bool + use<> {
    let prefix = call.request.query.get("subjectPrefix").unwrap_or(default);
    let name = prefix.strip_prefix(ALL_CONTEXTS);
    let (is_everywhere, prefix) = (name.is_some(), call.request.subject(name.unwrap_or(prefix)));
    move |subject| {
        (is_everywhere || subject.context == prefix.context) && subject.name.starts_with(&*prefix.name)
    }
}
