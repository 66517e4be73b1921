//! Health of the broker for the probes: whether it has a lease, its replicas have caught up since the start, and its
//! disks work.

use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_metadata::{Image, PartitionState, replica_is_online};
use strom_proto::v1::node_problem::Kind;
use strom_tasks::Shutdown;
use strom_telemetry::Probes;
use strom_types::{BrokerId, DirectoryIndex, TopicIdPartition};
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

use crate::lifecycle::{AWAITS_RECOVERY, BrokerStatus};

/// How often the disks are checked.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the replicas are checked after the start, until they are in sync.
const SYNC_CHECK_INTERVAL: Duration = Duration::from_millis(100);

fn disk_trouble(broker: &Broker) -> Option<String> {
    let dirs = broker.dirs();
    let failed = dirs.all().iter().filter(|dir| dir.failure().is_some());
    let mut offline = dirs
        .missing()
        .iter()
        .map(|dir| dir.path.as_path())
        .chain(failed.map(|dir| dir.path()));
    if let Some(path) = offline.next() {
        return Some(format!(
            "the log directory {} is offline, and so are its replicas; other replicas are served",
            path.display()
        ));
    }
    let full = dirs.online().find(|dir| dir.is_full())?;
    Some(format!(
        "the disk of {} is full: writes are rejected, reads are served",
        full.path().display()
    ))
}

fn store_trouble(broker: &Broker) -> Option<String> {
    let storage = broker.context().remote_storage()?;
    let Some(failure) = storage.failure() else {
        return storage.waiting_leader();
    };
    Some(format!(
        "{failure}; tiered records stay on the disks, and older ones cannot be read"
    ))
}

/// A broker that restores a backup is ready. Otherwise, the other brokers, whose disks it needs, might not be started.
fn restore_state(broker: &Broker) -> Option<String> {
    broker.context().restore_progress().describe()
}

/// Looks for kept logs in the background, so that a hung disk does not delay the probes.
#[derive(Default)]
struct KeptLogsCheck {
    running: Option<JoinHandle<Option<String>>>,
    trouble: Option<String>,
}

impl KeptLogsCheck {
    async fn refresh(&mut self, broker: &Broker) {
        if let Some(finished) = self.running.take_if(|task| task.is_finished()) {
            self.trouble = finished.await.ok().flatten();
        }
        if self.running.is_none() {
            let broker = broker.clone();
            self.running = Some(spawn_blocking(move || report_kept_logs(&broker)));
        }
    }
}

/// Updates the broker's status, and returns the text for the probes.
fn report_kept_logs(broker: &Broker) -> Option<String> {
    let folder = broker.dirs().online().find_map(|dir| dir.kept_logs());
    let detail = folder
        .as_ref()
        .map(|path| format!("the records are in {}", path.display()));
    broker.context().risks().set(Kind::KeptLogs, "", detail);
    let folder = folder?;
    Some(format!(
        "{} has records that topics may lack after a recovery: read them with `strom log dump`, then remove the folder",
        folder.display()
    ))
}

/// One of them may be the cause of another, so none is hidden.
fn troubles(broker: &Broker, kept: &KeptLogsCheck) -> Option<String> {
    let all = [
        disk_trouble(broker),
        restore_state(broker),
        store_trouble(broker),
        kept.trouble.clone(),
    ];
    all.into_iter()
        .flatten()
        .reduce(|first, next| format!("{first}. Also, {next}"))
}

/// The faults that keep some of a broker's replicas from catching up.
#[derive(Default)]
struct CatchUpObstacles {
    full_dirs: Vec<DirectoryIndex>,
    is_store_failing: bool,
}

impl CatchUpObstacles {
    fn of(broker: &Broker) -> Self {
        let full = broker.dirs().online().filter(|dir| dir.is_full());
        CatchUpObstacles {
            full_dirs: full.map(|dir| dir.index()).collect(),
            is_store_failing: store_trouble(broker).is_some(),
        }
    }

    /// Only a replica that started empty needs the object store to join the ISR.
    fn block(&self, image: &Image, key: TopicIdPartition, state: &PartitionState, id: BrokerId) -> bool {
        let needs_store = state.started_empty.contains(&id)
            && image
                .topic(key.topic_id)
                .is_some_and(|topic| topic.may_have_remote_data);
        self.full_dirs.contains(&state.directory_of(id)) || (self.is_store_failing && needs_store)
    }
}

/// Describes the broker's replicas that still have to catch up with their leaders. Replicas that a reassignment adds
/// are ignored, since the partition has its other replicas. So are partitions without a leader: when a whole cluster
/// starts, the brokers would otherwise wait for each other.
fn catching_up(image: &Image, id: BrokerId, obstacles: &CatchUpObstacles) -> Option<String> {
    let broker = image.broker(id)?;
    let lags = |state: &PartitionState| {
        state.replicas.contains(&id)
            && !state.isr.contains(&id)
            && !state.adding.contains(&id)
            && !state.removing.contains(&id)
            && state.leader.is_some()
            && replica_is_online(broker, state)
    };
    let mut behind = image
        .partitions()
        .filter(|(key, state)| lags(state) && !obstacles.block(image, *key, state, id));
    let (first, _) = behind.next()?;
    let topic = image.topic(first.topic_id)?;
    let (name, partition) = (&topic.name, first.partition);
    Some(match behind.count() {
        0 => format!("the replica of {name}-{partition} is not in sync yet"),
        more => format!(
            "{} replicas are not in sync yet, {name}-{partition} among them",
            more + 1
        ),
    })
}

