//! Creates the topics and settings of a restore point in a new cluster (`strom.restore.from`). One broker passes them to the
//! controllers, part by part.

mod brokers;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message;
use strom_backup::RestorePoint;
use strom_backup_reader::{
    Backup, BackupError, outdated_in_cluster, topic_losses, torn_topics, unfinished_copies,
};
use strom_broker_core::config::restore_time;
use strom_config::BrokerLayers;
use strom_grpc_client::RetrySafety;
use strom_metadata::{ConfigResource, Image, RestoreOrigin};
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::datetime::rfc3339;
use strom_types::{TopicId, quantity};
use tokio::time::sleep;
use tracing::{info, warn};

use self::brokers::{ActiveBrokers, WantedBrokers};
use super::losses::logged_loss;
use super::sources::RestoreError;
use super::{CALL_TIMEOUT, RETRY_PAUSE, Restores, partition_name};

/// What a problem belongs to, in the health.
pub(super) const CLUSTER: &str = "cluster";
/// Records in one call. The controllers write them to one entry of the metadata log.
const PART_BYTES: usize = 512 << 10;
const PART_LOSSES: usize = 1_000;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Restores {
    /// Returns once the cluster has everything, or at once if it was not created from a backup.
    pub(super) async fn restore_cluster(&self) {
        if self.broker.config().settings.text("strom.restore.from").is_none() {
            return;
        }
        loop {
            match self.try_restore_cluster().await {
                Ok(()) => return self.progress().solved(CLUSTER),
                Err(error) => {
                    let problem = error.to_string();
                    if self.progress().failed(CLUSTER, problem.clone()) {
                        warn!(%problem, "the topics of the backup cannot be created yet");
                    }
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_restore_cluster(&self) -> Result<(), RestoreError> {
        let mut brokers = ActiveBrokers::new();
        if !self.wait_for_turn(&mut brokers, WantedBrokers::default()).await {
            return Ok(());
        }
        let Some(backup) = self.sources.foreign().await? else {
            return Ok(());
        };
        let (image, settings) = (self.broker.metadata().image(), &self.broker.config().settings);
        let (point, shortfall) = match image.restored_cluster() {
            // Another broker has begun.
            Some(restored) => (self.sources.find(&restored.origin).await?.1, None),
            None => {
                self.check_own_folder(backup, &image).await?;
                backup
                    .choose_point(restore_time(settings)?, self.allows_outdated())
                    .await?
            }
        };
        let (copy, metadata) = backup.metadata(point.metadata).await?;
        if image.restored_cluster().is_none() && !self.allows_outdated() {
            check_leaders(&point, &metadata)?;
            check_transactions(&point, &metadata)?;
        }
        let left_out: BTreeSet<TopicId> = unfinished_copies(&metadata).map(|topic| topic.id).collect();
        let wanted = WantedBrokers::new(&metadata, &left_out, settings.opt_int("strom.restore.brokers"));
        if !self.wait_for_turn(&mut brokers, wanted).await {
            return Ok(());
        }
        let records = copy.records.into_iter().chain(self.inherited_configs(&metadata));
        let mut records = without_topics(records.collect(), &left_out);
        self.place_cluster((backup, &point), &metadata, &left_out, &mut records)
            .await?;
        let mut losses = Vec::from_iter(shortfall.map(|detail| logged_loss(TopicId::ZERO, "", None, detail)));
        for (topic, detail) in topic_losses(&point, &metadata) {
            losses.push(logged_loss(topic.id, &topic.name, None, detail.to_owned()));
        }
        self.create_all(backup, &point, records, losses).await
    }

    /// The configs that topics need of their own, because the files of this cluster have other defaults.
    fn inherited_configs(&self, metadata: &Image) -> Vec<v1::MetadataRecord> {
        let image = self.broker.metadata().image();
        let mut dynamic_default = image.config_map(&ConfigResource::BrokerDefault);
        dynamic_default.extend(metadata.config_map(&ConfigResource::BrokerDefault));
        let mut records = Vec::new();
        self.broker.partitions().with_layers(&image, |layers| {
            let today = BrokerLayers {
                dynamic_default: &dynamic_default,
                ..layers
            };
            for topic in metadata.topics() {
                let resource = ConfigResource::Topic(topic.id);
                for (key, value) in metadata.inherited_configs(topic.id, today) {
                    let record = Some(Record::Config(v1::ConfigRecord {
                        resource_type: resource.resource_type().into(),
                        resource_name: resource.name(),
                        key,
                        value: Some(value),
                    }));
                    records.push(v1::MetadataRecord { record });
                }
            }
        });
        records
    }

    /// An earlier restore may have used this cluster id, even if it never finished. Its objects have the same topic ids
    /// and leader epochs, so they would be taken for this cluster's own.
    async fn check_own_folder(&self, source: &Backup, image: &Image) -> Result<(), RestoreError> {
        // The controllers explain why the cluster of the backup, or one with topics, cannot be restored.
        let is_new = |own: &&Backup| own.cluster_id() != source.cluster_id() && image.topic_count() == 0;
        let Some(own) = self.sources.own.as_ref().filter(is_new) else {
            return Ok(());
        };
        // A restore does not need the cluster's own object store, unless the cluster will write to it.
        let is_written = self.broker.partitions().backup_use(image).is_enabled
            || self
                .broker
                .config()
                .settings
                .bool("remote.log.storage.system.enable");
        match own.check_empty().await {
            Err(_) if image.restore_point().is_some() => Ok(()),
            Err(error) if is_written || matches!(error, BackupError::InUse { .. }) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Waits until this broker has to create the topics. `false`: the cluster has them.
    async fn wait_for_turn(&self, brokers: &mut ActiveBrokers, wanted: WantedBrokers) -> bool {
        loop {
            let image = self.broker.metadata().image();
            if image
                .restored_cluster()
                .is_some_and(|restored| restored.is_complete)
            {
                return false;
            }
            brokers.update(&image);
            if brokers.is_settled_for(self.broker.id()) {
                let Some(problem) = wanted.obstacle(brokers.count(), brokers.unchanged_for()) else {
                    return true;
                };
                if self.progress().failed(CLUSTER, problem.clone()) {
                    info!(%problem, "the restore waits for more brokers");
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn create_all(
        &self,
        backup: &Backup,
        point: &RestorePoint,
        records: Vec<v1::MetadataRecord>,
        mut losses: Vec<v1::RestoreLoss>,
    ) -> Result<(), RestoreError> {
        let origin = RestoreOrigin {
            cluster_id: backup.cluster_id().into(),
            index: point.id.index,
            time: point.id.time,
        };
        info!(
            cluster = backup.cluster_id(),
            time = rfc3339(point.id.time.0),
            "creating the topics and settings of a backup"
        );
        let mut parts = parts(records).into_iter().peekable();
        // They go first, because only the broker that chooses the restore point knows all of them.
        while !losses.is_empty() || parts.peek().is_some() {
            let losses: Vec<v1::RestoreLoss> = losses.drain(..losses.len().min(PART_LOSSES)).collect();
            let records = parts.next_if(|_| losses.is_empty()).unwrap_or_default();
            let request = v1::RestoreClusterRequest {
                broker_id: self.broker.id().get(),
                broker_epoch: self.broker.epoch().get(),
                origin: Some(origin.to_record()),
                records,
                last: parts.peek().is_none(),
                is_placed: true,
                losses,
            };
            let call = self.broker.controller().call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.restore_cluster(request).await },
            );
            call.await?;
        }
        info!("the topics and settings of the backup are created; their records follow");
        Ok(())
    }
}

/// Fails if partitions had no leader at the restore point.
fn check_leaders(point: &RestorePoint, metadata: &Image) -> Result<(), RestoreError> {
    let outdated = outdated_in_cluster(point, metadata);
    let Some(first) = outdated.first() else {
        return Ok(());
    };
    Err(RestoreError::Outdated {
        time: rfc3339(point.id.time.0),
        partitions: quantity(outdated.len(), "partition"),
        example: partition_name(metadata, *first),
    })
}

/// Fails if a mirror was copying transactions at the restore point.
fn check_transactions(point: &RestorePoint, metadata: &Image) -> Result<(), RestoreError> {
    let torn: Vec<&str> = torn_topics(point, metadata).map(|topic| &*topic.name).collect();
    let Some(first) = torn.first() else {
        return Ok(());
    };
    Err(RestoreError::Torn {
        time: rfc3339(point.id.time.0),
        topics: quantity(torn.len(), "topic"),
        example: (*first).to_owned(),
    })
}

/// Removes the records from which the controllers would create these topics.
fn without_topics(
    mut records: Vec<v1::MetadataRecord>,
    topics: &BTreeSet<TopicId>,
) -> Vec<v1::MetadataRecord> {
    records.retain(|record| topic_of(record).is_none_or(|id| !topics.contains(&id)));
    records
}

fn topic_of(record: &v1::MetadataRecord) -> Option<TopicId> {
    match record.record.as_ref()? {
        Record::Topic(topic) => topic_id(&topic.topic_id).ok(),
        Record::Partition(partition) => topic_id(&partition.topic_id).ok(),
        // In a snapshot, each pack has the partitions of one topic.
        Record::Partitions(pack) => topic_id(&pack.partitions.first()?.topic_id).ok(),
        Record::TopicRestore(restore) => topic_id(&restore.topic_id).ok(),
        Record::Config(_) => match config_resource(record)? {
            ConfigResource::Topic(id) => Some(id),
            _ => None,
        },
        _ => None,
    }
}

fn config_resource(record: &v1::MetadataRecord) -> Option<ConfigResource> {
    let Some(Record::Config(config)) = &record.record else {
        return None;
    };
    ConfigResource::from_record(config.resource_type, &config.resource_name).ok()
}

/// Divides records into parts of limited size. There is at least one. The defaults of all brokers come first.
fn parts(mut records: Vec<v1::MetadataRecord>) -> Vec<Vec<v1::MetadataRecord>> {
    records.sort_by_cached_key(|record| config_resource(record) != Some(ConfigResource::BrokerDefault));
    let mut parts = vec![Vec::new()];
    let mut bytes = 0;
    for record in records {
        let len = record.encoded_len();
        if bytes > 0 && bytes + len > PART_BYTES {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += len;
        if let Some(part) = parts.last_mut() {
            part.push(record);
        }
    }
    parts
}
