//! Membership changes of the quorum, step by step. Each step depends only on the current state, so that a new leader
//! can resume a change. Nothing here waits, so that the simulator can use it too.
//!
//! Brokers must know every controller that may lead (`strom_grpc_client::LongLeases`). So a voter is in the
//! metadata, and all brokers in service have applied that record, before it gets its vote. Its record is removed only
//! after it has lost its vote.

use std::collections::BTreeMap;

use strom_metadata::{ControllerChange, ControllerId, ControllerImage, Image};
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_raft_node::{Member, MemberChange, MemberChangeError, QuorumDescription, RaftId, StorageId};
use strom_types::{ErrorCode, MetadataOffset, NodeId};
use uuid::Uuid;

/// A requested change for a node, or for one of its disks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuorumRequest {
    /// Adds a new disk of the node as a learner.
    Join {
        node: NodeId,
        storage: Uuid,
        endpoint: String,
    },
    /// Promotes a learner to a voter. With `replace` it takes over the vote of the node's other disk.
    Vote {
        node: NodeId,
        storage: Option<Uuid>,
        replace: bool,
    },
    Remove {
        node: NodeId,
        storage: Option<Uuid>,
    },
}

/// The next step of a change.
#[derive(Clone, PartialEq, Debug)]
pub enum QuorumStep {
    Write(ControllerChange),
    Change(MemberChange),
    /// Wait until every broker in service has applied this index.
    AwaitBrokers(MetadataOffset),
    /// Wait for this reason, then call [`QuorumChange::next`] again.
    Wait(String),
    /// Transfer the leadership. The new leader completes the change.
    HandOver,
    Done,
}

/// The state on which the next step depends.
#[derive(Clone, Copy)]
pub struct QuorumView<'a> {
    pub image: &'a Image,
    pub quorum: &'a QuorumDescription,
    /// Addresses of the controllers from this controller's configuration.
    pub configured: &'a BTreeMap<NodeId, String>,
}

/// A request in progress.
#[derive(Debug)]
pub struct QuorumChange {
    request: QuorumRequest,
    /// The metadata index at which the member was allowed to vote.
    published: Option<MetadataOffset>,
    seen: bool,
    begun: bool,
}

type Refusal = v1::ServiceError;

impl QuorumChange {
    pub fn new(request: QuorumRequest) -> Self {
        QuorumChange {
            request,
            published: None,
            seen: false,
            begun: false,
        }
    }

    /// All brokers in service have applied the index of [`QuorumStep::AwaitBrokers`].
    pub fn seen_by_brokers(&mut self) {
        self.seen = true;
    }

    /// Returns the next step. An error ends the request.
    pub fn next(&mut self, view: &QuorumView<'_>) -> Result<QuorumStep, Refusal> {
        let step = self.decide(view)?;
        self.begun |= matches!(step, QuorumStep::Write(_) | QuorumStep::Change(_));
        Ok(step)
    }

    fn decide(&mut self, view: &QuorumView<'_>) -> Result<QuorumStep, Refusal> {
        if view.image.controllers().next().is_none() {
            if let QuorumRequest::Join { node, storage, .. } = &self.request
                && members(&view.quorum.voters, *node, Some(*storage))
                    .next()
                    .is_some()
            {
                // One of the first voters does not know all others yet.
                return Ok(QuorumStep::Done);
            }
            return Ok(QuorumStep::Write(ControllerChange::Publish(founders(view)?)));
        }
        if view.quorum.has_pending_change {
            return Ok(QuorumStep::Wait("another change is in progress".into()));
        }
        match self.request.clone() {
            QuorumRequest::Join {
                node,
                storage,
                endpoint,
            } => Ok(join(view, node, storage, endpoint)),
            QuorumRequest::Vote {
                node,
                storage,
                replace,
            } => self.vote(view, node, storage, replace),
            QuorumRequest::Remove { node, storage } => match remove(view, node, storage) {
                QuorumStep::Done if !self.begun => Err(not_a_member(node)),
                step => Ok(step),
            },
        }
    }

