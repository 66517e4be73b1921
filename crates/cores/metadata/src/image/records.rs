//! Applies each kind of record to the image.

use std::sync::Arc;

use imbl::OrdMap;
use strom_proto::convert::{MalformedField, topic_id, topic_id_partition};
use strom_proto::v1;
use strom_types::{BrokerId, MetadataOffset, TRANSACTION_STATE_TOPIC, TopicId, TopicIdPartition};

use super::broker::broker_id;
use super::controller::controller_id;
use super::partition::uuid;
use super::{
    BrokerImage, ConfigResource, ControllerImage, GatewayImage, Image, ImageError, PartitionState,
    Safeguards, TopicImage,
};
use crate::features::{
    CONTROLLER_CHANGES, REASSIGNMENT_LEVEL, SAFE_MODE_LEVEL, SEVERAL_LOG_DIRS, STROM_VERSION, SUPPORTED,
    TRANSACTIONS_LEVEL,
};

impl Image {
    pub(crate) fn apply_cluster(&mut self, record: &v1::ClusterRecord) {
        self.cluster_id = Arc::from(record.cluster_id.as_str());
        self.recovered_after = MetadataOffset(record.recovered_after);
    }

    pub(crate) fn apply_topic(&mut self, record: &v1::TopicRecord) -> Result<TopicId, ImageError> {
        let id = topic_id(&record.topic_id)?;
        let taken = self.topic_names.get(record.name.as_str());
        let renamed = self
            .topics
            .get(&id)
            .is_some_and(|topic| topic.name.as_ref() != record.name);
        if id.is_zero() || record.name.is_empty() || renamed || taken.is_some_and(|other| *other != id) {
            return Err(ImageError::TopicName {
                id,
                name: record.name.clone(),
            });
        }
        let name: Arc<str> = Arc::from(record.name.as_str());
        let known = self.topics.get(&id);
        let partitions = known.map_or_else(OrdMap::new, |topic| topic.partitions.clone());
        let may_have_remote_data =
            record.may_have_remote_data || known.is_some_and(|topic| topic.may_have_remote_data);
        self.topic_names.insert(Arc::clone(&name), id);
        let topic = TopicImage {
            id,
            name,
            internal: record.internal,
            may_have_remote_data,
            partitions,
        };
        self.topics.insert(id, Arc::new(topic));
        self.trash.revive(id);
        self.update_transactions_level();
        Ok(id)
    }

    pub(crate) fn remove_topic(&mut self, record: &v1::RemoveTopicRecord) -> Result<TopicId, ImageError> {
        let id = topic_id(&record.topic_id)?;
        let topic = self.topics.remove(&id).ok_or(ImageError::UnknownTopic(id))?;
        self.topic_names.remove(&topic.name);
        self.configs.remove(&ConfigResource::Topic(id));
        self.topic_restores.remove(&id);
        self.restore_losses.forget(id);
        self.pending_deletions.remove(&id);
        self.safeguards.witnesses.forget(id);
        self.partition_count = self.partition_count.saturating_sub(topic.partitions.len());
        self.forget_mirror_topic(id, topic.partitions.len());
        Ok(id)
    }

    /// Replaces the states of existing partitions after a bulk change.
    pub(crate) fn replace_partitions(
        &mut self,
        topic: TopicId,
        states: impl Iterator<Item = (i32, PartitionState)>,
    ) -> Result<(), ImageError> {
        let found = self.topics.get_mut(&topic);
        let topic = Arc::make_mut(found.ok_or(ImageError::UnknownTopic(topic))?);
        let states = states.map(|(partition, state)| (partition, Arc::new(state)));
        topic.partitions.extend(states);
        Ok(())
    }

    /// Records that the log has a record of this level of `strom.version`.
    pub(crate) fn raise_level_in_use(&mut self, level: i32) {
        self.level_in_use.0 = self.level_in_use.0.max(level);
    }

    /// Raises the level in use if there may be transactions. Older brokers ignore offsets that were committed in
    /// transactions, and would not end open transactions.
    fn update_transactions_level(&mut self) {
        if self.feature_level() >= TRANSACTIONS_LEVEL
            && self.topic_names.contains_key(TRANSACTION_STATE_TOPIC)
        {
            self.raise_level_in_use(TRANSACTIONS_LEVEL);
        }
    }

    pub(crate) fn apply_feature(&mut self, record: &v1::FeatureRecord) -> Result<(), ImageError> {
        if record.name == STROM_VERSION {
            if !SUPPORTED.contains(record.level) {
                return Err(ImageError::UnsupportedLevel { level: record.level });
            }
            self.raise_level_in_use(record.level_in_use);
            if record.level < SAFE_MODE_LEVEL {
                self.safeguards = Safeguards::default();
                self.moves = Arc::default();
                self.restore_losses = super::RestoreLosses::default();
                self.trash = super::TrashImage::default();
                // Older brokers would look for the origin of such a copy in the backup.
                let restores = std::mem::take(&mut self.topic_restores).into_iter();
                self.topic_restores = restores.filter(|(_, restore)| restore.trash.is_none()).collect();
            }
        }
        self.features.insert(record.name.clone(), record.level);
        self.update_transactions_level();
        self.mark_all_remote_data();
        Ok(())
    }

    pub(crate) fn apply_partition(
        &mut self,
        record: &v1::PartitionRecord,
    ) -> Result<TopicIdPartition, ImageError> {
        let key = topic_id_partition(&record.topic_id, record.partition)?;
        let state = PartitionState::from_record(key, record)?;
        self.put_partition(key, state)?;
        Ok(key)
    }

