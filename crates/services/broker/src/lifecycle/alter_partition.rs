//! Sends ISR changes to the controllers: at most one request at a time, with all changes that have accumulated.

use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_grpc_client::{ALTER_PARTITION, alter_partition_outcomes};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_replication::{Event, IsrChange, RecoveryState};
use strom_tasks::Shutdown;
use strom_types::ErrorCode;
use tokio::sync::mpsc;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const BATCH_MAX: usize = 10_000;

pub(crate) struct AlterPartitions {
    pub broker: Broker,
    pub changes: mpsc::UnboundedReceiver<IsrChange>,
}

impl AlterPartitions {
    pub(crate) async fn run(mut self, shutdown: Shutdown) {
        loop {
            let mut batch = Vec::new();
            tokio::select! {
                () = shutdown.cancelled() => return,
                taken = self.changes.recv_many(&mut batch, BATCH_MAX) => if taken == 0 { return },
            }
            self.send(batch).await;
        }
    }

    async fn send(&self, batch: Vec<IsrChange>) {
        self.broker.metrics().isr_change();
        let before = self.broker.metadata().image();
        let request = v1::AlterPartitionRequest {
            broker_id: self.broker.id().get(),
            broker_epoch: self.broker.epoch().get(),
            partitions: batch.iter().map(to_wire).collect(),
        };
        let call = self.broker.controller().call(
            CALL_TIMEOUT,
            ALTER_PARTITION,
            request,
            |mut stub, request| async move { stub.alter_partition(request).await },
        );
        let errors = alter_partition_outcomes(call.await, batch.len());
        for (change, error) in batch.into_iter().zip(errors) {
            if error == ErrorCode::None
                && let Some(state) = before.partition(change.partition)
            {
                let metrics = self.broker.metrics();
                metrics.isr_changed(state.isr.len(), change.new_isr.len());
            }
            if let Some(partition) = self.broker.partitions().get(change.partition) {
                partition.step(Event::AlterPartitionResult(change.result(error)));
            }
        }
    }
}

fn to_wire(change: &IsrChange) -> v1::AlterPartition {
    v1::AlterPartition {
        topic_id: topic_id_bytes(change.partition.topic_id),
        partition: change.partition.partition,
        leader_epoch: change.leader_epoch.get(),
        partition_epoch: change.partition_epoch.get(),
        new_isr: change
            .new_isr
            .iter()
            .map(|member| v1::IsrMember {
                broker_id: member.broker.get(),
                broker_epoch: member.epoch.get(),
            })
            .collect(),
        recovery_state: match change.recovery_state {
            RecoveryState::Recovered => v1::RecoveryState::Recovered as i32,
            RecoveryState::Recovering => v1::RecoveryState::Recovering as i32,
        },
    }
}