    fn vote(
        &mut self,
        view: &QuorumView<'_>,
        node: NodeId,
        storage: Option<Uuid>,
        replace: bool,
    ) -> Result<QuorumStep, Refusal> {
        let quorum = view.quorum;
        let voters: Vec<RaftId> = members(&quorum.voters, node, None).collect();
        let Some(learner) = members(&quorum.learners, node, storage).max() else {
            // The record of a disk that has lost its vote is removed last.
            if let Some(former) = former_voter(view, node) {
                return Ok(QuorumStep::Write(ControllerChange::Forget(former)));
            }
            return if members(&quorum.voters, node, storage).next().is_some() {
                Ok(QuorumStep::Done)
            } else {
                Err(service_error(
                    ErrorCode::VoterNotFound,
                    format!(
                        "Controller {node} has not joined the quorum. Start it with the running controllers in \
                         strom.controller.bootstrap. `strom quorum status` lists it as an observer once it has joined."
                    ),
                ))
            };
        };
        if !voters.is_empty() && !replace {
            return Err(service_error(
                ErrorCode::DuplicateVoter,
                format!(
                    "Controller {node} is already a voter with another disk. If that disk is lost, replace it with the new one: \
                     strom quorum replace {node}"
                ),
            ));
        }
        let id = controller_id(learner).ok_or_else(|| not_a_member(node))?;
        let known = view.image.controller(id).ok_or_else(|| not_a_member(node))?;
        if !known.voter {
            return Ok(QuorumStep::Write(ControllerChange::MayVote(id)));
        }
        let published = *self.published.get_or_insert(view.image.index);
        if !self.seen {
            return Ok(QuorumStep::AwaitBrokers(published));
        }
        Ok(QuorumStep::Change(MemberChange::Promote {
            learner,
            instead_of: voters,
        }))
    }

    /// Returns the next step after raft has refused a [`QuorumStep::Change`].
    pub fn refused(&self, error: &MemberChangeError) -> Result<QuorumStep, Refusal> {
        let refuse = |code, message: String| Err(service_error(code, message));
        match error {
            MemberChangeError::Leads => Ok(QuorumStep::HandOver),
            MemberChangeError::Pending | MemberChangeError::Overloaded | MemberChangeError::Behind(_) => {
                Ok(QuorumStep::Wait(error.to_string()))
            }
            MemberChangeError::Unknown => Ok(QuorumStep::Wait("the members have just changed".into())),
            MemberChangeError::NotLeader => refuse(
                ErrorCode::NotController,
                "this controller does not lead the quorum".into(),
            ),
            MemberChangeError::ShuttingDown => refuse(
                ErrorCode::ControllerUnavailable,
                "the controller is stopping".into(),
            ),
            MemberChangeError::LastVoter => refuse(
                ErrorCode::PolicyViolation,
                "It is the only voter. Add another voter first: strom quorum add ID".into(),
            ),
            MemberChangeError::NoMajority { voters, silent } => {
                let named: Vec<String> = silent.iter().map(ToString::to_string).collect();
                let noun = if named.len() == 1 {
                    "controller"
                } else {
                    "controllers"
                };
                let silent = format!("{noun} {}", named.join(" and "));
                refuse(
                    ErrorCode::PolicyViolation,
                    format!(
                        "The quorum of {voters} voters would lose its majority, because {silent} does not respond. Start {silent} \
                         again first, or remove (strom quorum remove ID) or replace (strom quorum replace ID) lost voters."
                    ),
                )
            }
        }
    }
}

