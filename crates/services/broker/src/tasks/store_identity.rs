//! Uses the object store only if it has the marker that the metadata names. A wrong prefix or an empty mount point would
//! otherwise look like a store whose objects are missing.
//!
//! A marker is the empty object `<cluster id>/store/<store id>`. While the cluster can still choose its store, each broker
//! reports the first marker in its own, and creates one if there is none. The controller commits the id of the majority.
//!
//! A cluster with backups also looks for restore points that its metadata lacks, before it writes anything. After a
//! rollback of all disks, it would use the same indexes, offsets and leader epochs again, and restores would mix both runs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_backup_reader::BackupError;
use strom_broker_backups::newest_points;
use strom_broker_core::broker::Broker;
use strom_broker_core::remote_log::RemoteStorage;
use strom_metadata::SAFE_MODE_LEVEL;
use strom_object_store::{Access, Error, ObjectStore};
use strom_proto::v1;
use strom_tasks::Shutdown;
use strom_types::ProcessMutant;
use strom_types::datetime::rfc3339;
use tokio::time::sleep;
use uuid::Uuid;

use crate::lifecycle::AWAITS_RECOVERY;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Once the pauses have grown to this, requests no longer wait for the choice of a store.
const PAUSE_MAX: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// What the metadata asks of the store.
#[derive(Clone, Copy, PartialEq)]
enum StoreRequirement {
    /// The metadata is from before this start.
    Unknown,
    /// A recovery is about to replace the metadata.
    Recovery,
    /// The feature level has no store ids.
    Nothing,
    Marker {
        id: Option<Uuid>,
        has_backups: bool,
        /// The controllers have confirmed a restore point of another run.
        other_run: Option<v1::StoredRestorePoint>,
    },
}

struct StoreIdentity {
    broker: Broker,
    storage: Arc<RemoteStorage>,
    /// Not held back by the access.
    store: ObjectStore,
}

pub(crate) async fn verify_store(broker: Broker, stop: Shutdown) {
    let Some(storage) = broker.context().remote_storage().cloned() else {
        return stop.cancelled().await;
    };
    let identity = StoreIdentity {
        store: storage.requests().with_own_access(),
        broker,
        storage,
    };
    let mut changes = identity.broker.metadata().changes();
    let mut recoveries = identity.broker.context().lease().recovery_changes();
    loop {
        let expected = identity.expected();
        let changed = async { while changes.changed().await.is_ok() && identity.expected() == expected {} };
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            _ = recoveries.changed() => {}
            never = identity.verify(expected) => match never {},
            () = changed => {}
        }
        if changes.has_changed().is_err() {
            return stop.cancelled().await;
        }
    }
}

pub(crate) fn access_during_recovery() -> Access {
    let cause = AWAITS_RECOVERY.to_owned();
    Access::ReadOnly(Error::ReadOnly { cause })
}

fn read_only(point: v1::StoredRestorePoint) -> Access {
    let cause = format!(
        "it has a restore point of {}, which the metadata lacks. So the disks are older than the backup, or another cluster \
         has used this id. Bring back the newest disks, restore a new cluster from the backup, or change the prefix in \
         strom.object.store.url and restart the nodes",
        rfc3339(point.time_ms)
    );
    Access::ReadOnly(Error::ReadOnly { cause })
}

impl StoreIdentity {
    fn expected(&self) -> StoreRequirement {
        let image = self.broker.metadata().peek();
        match image.feature_level() {
            _ if self.broker.context().lease().awaits_recovery() => StoreRequirement::Recovery,
            _ if !self.broker.epoch().is_registered_by(image.index) => StoreRequirement::Unknown,
            _ if ProcessMutant::NoStoreId.is_active() => StoreRequirement::Nothing,
            ..SAFE_MODE_LEVEL => StoreRequirement::Nothing,
            _ => StoreRequirement::Marker {
                id: image.safeguards().store_id,
                has_backups: image.restore_point().is_some()
                    || self.broker.partitions().backup_use(&image).is_enabled,
                other_run: image.safeguards().other_run,
            },
        }
    }

