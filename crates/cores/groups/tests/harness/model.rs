//! A model of a consumer: what it does next, and how it reacts to replies.

use bytes::Bytes;
use strom_groups::{JoinGroupReply, MemberAssignment, RequestId};
use strom_types::ErrorCode;

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Phase {
    Dead,
    /// The client must send JoinGroup.
    Out,
    Joining(RequestId),
    /// The client must send SyncGroup. The leader sends the assignments of all members.
    Joined(Vec<MemberAssignment>),
    Syncing(RequestId),
    Settled,
}

pub(crate) struct Client {
    pub group: &'static str,
    pub name: String,
    pub instance: Option<String>,
    pub require_known_member_id: bool,
    pub member_id: String,
    pub generation: i32,
    pub topics: Vec<&'static str>,
    pub phase: Phase,
}

impl Client {
    pub(crate) fn joined(&mut self, join: &JoinGroupReply) {
        match join.error {
            ErrorCode::None => {
                self.member_id = join.member_id.to_string();
                self.generation = join.generation;
                let parts = join
                    .members
                    .iter()
                    .filter(|_| !join.skip_assignment)
                    .map(|member| {
                        let owner = member.group_instance_id.as_ref().unwrap_or(&member.member_id);
                        MemberAssignment {
                            member_id: member.member_id.to_string(),
                            assignment: Bytes::from(format!("{}/{owner}", join.generation)),
                        }
                    });
                self.phase = Phase::Joined(parts.collect());
            }
            ErrorCode::MemberIdRequired => {
                self.member_id = join.member_id.to_string();
                self.phase = Phase::Out;
            }
            error => self.obey(error),
        }
    }

    /// How a consumer reacts to an error.
    pub(crate) fn obey(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::None => return,
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                self.member_id.clear();
                self.generation = -1;
            }
            ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownServerError => {}
            error => panic!("{}: unexpected {error}", self.name),
        }
        self.phase = Phase::Out;
    }
}
