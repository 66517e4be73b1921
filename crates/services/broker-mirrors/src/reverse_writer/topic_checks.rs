//! Reads the configs of the source's topics while records are copied back to them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use strom_kafka_client::Client;
use strom_kafka_client::admin::configs::Resource;
use strom_locks::Mutex;
use strom_mirror::SourceChecks;
use tracing::debug;

const READ_INTERVAL: Duration = Duration::from_secs(5);
/// Older configs count as unknown.
const AGE_MAX: Duration = Duration::from_secs(10);

/// By topic. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct TopicChecks(Arc<Mutex<HashMap<Arc<str>, ConfigReading>>>);

#[derive(Default)]
struct ConfigReading {
    /// When the next request is due. `None` = now.
    due: Option<Instant>,
    /// The checks, and when they were requested.
    checks: Option<(SourceChecks, Instant)>,
}

impl TopicChecks {
    /// Never waits for the source. `None` = unknown.
    pub(super) fn get(&self, client: &Arc<Client>, topic: &Arc<str>) -> Option<SourceChecks> {
        let (now, mut topics) = (Instant::now(), self.0.lock());
        let reading = topics.entry(Arc::clone(topic)).or_default();
        if reading.due.is_none_or(|due| now >= due) {
            reading.due = Some(now + READ_INTERVAL);
            tokio::spawn(self.clone().read(Arc::clone(client), Arc::clone(topic), now));
        }
        let (checks, at) = reading.checks?;
        (now.duration_since(at) < AGE_MAX).then_some(checks)
    }

    async fn read(self, client: Arc<Client>, topic: Arc<str>, at: Instant) {
        let entries = match client.describe_configs(&Resource::topic(&topic)).await {
            Ok(entries) => entries,
            Err(error) => {
                debug!(%topic, %error, "cannot read the configs of a topic in the source cluster");
                return;
            }
        };
        let configs = entries
            .iter()
            .filter_map(|entry| Some((entry.key.as_str(), entry.value.as_deref()?)));
        let checks = SourceChecks::of(&Vec::from_iter(configs));
        self.0.lock().entry(topic).or_default().checks = checks.map(|checks| (checks, at));
    }
}
