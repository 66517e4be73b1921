//! The source's schema registry: how it moves, and whether its ids mean other schemas here.

use strom_config::SCHEMAS_TOPIC;

use super::advice::Advice;
use crate::kafka::{Client, TopicView};
use crate::verbs::mirror::registry::registry_topic;
use crate::verbs::mirror::schema_ids::ambiguous_ids;

/// `views` has all topics of the source, also those that the mirror does not select.
pub(super) async fn advise(
    source: &Client,
    here: &Client,
    mirror: &str,
    views: &[TopicView],
    advice: &mut Advice,
) {
    let own = registry_topic(here).await.unwrap_or_else(|error| {
        advice.unread("the schemas of this cluster", &error);
        SCHEMAS_TOPIC.to_owned()
    });
    let exists = |name: &&str| views.iter().any(|topic| topic.name == *name);
    let Some(topic) = [own.as_str(), SCHEMAS_TOPIC].into_iter().find(exists) else {
        return;
    };
    advice.tasks.push(format!(
        "the source has the topic of a schema registry. To move it (see docs/using/schema-registry.md): \
         1. mirror {topic} with the other topics, and with --forward-writes if you want a way back; \
         2. point clients at Strom's registry, and register new schemas at the old one; \
         3. stop the old registry, and run `strom mirror move-registry {mirror}`"
    ));
    match Box::pin(ambiguous_ids(Ok(source), here)).await {
        Ok(ids) => advice.task(
            "these schema ids mean other schemas here, so consumers of the copies must keep using the old registry",
            &ids,
        ),
        Err(reason) => advice.tasks.push(format!(
            "check the schema ids of both clusters by hand, because they cannot be read: {reason}"
        )),
    }
}
