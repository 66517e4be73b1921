//! A controller's part in a recovery. Once it knows of a later timeline than that of its metadata, it serves nothing until
//! it has joined or begun the quorum of that timeline. It need not store this, because the brokers tell every leader again.

mod stopped;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use strom_metadata::recovery::{FirstSnapshot, lacks_metadata, summary};
use strom_metadata::{Image, SAFE_MODE_LEVEL};
use strom_proto::convert::service_error;
use strom_proto::status::to_status;
use strom_proto::v1;
use strom_raft_node::{NewQuorum, NodeStopped, QuorumDescription, RaftHandle};
use strom_types::{ErrorCode, NodeId};
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use crate::config::ControllerConfig;
use crate::state_machine::{LogLimits, MetadataLog, encode_snapshot};
pub use stopped::{StoppedRecoveryError, SurvivingController};

/// A process leads only in rising terms, also after it has joined another quorum.
const TERMS_PER_TIMELINE: u64 = 1_000_000;
/// Limits of the remembered addresses of brokers.
const CALLERS_MAX: usize = 10_000;
const ENDPOINT_BYTES_MAX: usize = 1_024;
/// Members answer their leader far more often.
const SILENCE_MIN: Duration = Duration::from_secs(1);

pub fn new_quorum(first: &FirstSnapshot) -> NewQuorum {
    NewQuorum {
        generation: first.generation,
        index: first.image.index.get(),
        term_min: first.image.index.timeline().saturating_mul(TERMS_PER_TIMELINE),
        snapshot: encode_snapshot(&first.image, LogLimits::default()),
    }
}

