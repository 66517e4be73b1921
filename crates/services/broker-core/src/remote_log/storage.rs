//! The object store of this cluster, and whether it works.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_config::RemoteLimits;
use strom_locks::Mutex;
use strom_object_store::{Access, Error, ErrorKind, ObjectStore};
use strom_proto::v1;
use strom_tasks::Clock;
use strom_types::{LeaderEpoch, Mono, TopicIdPartition};
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;
use tracing::{info, warn};
use uuid::Uuid;

use crate::throttle::Throttle;

/// A store that fails now and then is logged this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A throttled upload checks at this interval for a new rate.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// A segment that is being copied uses about 80 MiB of memory.
const SEGMENT_READS_MAX: usize = 4;

pub struct RemoteStorage {
    pub store: ObjectStore,
    pub cluster_id: Arc<str>,
    pub limits: RemoteLimits,
    /// The id of the marker that this broker has found in the store.
    pub store_id: watch::Sender<Option<Uuid>>,
    /// A restore point or manifest in the store that this broker's metadata lacks.
    pub other_run: watch::Sender<Option<v1::FoundRestorePoint>>,
    /// Limits the segments that are read as a whole, to verify or to copy them.
    pub segment_reads: Semaphore,
    failure: Mutex<Failure>,
    /// Why leaders cannot use their objects yet.
    waiting_leaders: Mutex<BTreeMap<(TopicIdPartition, LeaderEpoch), String>>,
    uploads: Throttle,
}

#[derive(Default)]
struct Failure {
    /// `None` while the store works.
    cause: Option<String>,
    logged_at: Option<Mono>,
}

impl RemoteStorage {
    pub fn new(store: ObjectStore, cluster_id: &str, limits: RemoteLimits) -> Self {
        RemoteStorage {
            store,
            cluster_id: cluster_id.into(),
            limits,
            store_id: watch::Sender::default(),
            other_run: watch::Sender::default(),
            segment_reads: Semaphore::new(SEGMENT_READS_MAX),
            failure: Mutex::default(),
            waiting_leaders: Mutex::default(),
            uploads: Throttle::default(),
        }
    }

    /// [`store_id`](Self::store_id) for a call to the controllers. It is empty while it is unknown.
    pub fn store_id_bytes(&self) -> Bytes {
        self.store_id.borrow().map_or_else(Vec::new, Vec::from).into()
    }

    /// The store with the time limit for background work. After a failure, the caller decides when to try again.
    pub fn requests(&self) -> ObjectStore {
        self.store.with_deadline(self.limits.request_timeout)
    }

    /// The same for uploads, whose requests have parts of 32 MiB.
    pub fn uploads(&self) -> ObjectStore {
        self.store
            .with_deadline(self.limits.request_timeout.saturating_mul(3))
    }

    /// Waits until these bytes may be uploaded. Segments and copies of compacted logs share the rate.
    pub async fn wait_for_rate(&self, mut bytes: u64, clock: &Clock, bytes_per_second: impl Fn() -> f64) {
        loop {
            let now = clock.mono();
            let left = self.uploads.take(now, bytes, bytes_per_second()).since(now);
            if left.is_zero() {
                return;
            }
            sleep(left.min(SLEEP_MAX)).await;
            bytes = 0;
        }
    }

    /// Why the store does not work, for operators.
    pub fn failure(&self) -> Option<String> {
        match self.store.access() {
            Access::Refused(error @ Error::OtherStore { .. }) | Access::ReadOnly(error) => {
                Some(error.to_string())
            }
            _ => self.failure.lock().cause.clone(),
        }
    }

    /// What the health of the cluster shows for this broker's store.
    pub fn problem(&self) -> Option<String> {
        self.failure()
            .or_else(|| Some(self.store.write_failure()?.to_string()))
            .or_else(|| self.waiting_leader())
    }

    /// Why a leader cannot use its objects yet, for operators.
    pub fn waiting_leader(&self) -> Option<String> {
        self.waiting_leaders.lock().values().next().cloned()
    }

    pub fn leader_waits(&self, key: TopicIdPartition, epoch: LeaderEpoch, reason: String) {
        self.waiting_leaders.lock().insert((key, epoch), reason);
    }

    pub fn leader_stops_waiting(&self, key: TopicIdPartition, epoch: LeaderEpoch) {
        self.waiting_leaders.lock().remove(&(key, epoch));
    }

    pub(crate) fn works(&self) -> bool {
        self.failure.lock().cause.is_none()
    }

    /// Call this after each request.
    pub fn succeeded(&self) {
        let mut failure = self.failure.lock();
        if failure.cause.take().is_some() {
            info!(store = %self.store, "the object store works again");
        }
    }

    /// Call this after each request. Returns `false` if the error concerns only one object.
    pub fn failed(&self, error: &Error, now: Mono) -> bool {
        let concerns_all = match error.kind() {
            ErrorKind::Denied | ErrorKind::NoBucket | ErrorKind::Full | ErrorKind::Unavailable => true,
            ErrorKind::NotFound
            | ErrorKind::Unexpected
            | ErrorKind::Damaged
            | ErrorKind::Archived
            | ErrorKind::Locked
            | ErrorKind::TooLarge => false,
        };
        if concerns_all {
            let mut failure = self.failure.lock();
            let is_due = failure.logged_at.is_none_or(|at| now.since(at) >= LOG_INTERVAL);
            if failure.cause.replace(error.to_string()).is_none() && is_due {
                failure.logged_at = Some(now);
                warn!(store = %self.store, %error, "the object store does not work; tiered records stay on the disks until it does, and there are no new restore points");
            }
        }
        concerns_all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_failure_is_shown_until_a_request_succeeds() {
        let storage = RemoteStorage::new(ObjectStore::in_memory(), "c", RemoteLimits::default());
        let denied = Error::Denied {
            cause: "no credentials".to_owned(),
        };
        assert!(storage.failed(&denied, Mono(1)));
        assert_eq!(storage.failure(), Some(denied.to_string()));
        let missing = Error::NotFound { name: "x".to_owned() };
        assert!(!storage.failed(&missing, Mono(2)));
        assert_eq!(storage.failure(), Some(denied.to_string()));
        storage.succeeded();
        assert_eq!(storage.failure(), None);
    }
}
