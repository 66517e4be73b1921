//! Finds the cluster's built-in registry for one session.

use std::sync::Arc;
use std::time::Duration;

use strom_http_clients::registry::SchemaRegistry;
use strom_kafka_client::Client;
use strom_kafka_client::admin::schema_registry::registry_listener;
use strom_tasks::Clock;

use super::store::Schemas;
use crate::cached::Cached;
use crate::error::{ApiError, ErrorKind};

/// Each session has its own cache of schemas, because the user's ACLs decide which of them it may contain.
pub(crate) struct BuiltInRegistry {
    clock: Clock,
    schemas: Cached<Option<Arc<Schemas>>>,
}

impl BuiltInRegistry {
    pub(crate) fn new(clock: &Clock) -> Self {
        BuiltInRegistry {
            clock: clock.clone(),
            schemas: Cached::new(clock.clone()),
        }
    }

    /// `None` if the cluster has no registry. The address is looked up again after some seconds, because the client may
    /// have moved to another gateway.
    pub(crate) async fn schemas(&self, client: &Client) -> Result<Option<Arc<Schemas>>, ApiError> {
        let found = self.schemas.get(false, Box::pin(self.discover(client))).await?;
        Ok(Option::clone(&found))
    }

    async fn discover(&self, client: &Client) -> Result<Option<Arc<Schemas>>, ApiError> {
        let Some(listener) = registry_listener(client).await? else {
            return Ok(None);
        };
        let known = self.schemas.last().and_then(|last| Option::clone(&last));
        if let Some(known) = known.filter(|known| known.registry().built_in_listener() == Some(&listener)) {
            return Ok(Some(known));
        }
        let registry = SchemaRegistry::built_in(listener, client.security()).map_err(|problem| {
            ApiError::new(
                ErrorKind::ServiceUnavailable,
                format!("the schema registry: {problem}"),
            )
        })?;
        Ok(Some(Arc::new(Schemas::new(registry, self.clock.clone()))))
    }

    /// Frees the schemas if they were not needed for this long.
    pub(crate) fn drop_older_than(&self, age_max: Duration) {
        self.schemas.drop_older_than(age_max);
    }
}