    pub(crate) fn put_partition(
        &mut self,
        key: TopicIdPartition,
        state: PartitionState,
    ) -> Result<(), ImageError> {
        if !state.directories.is_empty() {
            self.raise_level_in_use(SEVERAL_LOG_DIRS);
        }
        if state.is_reassigning() {
            self.raise_level_in_use(REASSIGNMENT_LEVEL);
        }
        let topic = self
            .topics
            .get_mut(&key.topic_id)
            .ok_or(ImageError::UnknownTopic(key.topic_id))?;
        match topic.partitions.get(&key.partition) {
            Some(old) if state.leader_epoch < old.leader_epoch => {
                return Err(ImageError::Partition(key, "leader epochs never go back"));
            }
            Some(old) if state.partition_epoch < old.partition_epoch => {
                return Err(ImageError::Partition(key, "partition epochs never go back"));
            }
            Some(_) => {}
            None if usize::try_from(key.partition) != Ok(topic.partitions.len()) => {
                return Err(ImageError::Partition(key, "partitions are numbered without gaps"));
            }
            None => self.partition_count += 1,
        }
        Arc::make_mut(topic)
            .partitions
            .insert(key.partition, Arc::new(state));
        Ok(())
    }

    pub(crate) fn apply_broker(&mut self, record: &v1::BrokerRecord) -> Result<BrokerId, ImageError> {
        let broker = BrokerImage::from_record(record, self.index)?;
        let id = broker.id;
        if broker.has_several_directories() {
            self.raise_level_in_use(SEVERAL_LOG_DIRS);
        }
        self.brokers.insert(id, Arc::new(broker));
        Ok(id)
    }

    pub(crate) fn apply_broker_state(
        &mut self,
        record: &v1::BrokerStateRecord,
    ) -> Result<BrokerId, ImageError> {
        let id = self.registered(record.broker_id, record.broker_epoch)?;
        let broker = self.brokers.get_mut(&id).ok_or(ImageError::UnknownBroker(id))?;
        *broker = Arc::new(broker.with_state(record)?);
        Ok(id)
    }

    pub(crate) fn remove_broker(&mut self, record: &v1::RemoveBrokerRecord) -> Result<BrokerId, ImageError> {
        let id = self.registered(record.broker_id, record.broker_epoch)?;
        self.brokers.remove(&id);
        Ok(id)
    }

    fn registered(&self, id: i32, epoch: i64) -> Result<BrokerId, ImageError> {
        let id = broker_id(id)?;
        match self.brokers.get(&id) {
            Some(broker) if broker.epoch.get() == epoch => Ok(id),
            _ => Err(ImageError::UnknownBroker(id)),
        }
    }

    pub(crate) fn apply_gateway(&mut self, record: &v1::GatewayRecord) -> Result<(), ImageError> {
        let gateway = GatewayImage::from_record(record)?;
        self.gateways.insert(gateway.id, Arc::new(gateway));
        Ok(())
    }

    pub(crate) fn remove_gateway(&mut self, record: &v1::RemoveGatewayRecord) -> Result<(), ImageError> {
        let id = uuid(&record.gateway_id)?;
        self.gateways
            .remove(&id)
            .map(drop)
            .ok_or(ImageError::UnknownGateway(id))
    }

    pub(crate) fn apply_controller(&mut self, record: &v1::ControllerRecord) -> Result<(), ImageError> {
        let controller = ControllerImage::from_record(record)?;
        let given = record.last_generation.max(controller.id.generation);
        self.last_controller_generation = self.last_controller_generation.max(given);
        self.controllers.insert(controller.id, Arc::new(controller));
        self.raise_level_in_use(CONTROLLER_CHANGES);
        Ok(())
    }

    pub(crate) fn remove_controller(
        &mut self,
        record: &v1::RemoveControllerRecord,
    ) -> Result<(), ImageError> {
        let id = controller_id(record.node_id, record.generation)?;
        self.controllers
            .remove(&id)
            .map(drop)
            .ok_or(ImageError::UnknownController(id.node))
    }

    pub(crate) fn apply_config(&mut self, record: &v1::ConfigRecord) -> Result<ConfigResource, ImageError> {
        let resource = ConfigResource::from_record(record.resource_type, &record.resource_name)?;
        if record.key.is_empty() {
            return Err(MalformedField { field: "key" }.into());
        }
        if let ConfigResource::Topic(id) = resource
            && !self.topics.contains_key(&id)
        {
            return Err(ImageError::UnknownTopic(id));
        }
        let mut keys = self.configs.get(&resource).cloned().unwrap_or_default();
        match &record.value {
            Some(value) => keys.insert(record.key.clone(), value.clone()),
            None => keys.remove(&record.key),
        };
        if keys.is_empty() {
            self.configs.remove(&resource);
        } else {
            self.configs.insert(resource.clone(), keys);
        }
        if let ConfigResource::Topic(id) = resource {
            self.mark_remote_data(id);
            self.follow_backup_config(id);
        }
        Ok(resource)
    }

    pub(crate) fn apply_producer_ids(&mut self, record: &v1::ProducerIdsRecord) -> Result<(), ImageError> {
        if record.next_producer_id < self.next_producer_id {
            return Err(ImageError::ProducerIds {
                at: self.next_producer_id,
                got: record.next_producer_id,
            });
        }
        self.next_producer_id = record.next_producer_id;
        Ok(())
    }
}
