//! Both sides of `FindManifest`, with which brokers look for each other's manifests in their own object store.

use std::sync::atomic::Ordering;
use std::time::Duration;

use strom_metadata::BrokerImage;
use strom_proto::convert::{partition_key, topic_id_partition};
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_remote_log::{ManifestId, ManifestSearch};
use strom_types::{LeaderEpoch, TopicIdPartition};
use tokio::time::timeout;
use tonic::Status;

use super::RemoteLogs;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

impl RemoteLogs {
    /// Asks one after the other until one answers. The one that failed last is asked last, because it may hang.
    pub(super) async fn ask_other_brokers(
        &self,
        key: TopicIdPartition,
        manifest: ManifestId,
    ) -> ManifestSearch {
        let (image, own) = ((self.inner.images)(), self.inner.broker.id());
        let others = image.brokers().filter(|other| other.id != own);
        let mut others: Vec<_> = others.cloned().collect();
        let failed = self.inner.failed_witness.load(Ordering::Relaxed);
        others.sort_by_key(|other| (other.id.get() <= failed, other.id));
        let mut answer = ManifestSearch::NoOtherBroker;
        for other in others {
            match self.ask_broker(&other, key, manifest).await {
                Ok(true) => return ManifestSearch::Found,
                Ok(false) => return ManifestSearch::Missing(other.id),
                Err(reason) => {
                    self.inner.failed_witness.store(other.id.get(), Ordering::Relaxed);
                    answer = ManifestSearch::Failed(format!("broker {}: {reason}", other.id.get()));
                }
            }
        }
        answer
    }

    async fn ask_broker(
        &self,
        other: &BrokerImage,
        key: TopicIdPartition,
        manifest: ManifestId,
    ) -> Result<bool, String> {
        if other.fenced {
            return Err("it is fenced. Start it, or unregister it if it will not return".to_owned());
        }
        let request = v1::FindManifestRequest {
            cluster_id: self.inner.storage.cluster_id.to_string(),
            broker_id: other.id.get(),
            key: Some(partition_key(key)),
            leader_epoch: manifest.leader_epoch.get(),
            sequence: manifest.sequence,
        };
        let transport = self.inner.peers.control(other.id, &other.endpoint);
        let mut client = BrokerControlClient::new(transport.map_err(|error| error.to_string())?);
        match timeout(CALL_TIMEOUT, client.find_manifest(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner().found),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("timed out".to_owned()),
        }
    }

    /// Answers another broker. It takes no permit, because the caller holds one, and two brokers may ask each other.
    pub(crate) async fn find_manifest(&self, request: v1::FindManifestRequest) -> Result<bool, Status> {
        let storage = &self.inner.storage;
        if request.broker_id != self.inner.broker.id().get() || request.cluster_id != *storage.cluster_id {
            return Err(Status::failed_precondition("this is another broker"));
        }
        let key = request.key.unwrap_or_default();
        let Ok(key) = topic_id_partition(&key.topic_id, key.partition) else {
            return Err(Status::invalid_argument("the partition is malformed"));
        };
        let Some(runtime) = self.inner.runtime.get() else {
            return Err(Status::unavailable("this broker is starting"));
        };
        let id = ManifestId {
            leader_epoch: LeaderEpoch(request.leader_epoch),
            sequence: request.sequence,
        };
        let manifests = self.manifests(storage.store.with_deadline(CALL_TIMEOUT), key);
        match runtime
            .spawn(async move { manifests.has_reached(id).await })
            .await
        {
            Ok(found) => found.map_err(|error| Status::unavailable(error.to_string())),
            Err(_) => Err(Status::unavailable("this broker is stopping")),
        }
    }
}