    async fn verify(&self, expected: StoreRequirement) -> ! {
        let guarded = &self.storage.store;
        guarded.set_access(match expected {
            StoreRequirement::Nothing => Access::Granted,
            StoreRequirement::Recovery => access_during_recovery(),
            StoreRequirement::Marker {
                id: id @ Some(_),
                has_backups: false,
                other_run: None,
            } if id == *self.storage.store_id.borrow() => Access::Granted,
            _ => Access::Undecided,
        });
        self.storage.other_run.send_replace(None);
        let StoreRequirement::Marker {
            id,
            has_backups,
            other_run,
        } = expected
        else {
            std::future::pending::<!>().await;
        };
        let mut pause = FIRST_PAUSE;
        loop {
            let (is_overdue, was_granted) = (pause == PAUSE_MAX, guarded.access() == Access::Granted);
            let access = match (self.check(id, is_overdue).await, other_run) {
                (Ok(Access::Granted), Some(point)) => read_only(point),
                (Ok(Access::Granted), None) if has_backups && !was_granted => {
                    self.check_run(is_overdue).await
                }
                // An outage says nothing about a store that was right before.
                (Err(_), _) if was_granted => Access::Granted,
                (checked, _) => checked.unwrap_or_else(Access::Refused),
            };
            let is_granted = access == Access::Granted;
            guarded.set_access(access);
            sleep(if is_granted { RECHECK_INTERVAL } else { pause }).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn check(&self, expected: Option<Uuid>, is_overdue: bool) -> Result<Access, Error> {
        let refuse = |cause: String| Access::Refused(Error::OtherStore { cause });
        if let Some(id) = expected {
            match self.store.size(&self.marker(id)).await {
                Ok(_) => {
                    self.report(Some(id));
                    return Ok(Access::Granted);
                }
                Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
            if let Some(topic) = self.broker.metadata().image().any_tiered_topic() {
                self.report(None);
                return Ok(refuse(format!(
                    "{} lacks the object {}, so it is not where the topic {} is tiered. If that object was deleted from \
                     the right store, create it again, empty",
                    self.store,
                    self.marker(id),
                    topic.name
                )));
            }
        }
        Ok(match self.first_marker().await {
            Err(error) => Access::Refused(error),
            Ok(id) => {
                self.report(Some(id));
                match is_overdue {
                    true => refuse(format!("most brokers are stopped, or do not use {}", self.store)),
                    false => Access::Undecided,
                }
            }
        })
    }

    async fn check_run(&self, is_overdue: bool) -> Access {
        let recorded = self
            .broker
            .metadata()
            .peek()
            .restore_point()
            .and_then(|last| last.stored);
        let found = match newest_points(&self.store, &self.storage.cluster_id, recorded.map(Into::into)).await
        {
            Ok(found) => found,
            Err(BackupError::Store(error)) => return Access::Refused(error),
            Err(error) => {
                return Access::Refused(Error::Unavailable {
                    cause: error.to_string(),
                });
            }
        };
        let image = self.broker.metadata().image();
        let lacking = found.into_iter().find(|point| image.lacks_restore_point(point));
        self.storage.other_run.send_replace(lacking);
        match lacking {
            None => Access::Granted,
            Some(point) if is_overdue => read_only(point.id.unwrap_or_default()),
            // This broker's metadata may only lag behind.
            Some(_) => Access::Undecided,
        }
    }

    /// Brokers that start together may each create a marker. They agree once they have listed them all.
    async fn first_marker(&self) -> Result<Uuid, Error> {
        let markers = self.store.list_all(&self.folder()).await?;
        let ids = markers
            .iter()
            .filter_map(|marker| marker.name.rsplit('/').next()?.parse::<Uuid>().ok());
        if let Some(first) = ids.min() {
            return Ok(first);
        }
        // A listing that lags must not lead to a new marker in each round.
        let id = self
            .storage
            .store_id
            .borrow()
            .filter(|id| Some(*id) != self.committed());
        let id = id.unwrap_or_else(Uuid::new_v4);
        self.store.put(&self.marker(id), Bytes::new()).await?;
        Ok(id)
    }

    fn committed(&self) -> Option<Uuid> {
        self.broker.metadata().peek().safeguards().store_id
    }

    fn report(&self, id: Option<Uuid>) {
        self.storage
            .store_id
            .send_if_modified(|reported| std::mem::replace(reported, id) != id);
    }

    fn folder(&self) -> String {
        format!("{}/store", self.storage.cluster_id)
    }

    fn marker(&self, id: Uuid) -> String {
        format!("{}/{id}", self.folder())
    }
}
