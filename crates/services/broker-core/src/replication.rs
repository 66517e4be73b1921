//! Replication from leaders to followers. A follower divides the partitions of each leader among up to
//! `num.replica.fetchers` streams (`fetchers`). Each has its own connection and task.
//!
//! The follower opens a stream and sends its positions (`follower`). The leader passes them to its replicas
//! (`leader`) and pushes records as soon as they are appended (`sender`). All decisions are made in
//! `strom_replication`. Replicas also supply the ranges with which others repair their logs (`repair`, `range_reads`).

mod fetchers;
mod follower;
pub mod follower_partition;
mod leader;
mod range_reads;
mod repair;
mod sender;
mod streams;
pub mod throttle;
pub mod wire;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use strom_grpc_client::Peers;
use strom_metadata::Image;
use strom_proto::splice::{self, SplicedMethods};
use strom_tasks::Shutdown;
use strom_transport::Caller;
use strom_types::{BrokerEpoch, BrokerId};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tonic::body::Body;

use crate::append_backpressure::AppendBackpressure;
use crate::broker_context::{BrokerContext, Images};
use crate::partitions::Partitions;
use streams::Streams;

pub const SERVICE: &str = "strom.v1.Replication";
const METHOD: &str = "Replicate";
pub const PATH: &str = "/strom.v1.Replication/Replicate";

/// Maximum number of bytes in flight on one stream. A single message may exceed it.
pub const WINDOW_BYTES: u64 = 8 * 1024 * 1024;
/// Limits the queue even if a follower reports more bytes than it was sent.
const LEADER_QUEUE_BYTES: u32 = 2 * 8 * 1024 * 1024;
/// A message is sent when it has about this many bytes of records. A single batch may exceed it.
pub const MESSAGE_BYTES: usize = 1024 * 1024;
/// Bytes that one partition may add to a message before the next partition has its turn.
const TURN_BYTES: usize = 256 * 1024;
const PARTITIONS_PER_MESSAGE: usize = 2_000;
/// Without records to send, moved high watermarks are collected for this long.
pub const WATERMARKS_EVERY: Duration = Duration::from_millis(50);
const HELLO_WITHIN: Duration = Duration::from_secs(5);
/// Maximum size of a message from a leader: the largest configurable batch and the message head.
const LEADER_MESSAGE_BYTES_MAX: usize = 128 * 1024 * 1024;
const FOLLOWER_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
const FOLLOWER_QUEUE_BYTES: u32 = 1024 * 1024;
/// Answers that may be queued for a follower: one for each partition of a large broker.
const ANSWERS_MAX: usize = 1_000_000;
/// Segments that are read for their producers at the same time. Other work needs the blocking threads, too.
const REPLAYS_MAX: usize = 4;

/// Both sides of this broker's replication. Cheap to clone.
#[derive(Clone)]
pub struct Replication {
    pub parts: Arc<ReplicationParts>,
    pub streams: Arc<Streams>,
    /// Ends the streams to followers.
    ended: Shutdown,
    replay_permits: Arc<Semaphore>,
}

pub struct ReplicationParts {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    pub images: Images,
    pub partitions: Arc<Partitions>,
    pub context: Arc<BrokerContext>,
    pub backpressure: AppendBackpressure,
    pub peers: Peers,
    /// The runtime whose blocking threads read, open and truncate logs for replication, so that this never waits for
    /// consumers' reads.
    pub threads: Handle,
}

impl Replication {
    pub fn new(parts: ReplicationParts) -> Self {
        Replication {
            parts: Arc::new(parts),
            streams: Arc::default(),
            replay_permits: Arc::new(Semaphore::new(REPLAYS_MAX)),
            ended: Shutdown::new(),
        }
    }

    fn image(&self) -> Arc<Image> {
        (self.parts.images)()
    }

    /// Follows leaders and repairs logs until shutdown, then also ends the streams to followers.
    pub async fn run(self, stop: Shutdown) {
        // Also when this future is dropped.
        let _ended = self.ended.token().drop_guard();
        tokio::select! {
            () = self.follow_leaders(&stop) => {}
            () = repair::repair_logs(&self.parts) => {}
            () = repair::release_set_aside(&self.parts) => {}
        }
    }

    async fn follow_leaders(&self, stop: &Shutdown) {
        let mut fetchers = JoinSet::new();
        let mut known = HashSet::new();
        loop {
            let new = tokio::select! {
                () = stop.cancelled() => break,
                new = self.parts.context.fetch_outbox().leaders_beyond(&known) => new,
            };
            for (leader, streams_changed) in new {
                known.insert(leader);
                fetchers.spawn(fetchers::run(
                    self.parts.clone(),
                    leader,
                    streams_changed,
                    stop.clone(),
                ));
            }
        }
        while let Some(ended) = fetchers.join_next().await {
            if let Err(error) = ended
                && error.is_panic()
            {
                std::panic::resume_unwind(error.into_panic());
            }
        }
    }
}

impl SplicedMethods for Replication {
    const NAME: &'static str = SERVICE;

    fn call(&self, method: &str, request: Request<Body>) -> Option<Response<Body>> {
        if method == range_reads::METHOD {
            let requests = splice::accept(request, FOLLOWER_MESSAGE_BYTES_MAX);
            let (replies, body) = splice::channel(FOLLOWER_QUEUE_BYTES);
            tokio::spawn(range_reads::serve(self.parts.clone(), requests, replies));
            return Some(splice::respond(body));
        }
        if method != METHOD {
            return None;
        }
        let caller = Caller::of(request.extensions());
        let messages = splice::accept(request, FOLLOWER_MESSAGE_BYTES_MAX);
        let (sender, body) = splice::channel(LEADER_QUEUE_BYTES);
        tokio::spawn(leader::serve(self.clone(), caller, messages, sender));
        Some(splice::respond(body))
    }
}
