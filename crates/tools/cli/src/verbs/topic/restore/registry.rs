//! `strom topic restore --replace`: returns the topic of the schema registry to an earlier time.

use strom_config::SCHEMA_REGISTRY;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_types::ErrorCode;

use super::REFUSED;
use crate::changes::restore::RestoreTarget;
use crate::exit::Error;
use crate::kafka::admin::configs::{ConfigChange, Resource};
use crate::kafka::admin::schema_registry::registry_health;
use crate::kafka::admin::topic_changes::delete_topic;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;
use crate::verbs::topic::trash_notice::TrashNotice;

/// The topic may have lacked these at the restore point.
const REGISTRY_CONFIGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), (SCHEMA_REGISTRY, "true")];

/// `source` has the configs that select the records. The registry leaves the name free between the deletion and the restore.
pub(super) async fn replace(
    target: &RestoreTarget<'_>,
    source: &[(&str, &str)],
    yes: bool,
    client: &Client,
    output: &mut Output,
) -> Result<CreatableTopicResult, Error> {
    let (name, configs) = (target.topic, [source, &REGISTRY_CONFIGS].concat());
    let explain = |error| target.explain(error, REFUSED);
    let health = registry_health(client).await?;
    let Some(health) = health.filter(|health| *health.topic == *name) else {
        return Err(Error::failed(
            format!("{name} is not the topic of this cluster's schema registry"),
            "restore it beside the existing topic with --to",
        ));
    };
    let names = [name.to_owned()];
    if client.existing_topics(&names).await?.is_empty() {
        return target.create(&configs, client).await.map_err(explain);
    }
    // A mirror or another registry may write to it.
    if let Some(reason) = health.read_only_reason.as_deref() {
        return Err(Error::failed(format!("cannot replace {name}"), reason));
    }
    // With its own name, the check would end at the existing topic.
    let free_name = format!("{name}-restore-check");
    let trial = RestoreTarget {
        to: Some(&free_name),
        dry_run: true,
        ..*target
    };
    let checked = trial.create(&configs, client).await;
    let checked = checked.map_err(|error| trial.explain(error, REFUSED))?;
    if target.dry_run {
        return Ok(checked);
    }
    let plan = format!(
        "to replace: {name}. The registry loses all later changes, so consumers cannot decode records with later schemas.{}",
        TrashNotice::of(&names, client).await.text
    );
    output.confirm(&plan, yes)?;
    set_mark(name, false, client).await?;
    // A deletion can wait for a restore point and time out. The client's next attempt may then find no topic.
    if let Err(error) = delete_topic(client, name).await
        && error.code() != Some(ErrorCode::UnknownTopicOrPartition)
    {
        output.note(&format!(
            "{name} is not restored. If it is deleted later, the registry has no schemas until you run this command again"
        ));
        if let Err(error) = set_mark(name, true, client).await {
            output.note(&format!(
                "warning: cannot set {SCHEMA_REGISTRY}=true again: {error}"
            ));
        }
        return Err(error.into());
    }
    output.note(&format!(
        "deleted {name}; if the restore fails, run this command again"
    ));
    target.create(&configs, client).await.map_err(explain)
}

async fn set_mark(name: &str, is_marked: bool, client: &Client) -> Result<(), KafkaError> {
    let change = (
        ConfigChange::Set,
        SCHEMA_REGISTRY.to_owned(),
        Some(is_marked.to_string()),
    );
    client
        .alter_configs(&Resource::topic(name), &[change], false)
        .await
}