/// The first voters, with their configured addresses.
fn founders(view: &QuorumView<'_>) -> Result<Vec<ControllerImage>, Refusal> {
    let founder = |member: &Member| {
        let endpoint = view.configured.get(&member.node);
        let endpoint = endpoint.filter(|endpoint| !endpoint.starts_with("local:"));
        Some(ControllerImage {
            id: controller_id(member.raft_id)?,
            storage: member.storage?.into(),
            endpoint: endpoint?.clone(),
            voter: true,
        })
    };
    let founders: Option<Vec<_>> = view.quorum.voters.iter().map(founder).collect();
    founders.ok_or_else(|| {
        service_error(
            ErrorCode::PolicyViolation,
            "This controller has no address at which another process could reach it. Start it as `strom controller` (or with \
             process.roles) and strom.controller.bootstrap=ID@HOST:PORT, on the same data.",
        )
    })
}

fn join(view: &QuorumView<'_>, node: NodeId, storage: Uuid, endpoint: String) -> QuorumStep {
    // Remove a disk of this node that was lost before it became a voter.
    let mut learners = view.quorum.learners.iter().filter(|member| member.node == node);
    if let Some(former) = learners.find(|member| member.storage.map(Uuid::from) != Some(storage)) {
        return QuorumStep::Change(MemberChange::Remove(former.raft_id));
    }
    let mut records = view.image.controllers().filter(|known| known.id.node == node);
    if let Some(former) = records.find(|known| !known.voter && known.storage != storage) {
        return QuorumStep::Write(ControllerChange::Forget(former.id));
    }
    let known = view
        .image
        .controllers()
        .find(|known| known.id.node == node && known.storage == storage && known.endpoint == endpoint);
    let member = known.and_then(|known| RaftId::new(node, known.id.generation));
    let Some(member) = member else {
        return QuorumStep::Write(ControllerChange::Admit {
            node,
            storage,
            endpoint,
        });
    };
    let mut all = view.quorum.voters.iter().chain(&view.quorum.learners);
    if all.any(|known| known.raft_id == member) {
        return QuorumStep::Done;
    }
    let storage = StorageId::from_u128(storage.as_u128());
    QuorumStep::Change(MemberChange::Add { member, storage })
}

fn remove(view: &QuorumView<'_>, node: NodeId, storage: Option<Uuid>) -> QuorumStep {
    let quorum = view.quorum;
    let learner = members(&quorum.learners, node, storage).next();
    if let Some(member) = learner.or_else(|| members(&quorum.voters, node, storage).next()) {
        return QuorumStep::Change(MemberChange::Remove(member));
    }
    let is_meant = |known: &&ControllerImage| {
        known.id.node == node && storage.is_none_or(|storage| known.storage == storage)
    };
    match view.image.controllers().find(is_meant) {
        Some(gone) => QuorumStep::Write(ControllerChange::Forget(gone.id)),
        None => QuorumStep::Done,
    }
}

/// A disk of the node that is in the metadata, but no longer a member.
fn former_voter(view: &QuorumView<'_>, node: NodeId) -> Option<ControllerId> {
    let is_member = |id: ControllerId| {
        let mut all = view.quorum.voters.iter().chain(&view.quorum.learners);
        all.any(|member| controller_id(member.raft_id) == Some(id))
    };
    let mut of_node = view
        .image
        .controllers()
        .filter(|known| known.id.node == node && known.voter);
    of_node.find(|known| !is_member(known.id)).map(|known| known.id)
}

/// The raft ids of a node, or of one of its disks.
fn members(all: &[Member], node: NodeId, storage: Option<Uuid>) -> impl Iterator<Item = RaftId> + '_ {
    let is_meant = move |member: &&Member| {
        member.node == node && storage.is_none_or(|storage| member.storage.map(Uuid::from) == Some(storage))
    };
    all.iter().filter(is_meant).map(|member| member.raft_id)
}

fn controller_id(id: RaftId) -> Option<ControllerId> {
    Some(ControllerId {
        node: id.node()?,
        generation: id.generation(),
    })
}

fn not_a_member(node: NodeId) -> Refusal {
    service_error(
        ErrorCode::VoterNotFound,
        format!("Controller {node} is not a member of the quorum."),
    )
}
