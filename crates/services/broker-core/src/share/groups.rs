//! The service for share groups: accepts gateways' streams, and passes events and deadlines to the open groups.

mod dead_letter_failures;

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use strom_grpc_client::{ControllerClient, Peers};
use strom_metadata::ConfigResource;
use strom_proto::splice::{self, SplicedMethods};
use strom_tasks::{LazySleep, Shutdown};
use strom_types::BrokerId;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic::body::Body;

use super::batch_reader::KEPT_BYTES_MAX;
use super::context::ShareContext;
use super::coordinators::ShareGroupCoordinators;
use super::metrics::ShareMetrics;
use super::open_groups::OpenGroups;
use super::producers::Producers;
use super::stream;
use crate::broker_context::{BrokerContext, Images, PartitionEvent};
use crate::data::ReplyLimits;
use crate::partitions::Partitions;

/// Maximum size of a request: the acknowledgements of one client.
const REQUEST_BYTES_MAX: usize = 128 << 20;

/// `strom.v1.ShareData`. Cheap to clone.
#[derive(Clone)]
pub struct ShareGroups {
    open: Arc<OpenGroups>,
}

/// The components that share groups use.
pub struct ShareGroupParts {
    pub partitions: Arc<Partitions>,
    pub broker: Arc<BrokerContext>,
    pub images: Images,
    pub peers: Peers,
    pub controller: ControllerClient,
    pub limits: ReplyLimits,
    pub metrics: ShareMetrics,
}

impl ShareGroups {
    pub fn new(parts: ShareGroupParts) -> Self {
        let settings = &parts.partitions.config().settings;
        let write_max = settings.millis("share.coordinator.write.timeout.ms");
        let write_max = write_max.unwrap_or(Duration::from_secs(5));
        let context = ShareContext {
            sessions_max: settings.size("group.share.max.share.sessions"),
            coordinators: ShareGroupCoordinators::new(parts.images.clone(), parts.peers.clone(), write_max),
            partitions: parts.partitions,
            broker: parts.broker,
            images: parts.images,
            producers: Producers::new(parts.peers),
            controller: parts.controller,
            limits: parts.limits,
            kept_batches: Arc::new(Semaphore::new(KEPT_BYTES_MAX)),
            metrics: parts.metrics,
        };
        ShareGroups {
            open: OpenGroups::new(context),
        }
    }

    /// Drops share partitions that this broker no longer leads, and applies changed settings.
    pub fn on_partition_event(&self, event: &PartitionEvent) {
        match event {
            PartitionEvent::LeadershipEnded { key, .. } => {
                self.open
                    .all()
                    .iter()
                    .for_each(|group| group.leadership_ended(*key));
            }
            PartitionEvent::MetadataChanged(change) if !change.delta.configs.is_empty() => {
                let own = self.open.context().partitions.config().broker_id;
                for group in self.open.all() {
                    if change
                        .delta
                        .configs
                        .iter()
                        .any(|changed| concerns(changed, group.id(), own))
                    {
                        group.reconfigure(&change.image);
                    }
                }
            }
            _ => {}
        }
    }

    /// Ends record locks and delayed redeliveries in time.
    pub async fn run(self, stop: Shutdown) {
        let (context, deadlines) = (self.open.context(), self.open.deadlines());
        let mut sleep = LazySleep::default();
        loop {
            while let Some(partition) = deadlines.take_due(context.now()) {
                if let Some(partition) = partition.upgrade() {
                    partition.tick();
                }
            }
            let due = Instant::now() + context.wait_until(deadlines.next());
            tokio::select! {
                () = stop.cancelled() => return,
                () = deadlines.changed() => {}
                () = sleep.wait_until(due) => {}
            }
        }
    }

    /// Number of groups, for tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn open_groups(&self) -> usize {
        self.open.all().len()
    }

    /// Number of scheduled deadlines, for tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn scheduled(&self) -> usize {
        self.open.deadlines().len()
    }
}

fn concerns(changed: &ConfigResource, group_id: &str, broker: BrokerId) -> bool {
    match changed {
        ConfigResource::Group(id) => id == group_id,
        ConfigResource::BrokerDefault => true,
        ConfigResource::Broker(id) => *id == broker,
        _ => false,
    }
}

impl SplicedMethods for ShareGroups {
    const NAME: &'static str = "strom.v1.ShareData";

    fn call(&self, method: &str, request: Request<Body>) -> Option<Response<Body>> {
        if method != "Share" {
            return None;
        }
        let requests = splice::accept(request, REQUEST_BYTES_MAX);
        let (sender, body) = splice::channel(self.open.context().limits.memory.stream_bytes());
        tokio::spawn(stream::serve(self.open.clone(), requests, sender));
        Some(splice::respond(body))
    }
}
