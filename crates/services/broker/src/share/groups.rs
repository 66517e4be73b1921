//! All share groups that consumers read on this broker. A group exists here as long as it has a share session.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use strom_grpc_client::{ControllerClient, Peers};
use strom_locks::Mutex;
use strom_metadata::ConfigResource;
use strom_proto::splice::{self, SplicedMethods};
use strom_runtime::{LazySleep, Shutdown};
use strom_share_partitions::SessionId;
use strom_types::{BrokerId, ErrorCode};
use tokio::time::Instant;
use tonic::body::Body;

use super::context::ShareContext;
use super::coordinators::ShareGroupCoordinators;
use super::deadlines::Deadlines;
use super::group::ShareGroup;
use super::metrics::ShareMetrics;
use super::producers::Producers;
use super::session::ShareSession;
use super::stream;
use crate::broker_context::{BrokerContext, Images, PartitionEvent};
use crate::data::ReplyLimits;
use crate::partitions::Partitions;

/// Maximum size of a request: the acknowledgements of one client.
const REQUEST_BYTES_MAX: usize = 128 << 20;

/// `strom.v1.ShareData`. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ShareGroups {
    inner: Arc<AllGroups>,
}

pub(super) struct AllGroups {
    context: Arc<ShareContext>,
    open: Mutex<OpenGroups>,
}

#[derive(Default)]
struct OpenGroups {
    by_id: HashMap<Arc<str>, Arc<ShareGroup>>,
    sessions: usize,
    /// Number of the next session.
    next_session: u64,
}

/// The components that share groups use.
pub(crate) struct ShareGroupParts {
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) broker: Arc<BrokerContext>,
    pub(crate) images: Images,
    pub(crate) peers: Peers,
    pub(crate) controller: ControllerClient,
    pub(crate) limits: ReplyLimits,
    pub(crate) metrics: ShareMetrics,
}

impl ShareGroups {
    pub(crate) fn new(parts: ShareGroupParts) -> Self {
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
            deadlines: Deadlines::default(),
            metrics: parts.metrics,
        };
        ShareGroups {
            inner: Arc::new(AllGroups {
                context: Arc::new(context),
                open: Mutex::default(),
            }),
        }
    }

    pub(super) fn context(&self) -> &Arc<ShareContext> {
        &self.inner.context
    }

    pub(super) fn begin_session(&self, group_id: &str) -> Result<Arc<ShareSession>, ErrorCode> {
        let context = &self.inner.context;
        let mut open = self.inner.open.lock();
        if open.sessions >= context.sessions_max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        open.sessions += 1;
        open.next_session += 1;
        let id = SessionId(open.next_session);
        let group = open.by_id.get(group_id).cloned().unwrap_or_else(|| {
            let group = ShareGroup::new(group_id, Arc::downgrade(&self.inner), context.clone());
            open.by_id.insert(group.id().clone(), group.clone());
            group
        });
        group.session_begun();
        context.metrics.sessions.set(gauge(open.sessions));
        Ok(Arc::new(ShareSession::new(self.clone(), group, id)))
    }

    /// Call this when a session has released its records.
    pub(super) fn session_ended(&self, group: &Arc<ShareGroup>) {
        let mut open = self.inner.open.lock();
        open.sessions -= 1;
        group.session_ended();
        self.inner.context.metrics.sessions.set(gauge(open.sessions));
        open.release_unused(group);
    }

    fn all(&self) -> Vec<Arc<ShareGroup>> {
        self.inner.open.lock().by_id.values().cloned().collect()
    }

    /// Drops share partitions that this broker no longer leads, and applies changed settings.
    pub(crate) fn on_partition_event(&self, event: &PartitionEvent) {
        match event {
            PartitionEvent::LeadershipEnded { key, .. } => {
                self.all().iter().for_each(|group| group.leadership_ended(*key));
            }
            PartitionEvent::MetadataChanged(change) if !change.delta.configs.is_empty() => {
                let own = self.inner.context.partitions.config().broker_id;
                for group in self.all() {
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
    pub(crate) async fn run(self, stop: Shutdown) {
        let context = &self.inner.context;
        let mut sleep = LazySleep::default();
        loop {
            while let Some(partition) = context.deadlines.take_due(context.now()) {
                if let Some(partition) = partition.upgrade() {
                    partition.tick();
                }
            }
            let due = Instant::now() + context.wait_until(context.deadlines.next());
            tokio::select! {
                () = stop.cancelled() => return,
                () = context.deadlines.changed() => {}
                () = sleep.wait_until(due) => {}
            }
        }
    }

    /// Number of groups, for tests.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.inner.open.lock().by_id.len()
    }

    /// Number of scheduled deadlines, for tests.
    #[cfg(test)]
    pub(crate) fn scheduled(&self) -> usize {
        self.inner.context.deadlines.len()
    }
}

impl AllGroups {
    pub(super) fn release_unused(&self, group: &Arc<ShareGroup>) {
        self.open.lock().release_unused(group);
    }
}

impl OpenGroups {
    fn release_unused(&mut self, group: &Arc<ShareGroup>) {
        // A late call may concern a group that was dropped and opened again.
        let is_open = self
            .by_id
            .get(group.id())
            .is_some_and(|open| Arc::ptr_eq(open, group));
        if group.release_unused() && is_open {
            self.by_id.remove(group.id());
        }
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

fn gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl SplicedMethods for ShareGroups {
    const NAME: &'static str = "strom.v1.ShareData";

    fn call(&self, method: &str, request: Request<Body>) -> Option<Response<Body>> {
        if method != "Share" {
            return None;
        }
        let requests = splice::accept(request, REQUEST_BYTES_MAX);
        let (sender, body) = splice::channel(self.inner.context.limits.memory.stream_bytes());
        tokio::spawn(stream::serve(self.clone(), requests, sender));
        Some(splice::respond(body))
    }
}
