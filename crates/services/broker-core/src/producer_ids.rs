//! Assigns producer ids from blocks that the controllers allocate.

use std::time::Duration;

use strom_grpc_client::{CallError, ControllerClient, RetrySafety};
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, ProducerId};
use tokio::sync::Mutex;

const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);

pub struct ProducerIds {
    controller: ControllerClient,
    broker: BrokerId,
    epoch: BrokerEpoch,
    /// The unused ids of the current block.
    block: Mutex<std::ops::Range<i64>>,
}

impl ProducerIds {
    pub fn new(controller: ControllerClient, broker: BrokerId, epoch: BrokerEpoch) -> Self {
        ProducerIds {
            controller,
            broker,
            epoch,
            block: Mutex::new(0..0),
        }
    }

    /// Starts with a block that no controller has allocated.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn beginning_with(mut self, block: std::ops::Range<i64>) -> Self {
        self.block = Mutex::new(block);
        self
    }

    /// Gives up a block from before the cluster had its own range. A mirror cannot forward the writes of such ids.
    pub async fn discard_colliding(&self) {
        let mut block = self.block.lock().await;
        if ProducerId(block.start).may_collide() {
            *block = 0..0;
        }
    }

    /// Returns an id that no other producer of this cluster has.
    pub async fn next(&self) -> Result<i64, CallError> {
        let mut block = self.block.lock().await;
        if let Some(id) = block.next() {
            return Ok(id);
        }
        let request = v1::AllocateProducerIdsRequest {
            broker_id: self.broker.get(),
            broker_epoch: self.epoch.get(),
        };
        // Retrying is harmless: at worst a block goes unused.
        let call = self.controller.call(
            ALLOCATION_TIMEOUT,
            RetrySafety::Idempotent,
            request,
            |mut stub, request| async move { stub.allocate_producer_ids(request).await },
        );
        let reply = call.await?;
        *block = reply.first..reply.first.saturating_add(i64::from(reply.count.max(0)));
        block.next().ok_or_else(|| CallError::Indeterminate {
            target: "controller".into(),
            reason: "an empty block of producer ids".into(),
        })
    }
}
