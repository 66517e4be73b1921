//! DescribeQuorum, JoinQuorum and ChangeQuorum: the members of the quorum and their changes.

use std::time::Duration;

use strom_metadata::{Command, FeatureRange, STROM_VERSION};
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_proto::v1::change_quorum_request::Kind;
use strom_raft_node::{Member, QuorumDescription, RaftRole};
use strom_types::{ErrorCode, NodeId};
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::info;
use uuid::Uuid;

use super::Service;
use crate::handover::hand_over;
use crate::quorum_change::{QuorumChange, QuorumRequest, QuorumStep, QuorumView};

/// Pause between two attempts to continue a change.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const JOIN_MAX: Duration = Duration::from_secs(3);
const CHANGE_MAX: Duration = Duration::from_secs(600);

impl Service {
    /// Adds a controller as a learner, at its own request.
    pub(super) async fn join(&self, request: v1::JoinQuorumRequest) -> Result<v1::JoinQuorumReply, Status> {
        self.inner.check_cluster(&request.cluster_id)?;
        self.inner.recovery.observe(request.timeline);
        self.inner.recovery.check_current()?;
        let level = self.inner.log.image().feature_level();
        if !FeatureRange::from_proto(request.features).contains(level) {
            return Err(self.refusal(service_error(
                ErrorCode::UnsupportedVersion,
                format!(
                    "the cluster runs at {STROM_VERSION} {level}, which this controller does not support"
                ),
            )));
        }
        let (node, storage) = (NodeId(request.node_id), self.storage(&request.storage_id)?);
        let storage = storage.ok_or_else(|| self.malformed("the request contains no storage id"))?;
        let joining = QuorumRequest::Join {
            node,
            storage,
            endpoint: request.endpoint,
        };
        self.carry_out(joining, JOIN_MAX).await?;
        let image = self.inner.log.image();
        let mut all = image.controllers();
        let own = all.find(|known| known.id.node == node && known.storage == storage);
        Ok(v1::JoinQuorumReply {
            generation: own.map_or(0, |own| own.id.generation),
            members: self.quorum().await?.voters,
        })
    }

    /// Carries out an operator's change.
    pub(super) async fn change(&self, request: v1::ChangeQuorumRequest) -> Result<v1::ChangeReply, Status> {
        self.inner.check_cluster(&request.cluster_id)?;
        let (node, storage) = (NodeId(request.node_id), self.storage(&request.storage_id)?);
        let limit = Duration::from_millis(request.timeout_ms.into()).min(CHANGE_MAX);
        let change = match request.kind() {
            Kind::Add | Kind::Replace => QuorumRequest::Vote {
                node,
                storage,
                replace: request.kind() == Kind::Replace,
            },
            Kind::Remove => QuorumRequest::Remove { node, storage },
            Kind::TransferLeader => {
                self.transfer(node, limit).await?;
                return Ok(v1::ChangeReply::default());
            }
            Kind::Unspecified => return Err(self.malformed("unknown kind of change")),
        };
        info!(?change, "changing the quorum");
        self.carry_out(change, limit).await?;
        let image = self.inner.log.image();
        Ok(v1::ChangeReply {
            metadata_offset: image.index.get(),
            position: image.position().map(Into::into),
        })
    }

