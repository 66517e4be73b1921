//! The generated part of `docs/reference/configuration.md`: tables of all keys, by area.

use std::fmt::Write as _;

use strom_types::Role;

use crate::key::{Effect, Key, Update};
use crate::kind::Kind;
use crate::registry::registry;
use crate::scope::Scope;

/// Markdown tables of all keys, in the order of the registry.
pub fn reference_tables() -> String {
    let mut text = String::new();
    let mut area = "";
    for key in registry().all() {
        if key.area != area {
            area = key.area;
            let effect = if key.scope == Scope::Broker {
                "read by"
            } else {
                "effect"
            };
            let _ = write!(
                text,
                "\n### {area}\n\n| key | type | default | valid | change | {effect} | description |\n\
                 |---|---|---|---|---|---|---|\n"
            );
        }
        row(&mut text, key);
    }
    let _ = write!(
        text,
        "\n### Keys of older Kafka versions, and internal keys\n\nThese keys are accepted, but have no effect.\n\n| key | why |\n|---|---|\n"
    );
    for retired in registry().all_retired() {
        let _ = writeln!(text, "| `{}` | {} |", retired.name, retired.doc);
    }
    text
}

fn row(text: &mut String, key: &Key) {
    let default = match (key.default, key.required) {
        (_, true) => "(by role)".to_owned(),
        (None, false) => "none".to_owned(),
        (Some(""), false) => "empty".to_owned(),
        (Some(value), false) => format!("`{value}`"),
    };
    let update = match key.update {
        Update::ReadOnly => "restart",
        Update::PerBroker => "per broker",
        Update::ClusterWide => "cluster",
        Update::Resource => "any time",
    };
    let effect = match key.effect {
        Effect::Honoured if key.scope == Scope::Broker => readers(key),
        Effect::Honoured => "honoured".to_owned(),
        Effect::NotYet => "not yet".to_owned(),
        Effect::Ignored => "ignored".to_owned(),
    };
    let _ = writeln!(
        text,
        "| `{}` | {} | {default} | {} | {update} | {effect} | {} |",
        key.name,
        kind(key.kind),
        key.valid,
        key.doc
    );
}

fn readers(key: &Key) -> String {
    let names = |roles: &[Role]| Vec::from_iter(roles.iter().map(|role| role.name())).join(", ");
    match &key.cluster_setting {
        Some(setting) => format!(
            "{}; [vote](#cluster-settings): {}",
            names(&key.roles),
            names(&setting.voters)
        ),
        None if key.roles.is_empty() => "each node".to_owned(),
        None => names(&key.roles),
    }
}

fn kind(kind: Kind) -> String {
    kind.name().to_ascii_lowercase()
}
