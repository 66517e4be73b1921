//! Finds schema ids that would have two meanings once a mirror brings the source's records.

use strom_config::SCHEMAS_TOPIC;
use strom_operations::partition_names::named;
use strom_schema_registry::{Registry, VersionId};
use strom_types::ErrorCode;

use super::registry::{load_registry, topic_of};
use super::source::SourceCluster;
use crate::exit::Error;
use crate::kafka::admin::schema_registry::registry_health;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// Refuses a mirror whose records this cluster's registry would decode with the wrong schemas. If that is unknown, a
/// script gets only a warning, because released versions created mirrors without a connection to the source.
pub(super) async fn check(
    source: Result<SourceCluster, Error>,
    here: &Client,
    yes: bool,
    output: &mut Output,
) -> Result<(), Error> {
    let source = source.map_err(|error| error.to_string());
    let client = source.as_ref().map(|source| &source.client);
    match Box::pin(ambiguous_ids(client.map_err(Clone::clone), here)).await {
        Ok(ids) if ids.is_empty() => Ok(()),
        Ok(ids) => Err(Error::failed(
            format!(
                "consumers would decode copied records wrongly, because the source cluster uses or will use these ids of \
                 this cluster's registry for other schemas: {}",
                named(&ids)
            ),
            "add --no-schema-check if the copied records have no schema ids, or their consumers keep the source's registry; \
             if no record here uses these ids, see \"Ids\" in docs/using/schema-registry.md",
        )),
        Err(reason) => {
            output.note(&not_compared(&reason));
            output.confirm_at_terminal("to create: a mirror whose schema ids are not checked", yes)
        }
    }
}

/// For late records. The source's registry may have given out ids after its topic was last copied.
pub(super) async fn warning(source: &Client, here: &Client) -> Option<String> {
    match Box::pin(lacking_ids(source, here)).await {
        Ok(ids) if ids.is_empty() => None,
        Ok(ids) => Some(format!(
            "warning: these schema ids of the source cluster are unknown here, or mean other schemas: {}. Late records may \
             have them; see \"Ids\" in docs/using/schema-registry.md",
            named(&ids)
        )),
        Err(reason) => Some(not_compared(&reason)),
    }
}

async fn lacking_ids(source: &Client, here: &Client) -> Result<Vec<String>, String> {
    let own = OwnRegistry::load(here).await?;
    match load_from_source(source, &own.topic).await? {
        Some(old) => Ok(with_subjects(own.registry.lacking_ids(&old))),
        None if own.has_had_schemas() => Err(own.absence_in_source()),
        None => Ok(Vec::new()),
    }
}

fn not_compared(reason: &str) -> String {
    format!(
        "warning: copied records may have ids that mean other schemas here. The ids cannot be compared: {reason}"
    )
}

/// The ids with their subjects here, or why they are unknown. The source is needed only if this cluster has had schemas.
pub(super) async fn ambiguous_ids(
    source: Result<&Client, String>,
    here: &Client,
) -> Result<Vec<String>, String> {
    let own = OwnRegistry::load(here).await?;
    if !own.has_had_schemas() {
        return Ok(Vec::new());
    }
    let old = load_from_source(source?, &own.topic).await?;
    let old = old.ok_or_else(|| own.absence_in_source())?;
    Ok(match own.registry.version_count() {
        // Records here may still carry them.
        0 => vec![format!("up to {} (their schemas are deleted)", own.highest_id)],
        _ => with_subjects(own.registry.ambiguous_ids(&old)),
    })
}

/// The registry of this cluster. It is empty if its topic is missing.
struct OwnRegistry {
    topic: String,
    highest_id: i32,
    registry: Registry,
}

impl OwnRegistry {
    async fn load(here: &Client) -> Result<Self, String> {
        let of_here = |error| format!("in this cluster: {error}");
        let health = registry_health(here).await.map_err(of_here)?;
        let topic = topic_of(health.as_ref());
        let registry = load_if_present(here, &topic).await.map_err(of_here)?;
        Ok(OwnRegistry {
            topic,
            highest_id: health.map_or(0, |health| health.highest_id),
            registry: registry.unwrap_or_default(),
        })
    }

    fn has_had_schemas(&self) -> bool {
        self.registry.version_count() > 0 || self.highest_id != 0
    }

    fn absence_in_source(&self) -> String {
        let topic = &self.topic;
        format!("the source cluster has no topic {topic}, but may use a registry with another storage")
    }
}

fn with_subjects(ids: Vec<VersionId>) -> Vec<String> {
    Vec::from_iter(ids.into_iter().map(|one| format!("{} ({})", one.id, one.subject)))
}

/// `topic` is that of this cluster's registry.
async fn load_from_source(source: &Client, topic: &str) -> Result<Option<Registry>, String> {
    for name in [topic, SCHEMAS_TOPIC] {
        let old = load_if_present(source, name).await;
        if let Some(old) = old.map_err(|error| format!("in the source cluster: {error}"))? {
            return Ok(Some(old));
        }
    }
    Ok(None)
}

/// A topic that the user may not describe is an error.
async fn load_if_present(client: &Client, topic: &str) -> Result<Option<Registry>, KafkaError> {
    match client.topic(topic).await {
        Ok(_) => load_registry(client, topic).await.map(Some),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        Err(error) => Err(error),
    }
}
