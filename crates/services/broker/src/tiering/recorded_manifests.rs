//! Followers look for their leaders' manifests in their own object store. A copy of the store has its marker, so only
//! later objects show that two brokers use different ones.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::Partition;
use strom_remote_log::{ManifestId, ManifestWitness};
use strom_types::{BrokerId, TopicIdPartition};
use tokio::time::sleep;
use tracing::{debug, error};

use super::RemoteLogs;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Checks only the latest manifest of each leading broker, so the requests do not grow with the number of partitions.
pub(crate) struct RecordedManifests {
    logs: RemoteLogs,
    /// These need no further request.
    found: BTreeSet<(TopicIdPartition, ManifestId)>,
}

impl RecordedManifests {
    pub(crate) fn new(logs: RemoteLogs) -> Self {
        RecordedManifests {
            logs,
            found: BTreeSet::new(),
        }
    }

    /// Runs until the broker stops.
    pub(super) async fn run(mut self) {
        let inner = self.logs.inner.clone();
        let check = async {
            loop {
                sleep(CHECK_INTERVAL).await;
                let problem = self.check().await;
                let before = inner.storage.set_missing_manifest(problem.clone());
                if let (None, Some(alarm)) = (before, problem) {
                    error!(alarm, "alarm of tiered storage");
                }
            }
        };
        tokio::select! {
            () = inner.stopped.cancelled() => {}
            () = check => {}
        }
    }

    /// Describes a manifest that this broker's store lacks, for operators.
    pub(crate) async fn check(&mut self) -> Option<String> {
        let (found_before, mut problem) = (take(&mut self.found), None);
        for (leader, (witness, partition)) in self.latest_by_leader() {
            let (key, id) = (partition.key(), witness.id);
            let manifests = self.logs.manifests(self.logs.inner.storage.requests(), key);
            let is_found = match found_before.contains(&(key, id)) {
                true => Ok(true),
                false => manifests.has_reached(id).await,
            };
            match is_found {
                Ok(true) => {
                    self.found.insert((key, id));
                }
                Ok(false) => {
                    problem = Some(format!(
                        "{} lacks {}, which the metadata records for {}-{}. Check that its leader, broker {}, uses the \
                         same store and not a copy. Keep both, because each may have the only copy of some records",
                        manifests.store,
                        manifests.folder.name(id.into()),
                        partition.topic(),
                        key.partition,
                        leader.get()
                    ));
                }
                Err(error) => debug!(partition = %key, %error, "cannot look for the manifest of a leader"),
            }
        }
        problem
    }

    /// Of the tiered partitions that this broker follows.
    fn latest_by_leader(&self) -> BTreeMap<BrokerId, (ManifestWitness, Arc<Partition>)> {
        let broker = &self.logs.inner.broker;
        let tiered = broker.partitions().all().into_iter();
        let tiered = tiered.filter(|partition| partition.remote().is_tiered());
        let mut followed: Vec<_> = tiered
            .filter_map(|partition| {
                let leader = partition.leader().0.filter(|leader| *leader != broker.id())?;
                Some((leader, (self.logs.witness(partition.key())?, partition)))
            })
            .collect();
        followed.sort_by_key(|(_, (witness, partition))| (witness.written_at, partition.key()));
        let mut latest = BTreeMap::new();
        latest.extend(followed);
        latest
    }
}
