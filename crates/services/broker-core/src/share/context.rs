//! What all share groups of a broker use.

use std::sync::Arc;
use std::time::Duration;

use strom_grpc_client::ControllerClient;
use strom_types::Mono;
use tokio::sync::Semaphore;

use super::coordinators::ShareGroupCoordinators;
use super::metrics::ShareMetrics;
use super::producers::Producers;
use crate::broker_context::{BrokerContext, Images};
use crate::data::ReplyLimits;
use crate::partitions::Partitions;

pub(super) struct ShareContext {
    pub(super) partitions: Arc<Partitions>,
    pub(super) broker: Arc<BrokerContext>,
    pub(super) images: Images,
    pub(super) producers: Producers,
    pub(super) controller: ControllerClient,
    pub(super) coordinators: ShareGroupCoordinators,
    pub(super) limits: ReplyLimits,
    /// Memory for batches that are delivered in parts, with one permit for each byte.
    pub(super) kept_batches: Arc<Semaphore>,
    pub(super) metrics: ShareMetrics,
    /// `group.share.max.share.sessions`.
    pub(super) sessions_max: usize,
}

impl ShareContext {
    pub(super) fn now(&self) -> Mono {
        self.broker.clock().mono()
    }

    pub(super) fn wait_until(&self, due: Option<Mono>) -> Duration {
        due.map_or(Duration::from_secs(3600), |due| due.since(self.now()))
    }
}
