//! Compares the topic configs, replicas and ACLs of both clusters.

use strom_config::{ConfigMap, SCHEMA_REGISTRY, SourceConfig, copy_configs, is_schema_config};

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::changes::config_plan::or_empty;
use crate::exit::Error;
use crate::kafka::KafkaError;
use crate::kafka::admin::acls::{AclSupport, name_of};
use crate::kafka::admin::configs::ConfigEntry;
use crate::verbs::mirror::acl_plan::AclScope;
use crate::verbs::mirror::durability::lower_values;
use crate::verbs::mirror::names::NameFilter;
use crate::verbs::mirror::source::{acls, enforced_acls, is_for};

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
        let compared = source.and_then(|source| {
            here.map(|here| {
                [
                    differences(&source, &here),
                    validation_differences(&source, &here),
                ]
                .concat()
            })
        });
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
        (!is_same).then(|| difference(key, value, wanted))
    });
    differences.collect()
}

/// The source refuses records that are copied back if only it validates them. So these configs count even if the
/// mirror does not copy them.
fn validation_differences(source: &[ConfigEntry], here: &[ConfigEntry]) -> Vec<String> {
    let is_validation = |entry: &&ConfigEntry| is_schema_config(&entry.key) && entry.key != SCHEMA_REGISTRY;
    let differences = source.iter().filter(is_validation).filter_map(|entry| {
        let own = here.iter().find(|own| own.key == entry.key);
        let is_set = !entry.is_default || own.is_some_and(|own| !own.is_default);
        let [wanted, value] =
            [Some(entry), own].map(|one| one.and_then(|one| one.value.as_deref()).unwrap_or_default());
        (is_set && !value.eq_ignore_ascii_case(wanted)).then(|| difference(&entry.key, value, wanted))
    });
    differences.collect()
}

fn difference(key: &str, value: &str, wanted: &str) -> String {
    format!("{key} is {} instead of {}", or_empty(value), or_empty(wanted))
}

pub(super) async fn check_durability(
    scope: &CheckScope<'_>,
    obstacles: &mut Obstacles,
) -> Result<(), KafkaError> {
    for lower in lower_values(&scope.source.client, scope.here, scope.views).await? {
        obstacles.add(ObstacleKind::LessDurable, lower);
    }
    Ok(())
}

/// Returns the mirror's ACLs that only this cluster has. They are no reason to keep the source.
pub(super) async fn check_acls(
    scope: &CheckScope<'_>,
    obstacles: &mut Obstacles,
) -> Result<Vec<String>, Error> {
    let user = scope.source.mirror_user(scope.here, &scope.mirror.name).await;
    let Some(of_source) = enforced_acls(&scope.source.client).await? else {
        return Ok(Vec::new());
    };
    let of_here = acls(scope.here).await?;
    let support = AclSupport::fetch(scope.here).await?;
    for acl in of_source
        .difference(&of_here)
        .filter(|acl| !is_for(acl, user.as_deref()))
    {
        let name = support.describe_refusal(acl).unwrap_or_else(|| name_of(acl));
        obstacles.add(ObstacleKind::AclsMissing, name);
    }
    if of_here.is_subset(&of_source) {
        return Ok(Vec::new());
    }
    let mirror = scope.mirror;
    let topics = NameFilter::of_mirror(&mirror.topics, &mirror.excluded_topics)?;
    let groups = NameFilter::of_mirror(&mirror.groups, &mirror.excluded_groups)?;
    let selected = AclScope::fetch(scope.source, topics, groups).await?;
    Ok(selected.surplus(&of_here, &of_source))
}
