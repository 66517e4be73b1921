//! Dispatches the events that partitions emit under their locks: ISR changes to the controllers, leadership changes
//! to the coordinators.

use strom_broker_core::broker::Broker;
use strom_broker_core::broker_context::PartitionEvent;
use strom_replication::IsrChange;
use strom_tasks::Shutdown;
use tokio::sync::mpsc;

use crate::tiering::RemoteLogs;

/// Sorts the events of all partitions by receiver, so that ISR changes do not wait for coordinators.
pub(crate) async fn sort_partition_events(
    mut events: mpsc::UnboundedReceiver<PartitionEvent>,
    isr_changes: mpsc::UnboundedSender<IsrChange>,
    leaderships: mpsc::UnboundedSender<PartitionEvent>,
    stop: Shutdown,
) {
    loop {
        let event = tokio::select! {
            () = stop.cancelled() => return,
            event = events.recv() => match event {
                Some(event) => event,
                None => return,
            },
        };
        // The receivers end with the broker.
        match event {
            PartitionEvent::AlterPartition(change) => {
                let _ = isr_changes.send(change);
            }
            event @ (PartitionEvent::LeaderReady { .. }
            | PartitionEvent::LeadershipEnded { .. }
            | PartitionEvent::TieringChanged { .. }
            | PartitionEvent::FollowerRestarts { .. }
            | PartitionEvent::UncleanLeader { .. }
            | PartitionEvent::UploadRequested { .. }
            | PartitionEvent::BackupDamaged { .. }
            | PartitionEvent::RecordsDeleted { .. }
            | PartitionEvent::MetadataChanged(_)) => {
                let _ = leaderships.send(event);
            }
        }
    }
}

/// Starts and stops coordinators when leaderships change. Share groups drop partitions that the broker no longer leads.
/// Remote logs begin with a leadership.
pub(crate) async fn run_coordinators(
    broker: Broker,
    remote_logs: Option<RemoteLogs>,
    mut leaderships: mpsc::UnboundedReceiver<PartitionEvent>,
    stop: Shutdown,
) {
    loop {
        let event = tokio::select! {
            () = stop.cancelled() => break,
            event = leaderships.recv() => match event {
                Some(event) => event,
                None => break,
            },
        };
        let partitions = broker.partitions();
        broker.transactions().on_partition_event(partitions, &event);
        broker.coordinators().on_partition_event(partitions, &event);
        broker.share_groups().on_partition_event(&event);
        if let Some(remote_logs) = &remote_logs {
            remote_logs.on_partition_event(&event);
        }
    }
    broker.transactions().close();
    broker.coordinators().close();
}
