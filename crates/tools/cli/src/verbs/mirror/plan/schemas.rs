//! The steps that move the source's schema registry to this cluster.

use strom_config::{SCHEMA_REGISTRY, SCHEMAS_TOPIC};

use super::advice::Advice;
use crate::kafka::TopicView;

/// `views` has all topics of the source, also those that the mirror does not select.
pub(super) fn advise(views: &[TopicView], advice: &mut Advice) {
    if views.iter().any(|topic| topic.name == SCHEMAS_TOPIC) {
        advice.tasks.push(format!(
            "the source has the topic of a schema registry. To move it (see docs/using/schema-registry.md): \
             1. mirror {SCHEMAS_TOPIC} with the other topics, and with --forward-writes if you want a way back; \
             2. point clients at Strom's registry, and register new schemas at the old one; \
             3. stop the old registry, promote {SCHEMAS_TOPIC}, and set its config {SCHEMA_REGISTRY}=true"
        ));
    }
}
