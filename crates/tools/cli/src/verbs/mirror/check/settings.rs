//! Compares the topic configs and ACLs of both clusters.

use strom_config::{ConfigMap, SourceConfig, copy_configs};
use strom_security::Principal;

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::changes::config_plan::or_empty;
use crate::kafka::KafkaError;
use crate::kafka::admin::acls::name_of;
use crate::kafka::admin::configs::ConfigEntry;
use crate::verbs::mirror::source::acls;

pub(super) async fn check_configs(
    scope: &CheckScope<'_>,
    obstacles: &mut Obstacles,
) -> Result<(), KafkaError> {
    let names = Vec::from_iter(scope.mirrored());
    let of_source = scope.source.client.topics_configs(&names, None).await?;
    let mut of_here = scope.here.topics_configs(&names, None).await?;
    for (topic, source) in of_source {
        let Some(here) = of_here.remove(&topic) else {
            continue;
        };
        let compared = source.and_then(|source| here.map(|here| differences(&source, &here)));
        for difference in obstacles.checked("topic configs", compared).unwrap_or_default() {
            obstacles.add(ObstacleKind::ConfigsDiffer, format!("{topic} ({difference})"));
        }
    }
    Ok(())
}

/// The configs that do not have the value that a mirror would give them.
fn differences(source: &[ConfigEntry], here: &[ConfigEntry]) -> Vec<String> {
    let source: Vec<SourceConfig<'_>> = source.iter().map(SourceConfig::from).collect();
    let values = here
        .iter()
        .filter_map(|entry| Some((entry.key.clone(), entry.value.clone()?)));
    let values: ConfigMap = values.collect();
    let copies = copy_configs(&source, &values, |key| values.get(key).cloned());
    let differences = copies.iter().filter_map(|(key, copy)| {
        let (wanted, value) = (copy.value()?, values.get(key)?.as_str());
        // The order of a list has no meaning.
        let is_same = value == wanted || value.split(',').eq(wanted.rsplit(','));
        (!is_same).then(|| format!("{key} is {} instead of {}", or_empty(value), or_empty(wanted)))
    });
    differences.collect()
}

pub(super) async fn check_acls(scope: &CheckScope<'_>, obstacles: &mut Obstacles) -> Result<(), KafkaError> {
    let of_source = acls(&scope.source.client).await?;
    let of_here = acls(scope.here).await?;
    let user = scope.source.user.as_deref().map(Principal::user);
    // Only the source needs the permissions of the mirror's user.
    for acl in of_source
        .difference(&of_here)
        .filter(|acl| user.as_ref() != Some(&acl.principal))
    {
        obstacles.add(ObstacleKind::AclsMissing, name_of(acl));
    }
    Ok(())
}
