//! Finds schema ids that would have two meanings once a mirror brings the source's records.

use strom_config::SCHEMAS_TOPIC;
use strom_operations::partition_names::named;
use strom_schema_registry::Registry;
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

/// For late records. After a failover, each cluster's registry may have given out ids that the other one does not know.
pub(super) async fn warning(source: &Client, here: &Client) -> Option<String> {
    match Box::pin(ambiguous_ids(Ok(source), here)).await {
        Ok(ids) if ids.is_empty() => None,
        Ok(ids) => Some(format!(
            "warning: consumers will decode late records wrongly if they have one of these ids, which mean other schemas \
             in the source cluster: {}",
            named(&ids)
        )),
        Err(reason) => Some(not_compared(&reason)),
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
    let of_here = |error| format!("in this cluster: {error}");
    let health = registry_health(here).await.map_err(of_here)?;
    let topic = topic_of(health.as_ref());
    let highest_id = health.map_or(0, |health| health.highest_id);
    let own = load_if_present(here, &topic).await.map_err(of_here)?;
    let own = own.filter(|own| own.version_count() > 0);
    if own.is_none() && highest_id == 0 {
        return Ok(Vec::new());
    }
    let source = source?;
    for name in [topic.as_str(), SCHEMAS_TOPIC] {
        let old = load_if_present(source, name).await;
        if let Some(old) = old.map_err(|error| format!("in the source cluster: {error}"))? {
            let Some(own) = own else {
                // Records here may still carry them.
                return Ok(vec![format!("up to {highest_id} (their schemas are deleted)")]);
            };
            let ids = own.ambiguous_ids(&old).into_iter();
            return Ok(ids.map(|own| format!("{} ({})", own.id, own.subject)).collect());
        }
    }
    Err(format!(
        "the source cluster has no topic {topic}, but may use a registry with another storage"
    ))
}

/// A topic that the user may not describe is an error.
async fn load_if_present(client: &Client, topic: &str) -> Result<Option<Registry>, KafkaError> {
    match client.topic(topic).await {
        Ok(_) => load_registry(client, topic).await.map(Some),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        Err(error) => Err(error),
    }
}