    async fn transfer(&self, node: NodeId, limit: Duration) -> Result<(), Status> {
        let quorum = self.describe_as_leader().await?;
        if node.get() < 0 {
            hand_over(&self.inner.raft).await;
            let still_leads = self.inner.raft.status().borrow().role == RaftRole::Leader;
            return match still_leads {
                true if quorum.voters.len() < 2 => Err(self.refusal(service_error(
                    ErrorCode::PolicyViolation,
                    "There is no other voter that could take over.",
                ))),
                true => Err(self.timed_out("no other voter has taken over")),
                false => Ok(()),
            };
        }
        let refused = |error: String| self.refusal(service_error(ErrorCode::VoterNotFound, error));
        let asked = self.inner.raft.transfer_leadership(node).await;
        asked.map_err(|error| refused(format!("The leadership cannot be handed over: {error}.")))?;
        let mut status = self.inner.raft.status();
        let led = status.wait_for(|now| now.leader == Some(node));
        match tokio::time::timeout(limit, led).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(self.timed_out(&format!("controller {node} has not taken over"))),
        }
    }

    async fn carry_out(&self, request: QuorumRequest, limit: Duration) -> Result<(), Status> {
        let deadline = Instant::now() + limit;
        let mut change = QuorumChange::new(request);
        loop {
            let quorum = self.describe_as_leader().await?;
            let image = self.inner.log.image();
            let view = QuorumView {
                image: &image,
                quorum: &quorum,
                configured: &self.inner.configured,
            };
            let mut step = change.next(&view).map_err(|error| self.refusal(error))?;
            if let QuorumStep::Change(wanted) = &step
                && let Err(refused) = self.inner.raft.change_members(wanted.clone()).await
            {
                step = change.refused(&refused).map_err(|error| self.refusal(error))?;
            }
            let waits_for = match step {
                QuorumStep::Done => return Ok(()),
                QuorumStep::Write(records) => {
                    self.submit(Command::ChangeControllers(records)).await?;
                    continue;
                }
                QuorumStep::HandOver => {
                    hand_over(&self.inner.raft).await;
                    return Err(self.not_controller());
                }
                QuorumStep::AwaitBrokers(index) => {
                    if self.inner.active.is_seen_by_brokers(index).await {
                        change.seen_by_brokers();
                        continue;
                    }
                    "a broker has not applied the new controller's record yet".to_owned()
                }
                QuorumStep::Change(_) => "the members have not agreed yet".to_owned(),
                QuorumStep::Wait(reason) => reason,
            };
            if Instant::now() >= deadline {
                return Err(self.timed_out(&waits_for));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn storage(&self, bytes: &[u8]) -> Result<Option<Uuid>, Status> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let storage = Uuid::from_slice(bytes).ok().filter(|storage| !storage.is_nil());
        storage
            .map(Some)
            .ok_or_else(|| self.malformed("a storage id has 16 bytes"))
    }

    fn malformed(&self, message: &str) -> Status {
        self.refusal(service_error(ErrorCode::InvalidRequest, message))
    }

    /// A change that timed out is not undone. The same request resumes it.
    fn timed_out(&self, reason: &str) -> Status {
        let message = format!("Not done yet: {reason}. Repeat the request to resume it.");
        self.refusal(service_error(ErrorCode::RequestTimedOut, message))
    }

    async fn describe_as_leader(&self) -> Result<QuorumDescription, Status> {
        let description = self.inner.raft.describe().await.map_err(|stopped| {
            self.refusal(service_error(
                ErrorCode::ControllerUnavailable,
                stopped.to_string(),
            ))
        })?;
        if description.status.role != RaftRole::Leader {
            return Err(self.not_controller());
        }
        Ok(description)
    }

    /// The feature levels that each controller supports, as far as the leader knows.
    pub(super) async fn controller_features(&self) -> Result<Vec<(NodeId, Option<FeatureRange>)>, Status> {
        let quorum = self.describe_as_leader().await?;
        let members = quorum.voters.iter().chain(&quorum.learners);
        let features = |member: &Member| member.features.map(|range| FeatureRange::from_proto(Some(range)));
        Ok(members.map(|member| (member.node, features(member))).collect())
    }

    pub(super) async fn quorum(&self) -> Result<v1::DescribeQuorumReply, Status> {
        let description = self.describe_as_leader().await?;
        let members = |members: &[Member]| members.iter().map(|member| self.member(member)).collect();
        Ok(v1::DescribeQuorumReply {
            leader_id: self.inner.node_id.get(),
            term: description.status.term,
            commit_index: description.status.commit,
            voters: members(&description.voters),
            learners: members(&description.learners),
        })
    }

    fn member(&self, member: &Member) -> v1::QuorumMember {
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let last_contact_ms = if member.node == self.inner.node_id {
            0
        } else {
            member.last_contact.map_or(-1, ms)
        };
        v1::QuorumMember {
            node_id: member.node.get(),
            storage_id: member
                .storage
                .map(|storage| storage.as_bytes().to_vec().into())
                .unwrap_or_default(),
            matched_index: member.matched.unwrap_or(0),
            last_contact_ms,
            endpoint: self.endpoint_of(member.node),
            generation: member.raft_id.generation(),
        }
    }
}
