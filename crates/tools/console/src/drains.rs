//! Drains: moves all replicas off a broker, and remembers the results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_locks::Mutex;
use strom_operations::reassign::{
    BrokerDrain, DrainState, Obstacle, Plan, cancel_requests, cordon, move_requests,
};
use strom_tasks::Shutdown;
use strom_types::ErrorCode;
use tokio::time::{sleep, timeout};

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
    /// The cluster has no controller that drains brokers, so this process starts the moves.
    needs_console: bool,
}

impl Drain {
    fn update(&mut self, state: &DrainState) {
        self.left = state.moving + state.waiting + state.stuck;
        self.total = self.total.max(self.left);
        let reasons = state.reasons.iter().take(LISTED_MAX);
        self.stuck = reasons
            .map(|(key, reason)| StuckPartition::new(key, reason.as_str()))
            .collect();
        self.error = None;
    }
}

type Shared = Arc<Mutex<BTreeMap<i32, (Drain, Shutdown)>>>;

/// Drains by broker. Ended drains stay in the list, so that users see their result.
#[derive(Default)]
pub(crate) struct Drains(Shared);

impl Drains {
    /// Includes the controller's drains that another tool has begun.
    pub(crate) async fn list(&self, client: &Client) -> Vec<Drain> {
        // The moves are still shown while there is no active controller.
        let requests = timeout(POLL_INTERVAL, move_requests(client)).await;
        let requests = requests.ok().and_then(Result::ok).unwrap_or_default();
        let mut all: BTreeMap<i32, Drain> = self
            .0
            .lock()
            .iter()
            .map(|(id, (drain, _))| (*id, drain.clone()))
            .collect();
        for broker in requests.draining.iter().copied().filter(|_| requests.is_planned) {
            let drain = all.entry(broker).or_default();
            (drain.broker, drain.running, drain.needs_console) = (broker, true, false);
            drain.update(&DrainState::of(&requests, &BTreeSet::from([broker])));
        }
        all.into_values().collect()
    }

    /// Cordons the broker and starts to move its replicas away. The drain uses the rights of the user who started it,
    /// and continues after that user's session has ended.
    pub(crate) async fn begin(
        &self,
        client: &Client,
        broker: i32,
        total: usize,
        shutdown: &Shutdown,
    ) -> Result<(), KafkaError> {
        cordon(client, broker).await?;
        let steps = BrokerDrain::begin(client, BTreeSet::from([broker]), None).await?;
        let stop = shutdown.child();
        let begun = Drain {
            broker,
            total,
            left: total,
            running: true,
            needs_console: !steps.is_in_controller(),
            ..Drain::default()
        };
        if let Some((_, before)) = self.0.lock().insert(broker, (begun, stop.clone())) {
            before.trigger("a newer drain of this broker has begun");
        }
        let (client, shared) = (client.with_own_connections(TIMEOUT), Arc::clone(&self.0));
        tokio::spawn(run_until(client, broker, steps, shared, stop));
        Ok(())
    }

    pub(crate) async fn end_all(&self, client: &Client) -> Result<(), KafkaError> {
        cancel_requests(client, None).await?;
        for (drain, stop) in self.0.lock().values_mut() {
            stop.trigger("cancelled");
            drain.running = false;
        }
        Ok(())
    }
}

async fn run_until(client: Client, broker: i32, steps: BrokerDrain, shared: Shared, stop: Shutdown) {
    tokio::select! {
        () = run(&client, broker, steps, &shared) => {}
        () = stop.cancelled() => {}
    }
}

async fn run(client: &Client, broker: i32, mut steps: BrokerDrain, shared: &Shared) {
    let last = loop {
        match steps.step(client).await {
            // The controller continues with stuck partitions as soon as they can move.
            Ok(Some(state))
                if state.moving + state.waiting > 0 || (state.stuck > 0 && steps.is_in_controller()) =>
            {
                change(shared, broker, |drain| drain.update(&state));
            }
            Ok(Some(state)) => break Ok(state),
            Ok(None) => {}
            Err(error) => match error.code() {
                Some(ErrorCode::SaslAuthenticationFailed | ErrorCode::NoReassignmentInProgress) => {
                    break Err(error);
                }
                // Other errors may be temporary, so the drain continues.
                _ => change(shared, broker, |drain| drain.error = Some(error.to_string())),
            },
        }
        sleep(POLL_INTERVAL).await;
    };
    let failures = steps.end(client).await.unwrap_or_else(|error| vec![error]);
    change(shared, broker, |drain| {
        drain.running = false;
        match failures.into_iter().next().map_or(last, Err) {
            Ok(state) => drain.update(&state),
            Err(error) => drain.error = Some(error.to_string()),
        }
    });
}

fn change(shared: &Shared, broker: i32, apply: impl FnOnce(&mut Drain)) {
    if let Some((drain, _)) = shared.lock().get_mut(&broker) {
        apply(drain);
    }
}
