//! Describes changes of configs before they are made, with the values that they replace.

use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::configs::{Alteration, ConfigChange, ConfigEntry, Resource};
use crate::kafka::admin::units::config_value;
use crate::output::with_unit;

/// The lines of a plan, such as `  retention.ms: 86400000 → 604800000`. Fails if the cluster rejects a change.
pub(crate) async fn config_plan(
    client: &Client,
    resource: &Resource,
    alterations: &[Alteration],
) -> Result<Vec<String>, Error> {
    client.alter_configs(resource, alterations, true).await?;
    // The user may change configs without the permission to see them.
    let current = client.describe_configs(resource).await.unwrap_or_default();
    let lines = alterations.iter().map(|alteration| line(alteration, &current));
    Ok(lines.collect())
}

fn line((change, key, value): &Alteration, current: &[ConfigEntry]) -> String {
    let entry = current.iter().find(|entry| entry.key == *key);
    let before = match entry {
        Some(entry) if entry.sensitive => "(hidden)",
        Some(entry) => entry.value.as_deref().map(or_empty).unwrap_or_default(),
        None => "",
    };
    let after = value
        .as_deref()
        .map(|value| config_value(key, value))
        .unwrap_or_default();
    let (before, after) = (with_unit(key, before), with_unit(key, or_empty(&after)));
    match change {
        ConfigChange::Set if entry.is_some_and(|entry| entry.sensitive) => {
            format!("  {key}: {before} → (hidden)")
        }
        ConfigChange::Set => format!("  {key}: {before} → {after}"),
        ConfigChange::Delete => format!("  {key}: {before} → the default"),
        ConfigChange::Append => format!("  {key}: {before}, and {after}"),
        ConfigChange::Subtract => format!("  {key}: {before}, without {after}"),
    }
}

/// An empty value is not the default. An empty `cleanup.policy`, for example, keeps all records.
pub(crate) fn or_empty(value: &str) -> &str {
    if value.is_empty() { "(empty)" } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_have_the_old_and_the_new_value() {
        let entry = |key: &str, value: &str, sensitive: bool| ConfigEntry {
            key: key.to_owned(),
            value: (!sensitive).then(|| value.to_owned()),
            source: "topic",
            is_default: false,
            read_only: false,
            sensitive,
            kind: "string",
            documentation: None,
            synonyms: Vec::new(),
        };
        let current = [
            entry("retention.ms", "5", false),
            entry("cleanup.policy", "", false),
            entry("ssl.key.password", "", true),
        ];
        let shown = |change, key: &str, value: &str| {
            line(&(change, key.to_owned(), Some(value.to_owned())), &current)
        };
        assert_eq!(
            shown(ConfigChange::Set, "retention.ms", "7d"),
            "  retention.ms: 5 → 604800000 (7d)"
        );
        assert_eq!(
            shown(ConfigChange::Delete, "retention.ms", ""),
            "  retention.ms: 5 → the default"
        );
        assert_eq!(
            shown(ConfigChange::Set, "cleanup.policy", ""),
            "  cleanup.policy: (empty) → (empty)"
        );
        let secret = shown(ConfigChange::Set, "ssl.key.password", "hunter2");
        assert_eq!(secret, "  ssl.key.password: (hidden) → (hidden)");
    }
}