/// Reports this broker's health. After a start the broker is ready once its replicas are in sync, so that a rolling
/// restart continues only when this broker can replace the next one. If replicas lag later, it stays ready.
///
/// A full disk does not fail a probe, since reads, deletions and leader changes still work. Restarting the broker or
/// holding up a rolling restart would only make things worse. The broker still waits for the replicas on its other disks.
pub(crate) async fn report_health(
    component: &'static str,
    broker: Broker,
    probes: Probes,
    mut status: watch::Receiver<BrokerStatus>,
    stop: Shutdown,
) {
    let mut has_caught_up = false;
    let mut kept = KeptLogsCheck::default();
    loop {
        kept.refresh(&broker).await;
        let mut next_check = DISK_CHECK_INTERVAL;
        let session = *status.borrow_and_update();
        let is_restoring = restore_state(&broker).is_some();
        if broker.context().lease().awaits_recovery() {
            probes.set_not_ready(component, AWAITS_RECOVERY);
            next_check = SYNC_CHECK_INTERVAL;
        } else if session.is_ahead {
            probes.set_not_ready(
                component,
                "the controllers lack metadata that this broker has seen",
            );
        } else if !session.unfenced {
            probes.set_not_ready(component, "fenced by the controllers");
        } else if !broker.context().now_with_lease().has_contact() {
            let reason = "no lease: neither the active controller nor a majority of the brokers answers";
            probes.set_not_ready(component, reason);
            next_check = SYNC_CHECK_INTERVAL;
        } else if let Some(lag) = (!has_caught_up && !is_restoring)
            .then(|| {
                catching_up(
                    &broker.metadata().image(),
                    broker.id(),
                    &CatchUpObstacles::of(&broker),
                )
            })
            .flatten()
        {
            let also = troubles(&broker, &kept).map(|trouble| format!(". Also, {trouble}"));
            probes.set_not_ready(component, format!("{lag}{}", also.unwrap_or_default()));
            next_check = SYNC_CHECK_INTERVAL;
        } else if let Some(trouble) = troubles(&broker, &kept) {
            has_caught_up |= !is_restoring;
            probes.set_degraded(component, trouble);
        } else {
            has_caught_up = true;
            match broker.metadata().peek().broker(broker.id()) {
                Some(own) if own.demoted => {
                    probes.set_degraded(component, "demoted because of slow or broken links");
                }
                _ => probes.set_ready(component),
            }
        }
        tokio::select! {
            () = stop.cancelled() => break,
            changed = status.changed() => if changed.is_err() { break },
            () = sleep(next_check) => {}
        }
    }
    probes.set_not_ready(component, "stopping");
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use strom_proto::v1;
    use strom_proto::v1::metadata_record::Record;
    use strom_types::MetadataOffset;

    use super::*;

    fn with_partitions(partitions: &[v1::PartitionRecord]) -> Image {
        let id = Bytes::from_static(&[7; 16]);
        let brokers = [1, 2, 3].map(|broker_id| {
            Record::Broker(v1::BrokerRecord {
                broker_id,
                broker_epoch: Some(1),
                incarnation: id.clone(),
                endpoint: "local:1".into(),
                directories: vec![v1::LogDirectory {
                    directory_id: Bytes::copy_from_slice(&[u8::try_from(broker_id).unwrap(); 16]),
                    online: broker_id != 3,
                    ..Default::default()
                }],
                ..Default::default()
            })
        });
        let topic = Record::Topic(v1::TopicRecord {
            topic_id: id.clone(),
            name: "orders".into(),
            ..Default::default()
        });
        let partitions = (0..).zip(partitions).map(|(partition, state)| {
            Record::Partition(v1::PartitionRecord {
                topic_id: id.clone(),
                partition,
                leader_epoch: 1,
                partition_epoch: 1,
                min_isr: 1,
                ..state.clone()
            })
        });
        let records = brokers.into_iter().chain([topic]).chain(partitions);
        let records = records.map(|record| v1::MetadataRecord { record: Some(record) });
        Image::from_records(MetadataOffset(9), records).unwrap()
    }

    fn partition(leader: i32, isr: &[i32]) -> v1::PartitionRecord {
        v1::PartitionRecord {
            replicas: vec![1, 2, 3],
            leader,
            isr: isr.to_vec(),
            ..Default::default()
        }
    }

    #[test]
    fn a_fault_excuses_only_the_replicas_that_it_blocks() {
        let (image, id) = (with_partitions(&[partition(1, &[1])]), BrokerId(2));
        let mut obstacles = CatchUpObstacles {
            full_dirs: Vec::new(),
            is_store_failing: true,
        };
        assert!(catching_up(&image, id, &obstacles).is_some());
        obstacles
            .full_dirs
            .extend(image.partitions().map(|(_, state)| state.directory_of(id)));
        assert_eq!(catching_up(&image, id, &obstacles), None);
    }

    #[test]
    fn a_broker_waits_for_replicas_that_can_catch_up() {
        let behind = partition(1, &[1]);
        let image = with_partitions(&[partition(1, &[1, 2]), behind.clone()]);
        let lagging = |image: &Image, id| catching_up(image, BrokerId(id), &CatchUpObstacles::default());
        assert_eq!(
            lagging(&image, 2).as_deref(),
            Some("the replica of orders-1 is not in sync yet")
        );
        assert_eq!(lagging(&image, 1), None);
        assert_eq!(lagging(&image, 3), None, "its disk is offline");

        let being_added = v1::PartitionRecord {
            adding_replicas: vec![2],
            ..behind.clone()
        };
        let without_leader = partition(-1, &[1]);
        assert_eq!(lagging(&with_partitions(&[being_added, without_leader]), 2), None);
        assert_eq!(
            lagging(&with_partitions(&[behind.clone(), behind]), 2).as_deref(),
            Some("2 replicas are not in sync yet, orders-0 among them")
        );
    }
}