/// What a controller answers in a survey, without the addresses.
pub fn controller_survey(quorum: &QuorumDescription, image: &Image, timeline: u64) -> v1::ControllerSurvey {
    let storage = quorum.storage.map(|storage| storage.as_bytes().to_vec());
    v1::ControllerSurvey {
        node_id: quorum.id.node().map_or(-1, NodeId::get),
        storage_id: storage.unwrap_or_default().into(),
        metadata: Some(summary(image)),
        timeline,
        is_active: quorum.status.ready_to_lead,
        lacks_metadata: lacks_metadata(image),
        ..Default::default()
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub struct ControllerRecovery(Arc<Shared>);

struct Shared {
    config: ControllerConfig,
    cluster_id: String,
    raft: RaftHandle,
    log: MetadataLog,
    is_requested: bool,
    promised: Mutex<u64>,
    /// The address of the controller that has asked for the promise.
    coordinator: Mutex<Option<String>>,
    /// The addresses of the brokers that have called. Empty or old metadata lacks them.
    callers: Mutex<BTreeMap<i32, String>>,
}

impl ControllerRecovery {
    /// Call this before raft runs.
    pub(crate) fn new(
        config: &ControllerConfig,
        cluster_id: &str,
        raft: &RaftHandle,
        log: &MetadataLog,
    ) -> Self {
        let index = log.image().index;
        let is_requested = stopped::request_file(&config.data_dir, index).exists() && raft.suspend().is_ok();
        ControllerRecovery(Arc::new(Shared {
            config: config.clone(),
            cluster_id: cluster_id.to_owned(),
            raft: raft.clone(),
            log: log.clone(),
            is_requested,
            promised: Mutex::new(index.timeline() + u64::from(is_requested)),
            coordinator: Mutex::default(),
            callers: Mutex::default(),
        }))
    }

    pub fn node(&self) -> NodeId {
        self.0.config.node_id
    }

    pub fn endpoint(&self) -> &str {
        &self.0.config.endpoint
    }

    /// Where to join the quorum of the promised timeline, if that is known.
    pub fn coordinator(&self) -> Option<String> {
        let endpoint = self.0.coordinator.lock().clone();
        endpoint.filter(|_| self.is_superseded())
    }

    pub fn cluster_id(&self) -> &str {
        &self.0.cluster_id
    }

    pub fn image(&self) -> Image {
        self.0.log.image()
    }

    /// Whether `strom controller recover` has run before this start.
    pub fn is_requested(&self) -> bool {
        self.0.is_requested
    }

    /// Removes the request of `strom controller recover`, which was made with this metadata.
    #[expect(clippy::disallowed_methods, reason = "removes a request file")]
    pub fn forget_request(&self, image: &Image) {
        if let Err(error) = std::fs::remove_file(stopped::request_file(&self.0.config.data_dir, image.index))
        {
            warn!(%error, "cannot remove the request for a recovery");
        }
    }

    fn own_timeline(&self) -> u64 {
        self.0.log.changes().borrow().timeline()
    }

    /// The latest timeline that it has seen or promised.
    pub(crate) fn timeline(&self) -> u64 {
        self.own_timeline().max(*self.0.promised.lock())
    }

    pub fn is_superseded(&self) -> bool {
        self.timeline() > self.own_timeline()
    }

    pub(crate) fn check_current(&self) -> Result<(), Status> {
        match self.is_superseded() {
            true => Err(to_status(&service_error(
                ErrorCode::ControllerUnavailable,
                "a recovery has replaced this controller's quorum",
            ))),
            false => Ok(()),
        }
    }

    /// Another node has seen or promised this timeline. A new member without metadata may already belong to it.
    pub fn observe(&self, timeline: u64) {
        if timeline > self.timeline() && !self.image().cluster_id().is_empty() {
            // If this fails, the next call repeats it.
            let _ = self.promise(timeline, None);
        }
    }

    /// Refuses the call of a broker that has left this controller's timeline.
    pub(crate) fn check_broker(&self, id: i32, endpoint: &str, timeline: u64) -> Result<(), Status> {
        let mut callers = self.0.callers.lock();
        if callers.len() < CALLERS_MAX && (1..ENDPOINT_BYTES_MAX).contains(&endpoint.len()) {
            endpoint.clone_into(callers.entry(id).or_default());
        }
        drop(callers);
        self.observe(timeline);
        self.check_current()
    }

    /// It may have heard of the timeline from a broker already. So only brokers decide between two recoveries.
    pub fn promise(&self, timeline: u64, coordinator: Option<String>) -> Result<(), Status> {
        let mut promised = self.0.promised.lock();
        if timeline <= self.own_timeline() || timeline < *promised {
            return Err(overtaken());
        }
        self.0.raft.suspend().map_err(stopping)?;
        *promised = timeline;
        *self.0.coordinator.lock() = coordinator;
        warn!(timeline, "leaving the quorum, because a recovery replaces it");
        Ok(())
    }

    pub async fn survey(&self) -> Result<v1::ControllerSurvey, Status> {
        let knows_leader = self.0.raft.status().borrow().leader.is_some();
        let is_active =
            knows_leader && matches!(timeout(SILENCE_MIN, self.0.raft.read_index()).await, Ok(Ok(_)));
        let (quorum, image) = (self.0.raft.describe().await.map_err(stopping)?, self.image());
        let mut known = Vec::from_iter(
            self.other_controllers(&image)
                .map(|(_, endpoint)| endpoint.clone()),
        );
        known.extend(self.0.callers.lock().values().cloned());
        Ok(v1::ControllerSurvey {
            endpoint: self.0.config.endpoint.clone(),
            known_endpoints: known,
            is_active,
            ..controller_survey(&quorum, &image, self.timeline())
        })
    }

    /// The addresses of silent controllers, which may belong to a later quorum. A follower leaves them to its leader.
    pub async fn silent_controllers(&self) -> BTreeSet<String> {
        let (quorum, image) = (self.0.raft.describe().await.ok(), self.image());
        let Some(quorum) = quorum.filter(|it| {
            it.status.leader.is_none_or(|leader| leader == self.node())
                && image.feature_level() >= SAFE_MODE_LEVEL
        }) else {
            return BTreeSet::new();
        };
        let follows = |node: NodeId| {
            let mut members = quorum.voters.iter().chain(&quorum.learners);
            members
                .any(|member| member.node == node && member.last_contact.is_some_and(|age| age < SILENCE_MIN))
        };
        let silent = self.other_controllers(&image).filter(|(node, _)| !follows(*node));
        silent.map(|(_, endpoint)| endpoint.clone()).collect()
    }

    fn other_controllers<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = (NodeId, &'a String)> {
        let configured = self
            .0
            .config
            .voters
            .iter()
            .map(|(node, endpoint)| (*node, endpoint));
        let members = image.controllers().map(|known| (known.id.node, &known.endpoint));
        configured.chain(members).filter(|(node, _)| *node != self.node())
    }

    /// Begins the promised timeline. Returns when this controller leads it.
    pub async fn begin_timeline(&self, first: &FirstSnapshot) -> Result<(), Status> {
        let (start, index) = (new_quorum(first), first.image.index);
        {
            let promised = self.0.promised.lock();
            if *promised != index.timeline() {
                return Err(overtaken());
            }
            self.0.raft.become_sole_voter(start).map_err(stopping)?;
        }
        let mut status = self.0.raft.status();
        let begun = status.wait_for(|status| status.applied >= index.get()).await;
        begun.map(drop).map_err(|_| stopping(NodeStopped))
    }
}

fn overtaken() -> Status {
    Status::aborted("another recovery has begun")
}

fn stopping(error: NodeStopped) -> Status {
    Status::unavailable(error.to_string())
}
