//! Compares manifests with the metadata, and asks the controllers to record those that this broker has written.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_broker_core::remote_log::manifests::{ManifestReader, NewestManifest};
use strom_grpc_client::{CallError, RetrySafety};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_remote_log::ManifestWitness;
use strom_types::{MetadataPosition, TopicId, TopicIdPartition};
use tokio::time::sleep;
use tracing::debug;

use super::RemoteLogs;
use super::requests::RequestError;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Each call is an entry of the metadata log, so the manifests of this time share one.
const CALL_INTERVAL: Duration = Duration::from_millis(200);
/// About 60 KiB.
const MANIFESTS_PER_CALL: usize = 1_000;

impl RemoteLogs {
    /// The last manifest of the partition that the metadata records.
    pub(super) fn witness(&self, key: TopicIdPartition) -> Option<ManifestWitness> {
        let recorded = (self.inner.images)().safeguards().witnesses.manifest(key);
        recorded.map(Into::into)
    }

    /// Fails if another run of the cluster has written the manifest. Heartbeats report that, and the controller decides
    /// whether this broker's metadata only lags.
    pub(super) async fn newest_manifest(
        &self,
        manifests: &ManifestReader,
    ) -> Result<NewestManifest, RequestError> {
        let witness = || self.witness(manifests.partition).map(|witness| witness.id);
        let newest = manifests.newest(witness).await?;
        if let NewestManifest::Read(Some(manifest)) = &newest
            && let Some(position) = manifest.provenance.position
            && (self.inner.images)().refuses_manifest(position)
        {
            self.report_other_run(Some(position));
            return Err(RequestError::OtherRun(manifests.folder.name(manifest.id.into())));
        }
        Ok(newest)
    }

    /// The report of a restore point stays.
    pub(super) fn report_other_run(&self, position: Option<MetadataPosition>) {
        self.inner.storage.other_run.send_modify(|reported| {
            if reported.is_none_or(|found| found.id.is_none()) {
                *reported = position.map(|position| v1::FoundRestorePoint {
                    id: None,
                    position: Some(position.into()),
                });
            }
        });
    }

    /// Runs until the broker stops. After a failed call, the remote logs report their manifests again.
    pub(super) async fn record_manifests(self) {
        let record = async {
            loop {
                self.inner.has_unrecorded.notified().await;
                let mut unrecorded = std::mem::take(&mut *self.inner.unrecorded.lock());
                while !unrecorded.is_empty() {
                    let mut topics: BTreeMap<TopicId, Vec<_>> = BTreeMap::new();
                    for (key, witness) in
                        std::iter::from_fn(|| unrecorded.pop_first()).take(MANIFESTS_PER_CALL)
                    {
                        topics
                            .entry(key.topic_id)
                            .or_default()
                            .push(witness.to_proto(key.partition));
                    }
                    self.call_controller(topics).await;
                }
                sleep(CALL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.inner.stopped.cancelled() => {}
            () = record => {}
        }
    }

    async fn call_controller(&self, topics: BTreeMap<TopicId, Vec<v1::ManifestWitness>>) {
        let broker = &self.inner.broker;
        let topics = topics.into_iter().map(|(id, partitions)| v1::TopicManifests {
            topic_id: topic_id_bytes(id),
            partitions,
        });
        let request = v1::RecordManifestsRequest {
            broker_id: broker.id().get(),
            broker_epoch: broker.epoch().get(),
            topics: topics.collect(),
            store_id: self.inner.storage.store_id_bytes(),
        };
        let answer: Result<v1::ChangeReply, CallError> = broker
            .controller()
            .call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.record_manifests(request).await },
            )
            .await;
        if let Err(error) = answer {
            debug!(%error, "cannot record manifests in the metadata yet");
        }
    }
}
