//! Finds a schema registry that has not moved, or that cannot serve all ids.

use strom_http_clients::registry::SchemaRegistry;

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::args::RegistryArgs;
use crate::kafka::{Client, KafkaError};
use crate::verbs::mirror::registry::{is_marked, load_registry, registry_topic, running_registries};

pub(super) async fn check(scope: &CheckScope<'_>, obstacles: &mut Obstacles) -> Result<(), KafkaError> {
    let topic = registry_topic(scope.here).await?;
    if !scope.mirrored().contains(&topic) {
        return Ok(());
    }
    for conflict in load_registry(scope.here, &topic).await?.conflicting_ids() {
        obstacles.add(ObstacleKind::SchemaIdsConflict, conflict.to_string());
    }
    // Another registry can keep the topic, if it uses this cluster.
    if is_marked(scope.here, &topic).await? || !running_registries(scope.here).await?.is_empty() {
        return Ok(());
    }
    obstacles.add(ObstacleKind::RegistryNotMoved, topic.clone());
    match Box::pin(default_levels(scope.old_registry, scope.here)).await {
        Ok([wanted, level]) if wanted == level => {}
        Ok([wanted, level]) => obstacles.add(
            ObstacleKind::ConfigsDiffer,
            format!("{topic} (the default compatibility level is {level} instead of {wanted})"),
        ),
        Err(reason) => obstacles.add(
            ObstacleKind::NotChecked,
            format!("the default compatibility level ({reason})"),
        ),
    }
    Ok(())
}

/// Those of the old registry and of this cluster's. A level in a registry's settings is not in its topic.
async fn default_levels(old: Option<&SchemaRegistry>, here: &Client) -> Result<[String; 2], String> {
    let old = old.ok_or("name the old registry with --source-registry")?;
    let wanted = old.default_compatibility().await;
    let wanted = wanted.map_err(|error| format!("the old registry {error}"))?;
    let own = RegistryArgs::built_in(here).await;
    let level = own
        .map_err(|error| error.to_string())?
        .default_compatibility()
        .await;
    let level = level.map_err(|error| format!("this cluster's registry {error}"))?;
    Ok([wanted, level])
}
