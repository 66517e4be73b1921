//! A cache of recently used schemas. Concurrent requests for a schema share a single fetch.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use strom_http_clients::RestError;
use strom_http_clients::registry::{RegisteredSchema, SchemaError, SchemaRegistry};
use strom_locks::Mutex;
use strom_schema_formats::{Schema, SchemaId};
use strom_tasks::Clock;
use strom_types::Mono;
use tokio::time::timeout;

use super::errors::registry_error;
use crate::cached::Cached;
use crate::error::ApiError;

const SCHEMAS_MAX: usize = 500;
/// Maximum size of the text of all schemas. Parsed schemas need about ten times as much memory.
const TEXT_BYTES_MAX: usize = 4 << 20;
/// Time after which a failed fetch is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that a page waits for all its schemas. Their fetches continue in the background for the next page.
const WAIT_MAX: Duration = Duration::from_secs(1);
const NO_RESPONSE: SchemaError = SchemaError::Registry(RestError::NoResponse);

#[derive(Clone)]
struct LoadedSchema {
    ended: Mono,
    text_bytes: usize,
    schema: Result<Arc<Schema>, SchemaError>,
}

type Loading = Shared<BoxFuture<'static, LoadedSchema>>;

pub(crate) struct Schemas {
    registry: Arc<SchemaRegistry>,
    clock: Clock,
    /// The most recently used schema comes first.
    cached: Mutex<VecDeque<(SchemaId, Loading)>>,
    /// The names of all subjects, sorted.
    subjects: Cached<Vec<String>>,
}

/// The time that a page can still wait for schemas.
pub(crate) struct WaitBudget(Mutex<Duration>);

impl WaitBudget {
    pub(crate) fn new() -> Self {
        WaitBudget(Mutex::new(WAIT_MAX))
    }

    pub(crate) fn reset(&self) {
        *self.0.lock() = WAIT_MAX;
    }
}

impl Schemas {
    pub(crate) fn new(registry: SchemaRegistry, clock: Clock) -> Self {
        Schemas {
            registry: Arc::new(registry),
            subjects: Cached::new(clock.clone()),
            clock,
            cached: Mutex::default(),
        }
    }

    pub(crate) fn registry(&self) -> &SchemaRegistry {
        &self.registry
    }

    /// The names of all subjects, sorted. They are cached for a few seconds, unless `fresh` is set.
    pub(crate) async fn subjects(&self, fresh: bool) -> Result<Arc<Vec<String>>, ApiError> {
        let fetch = async {
            let subjects = self.registry.subjects(false).await;
            subjects.map_err(|error| registry_error(&error))
        };
        self.subjects.get(fresh, fetch).await
    }

    /// The latest schema of a subject, unless `version` selects another one. It is not cached, because producers need
    /// the current one.
    pub(crate) async fn registered(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<RegisteredSchema, SchemaError> {
        let found = timeout(LOAD_TIMEOUT, self.registry.registered_schema(subject, version)).await;
        found.unwrap_or(Err(NO_RESPONSE))
    }

    pub(crate) async fn get(&self, id: SchemaId, budget: &WaitBudget) -> Result<Arc<Schema>, SchemaError> {
        let left = *budget.0.lock();
        let loading = self.loading(id, !left.is_zero()).ok_or(NO_RESPONSE)?;
        if let Some(loaded) = outcome(&loading) {
            return loaded.schema;
        }
        let begun = self.clock.mono();
        let loaded = timeout(left, loading).await;
        let waited = self.clock.mono().since(begun);
        *budget.0.lock() = left.saturating_sub(waited);
        loaded.map_err(|_| NO_RESPONSE)?.schema
    }

    /// The cached or loading schema. Only starts to fetch a missing schema if the caller `waits` for it.
    fn loading(&self, id: SchemaId, waits: bool) -> Option<Loading> {
        let mut cached = self.cached.lock();
        if let Some(at) = cached.iter().position(|(known, _)| *known == id) {
            let found = cached
                .remove(at)
                .filter(|(_, loading)| !self.is_old_failure(loading));
            if let Some((_, loading)) = found {
                cached.push_front((id, loading.clone()));
                return Some(loading);
            }
        }
        if !waits {
            return None;
        }
        let loading = self.load(id);
        cached.push_front((id, loading.clone()));
        evict(&mut cached);
        Some(loading)
    }

    fn is_old_failure(&self, loading: &Loading) -> bool {
        let now = self.clock.mono();
        outcome(loading)
            .is_some_and(|loaded| loaded.schema.is_err() && now.since(loaded.ended) > RETRY_INTERVAL)
    }

    /// Starts a task that loads the schema, even if no request waits for it any more.
    fn load(&self, id: SchemaId) -> Loading {
        let (registry, clock) = (Arc::clone(&self.registry), self.clock.clone());
        let task = tokio::spawn(async move {
            let loaded = timeout(LOAD_TIMEOUT, registry.parsed_schema(id)).await;
            let (schema, text_bytes) = match loaded.unwrap_or(Err(NO_RESPONSE)) {
                Ok((schema, text_bytes)) => (Ok(Arc::new(schema)), text_bytes),
                Err(error) => (Err(error), 0),
            };
            LoadedSchema {
                ended: clock.mono(),
                text_bytes,
                schema,
            }
        });
        let stopped = LoadedSchema {
            ended: self.clock.mono(),
            text_bytes: 0,
            schema: Err(NO_RESPONSE),
        };
        task.map(|loaded| loaded.unwrap_or(stopped)).boxed().shared()
    }
}

fn outcome(loading: &Loading) -> Option<LoadedSchema> {
    loading.clone().now_or_never()
}

/// Removes the least recently used schemas.
fn evict(cached: &mut VecDeque<(SchemaId, Loading)>) {
    let text_bytes = |loading: &Loading| outcome(loading).map_or(0, |loaded| loaded.text_bytes);
    let mut total: usize = cached.iter().map(|(_, loading)| text_bytes(loading)).sum();
    while cached.len() > SCHEMAS_MAX || total > TEXT_BYTES_MAX {
        let Some((_, evicted)) = cached.pop_back() else {
            return;
        };
        total = total.saturating_sub(text_bytes(&evicted));
    }
}
