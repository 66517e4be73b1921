//! The values in force that can change when a cluster begins to vote on its settings. It has no votes before that, so
//! this module compares the nodes' files itself.

use std::collections::BTreeMap;

use futures::future::join_all;
use strom_config::{ConfigMap, Dispute, Scope, Tally, Vote, disputes, registry, tally};
use strom_operations::health::{MIN_ISR, health_report};
use strom_operations::partition_names::named;
use strom_types::Role;

use crate::kafka::admin::configs::{ConfigEntry, Resource};
use crate::kafka::{Client, KafkaError};
use crate::output::joined;

type BrokerConfigs = BTreeMap<i32, Vec<ConfigEntry>>;

/// Returns a line for each change. A failed request is a line too, because it must not prevent the upgrade.
pub(super) async fn setting_changes(client: &Client) -> Vec<String> {
    let mut lines = Vec::new();
    if let Err(error) = add_changes(client, &mut lines).await {
        lines.push(unchecked(&error));
    }
    lines
}

fn unchecked(error: &KafkaError) -> String {
    format!("not all settings could be compared: {error}")
}

async fn add_changes(client: &Client, lines: &mut Vec<String>) -> Result<(), KafkaError> {
    let describe = |id: i32| async move { (id, client.describe_configs(&Resource::broker(id)).await) };
    let mut brokers = BrokerConfigs::new();
    for (id, entries) in join_all(client.broker_ids().await?.into_iter().map(describe)).await {
        match entries {
            Ok(entries) => brokers.extend([(id, entries)]),
            Err(error) => lines.push(unchecked(&error)),
        }
    }
    let (voted, disputed) = count_votes(&brokers);
    lines.extend(disputed);
    if let Some(min_isr) = voted.get(MIN_ISR).and_then(|text| text.parse::<i32>().ok()) {
        let topics = topics_below(client, min_isr).await?;
        if !topics.is_empty() {
            lines.push(format!("{MIN_ISR}: rises to {min_isr} for {}", named(&topics)));
        }
    }
    let nodes = health_report(client).await?.and_then(|report| report.nodes);
    for key in nodes.unwrap_or_default().misplaced_keys {
        let known = registry().get(Scope::Broker, &key.name);
        let Some(setting) = known.and_then(|known| known.cluster_setting.as_ref()) else {
            continue;
        };
        let voter_among = |roles: &[String]| {
            let mut voters = setting.voters.iter().map(|role| role.name());
            voters.find(|voter| roles.iter().any(|role| role == voter))
        };
        if let (Some(set_on), Some(missing_on)) = (voter_among(&key.set_on), voter_among(&key.missing_on)) {
            lines.push(format!(
                "{}: the {set_on}s set it, but the {missing_on}s do not",
                key.name
            ));
        }
    }
    Ok(())
}

/// The topics that have a lower minimum ISR from the controllers' file.
async fn topics_below(client: &Client, min_isr: i32) -> Result<Vec<String>, KafkaError> {
    let names: Vec<String> = client
        .all_topics()
        .await?
        .into_iter()
        .map(|topic| topic.name)
        .collect();
    let mut configs = client.topics_configs(&names, Some(&[MIN_ISR])).await?;
    let is_lower = |entry: &ConfigEntry| {
        let value = entry.value.as_deref().and_then(|text| text.parse::<i32>().ok());
        matches!(entry.source, "static" | "default") && value.is_some_and(|value| value < min_isr)
    };
    configs.retain(|_, entries| entries.iter().flatten().any(is_lower));
    Ok(configs.into_keys().collect())
}

/// Returns the result of the brokers' votes, and a line for each dispute that no dynamic default overrides.
fn count_votes(brokers: &BrokerConfigs) -> (ConfigMap, Vec<String>) {
    let files: Vec<ConfigMap> = brokers.values().map(|entries| layer(entries, "static")).collect();
    let dynamic: ConfigMap = brokers
        .values()
        .flat_map(|entries| layer(entries, "cluster"))
        .collect();
    let votes = Vec::from_iter(brokers.keys().zip(&files).map(|(id, file)| Vote {
        role: Role::Broker,
        node_id: *id,
        values: Some(file),
    }));
    let safest = tally(&Tally::default(), &votes).values;
    let mut all = disputes(&safest, &votes);
    all.retain(|dispute| !dynamic.contains_key(dispute.name));
    (safest, all.iter().map(dispute_line).collect())
}

fn layer(entries: &[ConfigEntry], source: &str) -> ConfigMap {
    let synonyms = entries.iter().flat_map(|entry| &entry.synonyms);
    synonyms
        .filter(|(of, _, _)| *of == source)
        .filter_map(|(_, name, value)| Some((name.clone(), value.clone()?)))
        .collect()
}

fn dispute_line(dispute: &Dispute) -> String {
    let sides = dispute.votes.iter().map(|(value, voters)| {
        let ids: Vec<i32> = voters.iter().map(|(_, id)| *id).collect();
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        format!("{value:?} on {noun} {}", joined(&ids))
    });
    let sides = Vec::from_iter(sides).join(", ");
    format!("{}: {sides}. The safest is {:?}", dispute.name, dispute.in_force)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn min_isr_3(source: &'static str) -> Vec<ConfigEntry> {
        vec![ConfigEntry {
            key: MIN_ISR.to_owned(),
            value: Some("3".to_owned()),
            source,
            is_default: false,
            read_only: false,
            sensitive: false,
            kind: "int",
            documentation: None,
            synonyms: vec![(source, MIN_ISR.to_owned(), Some("3".to_owned()))],
        }]
    }

    #[test]
    fn one_differing_file_is_named_unless_a_dynamic_default_overrides_it() {
        let lines = |other| count_votes(&[(1, other), (2, min_isr_3("static"))].into()).1;
        assert_eq!(
            lines(Vec::new()),
            [r#"min.insync.replicas: "1" on broker 1, "3" on broker 2. The safest is "3""#]
        );
        assert!(lines(min_isr_3("static")).is_empty());
        assert!(lines(min_isr_3("cluster")).is_empty());
    }
}
