//! Drains: moves all replicas off a broker, in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_locks::Mutex;
use strom_operations::reassign::{Obstacle, Plan, cordon, drain, next_round_size, start_moves, survey};
use strom_tasks::Shutdown;
use strom_types::ErrorCode;
use tokio::time::sleep;

/// Maximum number of partitions that a response lists.
pub(crate) const LISTED_MAX: usize = 500;
/// How often to check whether more moves can start.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(30);

/// A partition that cannot be moved, and why.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct StuckPartition {
    topic: String,
    partition: i32,
    reason: String,
}

impl StuckPartition {
    pub(crate) fn new(key: &TopicPartition, reason: impl Into<String>) -> Self {
        StuckPartition {
            topic: key.topic.to_string(),
            partition: key.partition,
            reason: reason.into(),
        }
    }

    /// The partitions that `plan` found no broker for.
    pub(crate) fn all_of(plan: &Plan) -> Vec<Self> {
        let stuck = plan.stuck.iter().map(|(key, obstacle)| {
            let reason = match obstacle {
                Obstacle::NoLeader => "it has no leader to copy from",
                Obstacle::NoBroker => "every other broker has a replica already, is down or is cordoned",
            };
            StuckPartition::new(key, reason)
        });
        stuck.take(LISTED_MAX).collect()
    }
}

/// The progress of a drain.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Drain {
    broker: i32,
    /// Number of partitions that had a replica on the broker.
    total: usize,
    /// Number of partitions that still have one.
    left: usize,
    stuck: Vec<StuckPartition>,
    /// The last error, until a step succeeds.
    error: Option<String>,
    running: bool,
}

type Shared = Arc<Mutex<BTreeMap<i32, (Drain, Shutdown)>>>;

/// Drains by broker. Ended drains stay in the list, so that users see their result.
#[derive(Default)]
pub(crate) struct Drains(Shared);

impl Drains {
    pub(crate) fn list(&self) -> Vec<Drain> {
        self.0.lock().values().map(|(drain, _)| drain.clone()).collect()
    }

    /// Cordons the broker and starts to move its replicas away. The drain uses the rights of the user who started it,
    /// and continues after that user's session has ended.
    pub(crate) async fn begin(
        &self,
        client: &Client,
        broker: i32,
        shutdown: &Shutdown,
    ) -> Result<(), KafkaError> {
        cordon(client, broker).await?;
        let stop = shutdown.child();
        let begun = Drain {
            broker,
            running: true,
            ..Drain::default()
        };
        if let Some((_, before)) = self.0.lock().insert(broker, (begun, stop.clone())) {
            before.trigger("a newer drain of this broker has begun");
        }
        let (client, shared) = (client.with_own_connections(TIMEOUT), Arc::clone(&self.0));
        tokio::spawn(run_until(client, broker, shared, stop));
        Ok(())
    }

    pub(crate) fn end_all(&self) {
        for (drain, stop) in self.0.lock().values_mut() {
            stop.trigger("cancelled");
            drain.running = false;
        }
    }
}

async fn run_until(client: Client, broker: i32, shared: Shared, stop: Shutdown) {
    tokio::select! {
        () = run(&client, broker, &shared) => {}
        () = stop.cancelled() => {}
    }
}

async fn run(client: &Client, broker: i32, shared: &Shared) {
    loop {
        let result = step(client, broker).await;
        if let Some((drain, _)) = shared.lock().get_mut(&broker) {
            match result {
                Ok((left, stuck)) => {
                    drain.total = drain.total.max(left);
                    drain.left = left;
                    drain.running = left > stuck.len();
                    drain.stuck = stuck;
                    drain.error = None;
                }
                // Other errors may be temporary, so the drain continues.
                Err(error) => {
                    drain.running = error.code() != Some(ErrorCode::SaslAuthenticationFailed);
                    drain.error = Some(error.to_string());
                }
            }
            if !drain.running {
                return;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Starts the next round if it is due. Returns how many partitions are left on the broker, and those that
/// cannot be moved.
async fn step(client: &Client, broker: i32) -> Result<(usize, Vec<StuckPartition>), KafkaError> {
    let leaving = BTreeSet::from([broker]);
    let found = survey(client, &leaving).await?;
    let plan = drain(&found.brokers, &found.partitions);
    let moving = found.leaving(&leaving, &plan).len();
    let next: Vec<_> = plan.moves.iter().take(next_round_size(moving)).cloned().collect();
    if let Some(error) = start_moves(client, &next).await?.into_values().next() {
        return Err(error);
    }
    Ok((
        moving + plan.moves.len() + plan.stuck.len(),
        StuckPartition::all_of(&plan),
    ))
}
