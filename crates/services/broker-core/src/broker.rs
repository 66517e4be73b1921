//! The handle to a running broker that its tasks and services share.

use std::sync::Arc;

use strom_grpc_client::{ControllerClient, MetadataCache};
use strom_log::LogDirs;
use strom_tasks::Clock;
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset};
use tokio::sync::watch;

use crate::broker_context::{BrokerContext, images};
use crate::config::BrokerConfig;
use crate::data::RemoteReads;
use crate::groups::{Coordinators, GroupMetrics};
use crate::log_events::LogEvents;
use crate::metrics::Metrics;
use crate::partitions::Partitions;
use crate::producer_ids::ProducerIds;
use crate::share::ShareGroups;
use crate::transactions;

/// Cheap to clone.
#[derive(Clone)]
pub struct Broker {
    inner: Arc<Inner>,
}

struct Inner {
    config: Arc<BrokerConfig>,
    epoch: BrokerEpoch,
    dirs: Arc<LogDirs>,
    context: Arc<BrokerContext>,
    partitions: Arc<Partitions>,
    metadata: MetadataCache,
    controller: ControllerClient,
    applied: watch::Sender<MetadataOffset>,
    producer_ids: Arc<ProducerIds>,
    coordinators: Coordinators,
    transactions: transactions::Coordinators,
    share_groups: ShareGroups,
    remote_reads: RemoteReads,
    events: Arc<LogEvents>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.events.detach();
    }
}

/// The components of a broker.
pub struct BrokerParts {
    pub config: Arc<BrokerConfig>,
    pub epoch: BrokerEpoch,
    pub dirs: Arc<LogDirs>,
    pub context: Arc<BrokerContext>,
    pub partitions: Arc<Partitions>,
    pub metadata: MetadataCache,
    pub controller: ControllerClient,
    pub producer_ids: Arc<ProducerIds>,
    pub group_metrics: GroupMetrics,
    pub transactions: transactions::Coordinators,
    pub share_groups: ShareGroups,
    pub remote_reads: RemoteReads,
    pub events: Arc<LogEvents>,
}

impl Broker {
    pub fn new(parts: BrokerParts) -> Self {
        let coordinators = Coordinators::new(
            parts.config.broker_id,
            &parts.config.settings,
            parts.group_metrics,
            images(&parts.metadata),
        );
        let inner = Inner {
            coordinators,
            config: parts.config,
            epoch: parts.epoch,
            dirs: parts.dirs,
            context: parts.context,
            partitions: parts.partitions,
            metadata: parts.metadata,
            controller: parts.controller,
            applied: watch::Sender::new(MetadataOffset(0)),
            producer_ids: parts.producer_ids,
            transactions: parts.transactions,
            share_groups: parts.share_groups,
            remote_reads: parts.remote_reads,
            events: parts.events,
        };
        Broker {
            inner: Arc::new(inner),
        }
    }

    pub fn id(&self) -> BrokerId {
        self.inner.config.broker_id
    }

    pub fn epoch(&self) -> BrokerEpoch {
        self.inner.epoch
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.inner.config
    }

    pub fn clock(&self) -> &Clock {
        self.inner.context.clock()
    }

    pub fn context(&self) -> &Arc<BrokerContext> {
        &self.inner.context
    }

    pub fn metrics(&self) -> &Metrics {
        self.inner.context.metrics()
    }

    pub fn dirs(&self) -> &Arc<LogDirs> {
        &self.inner.dirs
    }

    pub fn partitions(&self) -> &Arc<Partitions> {
        &self.inner.partitions
    }

    pub fn metadata(&self) -> &MetadataCache {
        &self.inner.metadata
    }

    pub fn controller(&self) -> &ControllerClient {
        &self.inner.controller
    }

    /// The metadata index up to which the partitions have applied all changes.
    pub fn applied(&self) -> &watch::Sender<MetadataOffset> {
        &self.inner.applied
    }

    pub fn producer_ids(&self) -> &ProducerIds {
        &self.inner.producer_ids
    }

    /// The group coordinators.
    pub fn coordinators(&self) -> &Coordinators {
        &self.inner.coordinators
    }

    /// The share groups that read partitions of this broker.
    pub fn share_groups(&self) -> &ShareGroups {
        &self.inner.share_groups
    }

    /// For lookups in the object store.
    pub fn remote_reads(&self) -> &RemoteReads {
        &self.inner.remote_reads
    }

    pub fn transactions(&self) -> &transactions::Coordinators {
        &self.inner.transactions
    }
}
