//! Stops the tasks of Connect workers that a mirror keeps out of their group.
//!
//! With cooperative rebalancing (KIP-415), no error of JoinGroup makes a worker stop its tasks. Only an assignment that
//! revokes them does. So such a worker gets a generation of its own, without becoming a member. Then it joins again,
//! without tasks. The formats are those of Kafka's `IncrementalCooperativeConnectProtocol`.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use strom_types::ErrorCode;

use crate::event::{JoinGroup, SyncGroup};
use crate::replies::{JoinGroupReply, SyncGroupReply};

const PROTOCOL_TYPE: &str = "connect";
/// The generations of a group begin at 1.
const GENERATION: i32 = 0;
/// Limits for the revocations that wait. A worker whose revocation is dropped joins again, and gets another one.
const PENDING_MAX: usize = 256;
const PENDING_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
struct PendingRevocation {
    group_id: String,
    member_id: Arc<str>,
    assignment: Bytes,
}

/// The revocations between a worker's JoinGroup and its SyncGroup.
#[derive(Debug, Default)]
pub struct ConnectRevocations(VecDeque<PendingRevocation>);

impl ConnectRevocations {
    /// Call this for a member that may not join. `None` unless it is a worker with connectors or tasks.
    pub fn join(&mut self, join: &JoinGroup) -> Option<JoinGroupReply> {
        let protocol = join
            .protocols
            .first()
            .filter(|_| join.protocol_type == PROTOCOL_TYPE)?;
        let member_id = Arc::<str>::from(format!("revoked-{}", join.member_id_suffix));
        self.0.push_back(PendingRevocation {
            assignment: revocation(&protocol.metadata)?,
            group_id: join.group_id.clone(),
            member_id: Arc::clone(&member_id),
        });
        let size = |one: &PendingRevocation| one.group_id.len() + one.assignment.len();
        while self.0.len() > PENDING_MAX || self.0.iter().map(size).sum::<usize>() > PENDING_BYTES_MAX {
            self.0.pop_front();
        }
        Some(JoinGroupReply {
            error: ErrorCode::None,
            generation: GENERATION,
            protocol_type: Some(Arc::from(PROTOCOL_TYPE)),
            protocol_name: Some(Arc::from(protocol.name.as_str())),
            leader: Arc::from(""),
            member_id,
            members: Vec::new(),
            skip_assignment: false,
        })
    }

    /// `None` if the request is for the group's coordinator.
    pub fn sync(&mut self, sync: &SyncGroup) -> Option<SyncGroupReply> {
        let is_meant =
            |one: &PendingRevocation| *one.member_id == *sync.member_id && one.group_id == sync.group_id;
        let index = self.0.iter().position(is_meant)?;
        Some(SyncGroupReply {
            error: ErrorCode::None,
            protocol_type: Some(Arc::from(PROTOCOL_TYPE)),
            protocol_name: sync.protocol_name.as_deref().map(Arc::from),
            assignment: self.0.remove(index)?.assignment,
        })
    }
}

/// The worker's current assignment, with all that it assigns as revoked.
fn revocation(metadata: &[u8]) -> Option<Bytes> {
    // Version, URL and config offset. The eager protocol has no more than these.
    let mut rest = after_string(metadata.get(2..)?)?.get(8..)?;
    let length = read_length(&mut rest)?;
    let current = rest.get(..length)?;
    // Version, error, leader, the leader's URL and config offset.
    let assigned = after_string(after_string(current.get(4..)?)?)?.get(8..)?;
    rest = assigned;
    for _ in 0..read_length(&mut rest).filter(|connectors| *connectors > 0)? {
        rest = after_string(rest)?;
        let tasks = read_length(&mut rest)?;
        rest = rest.get(tasks.checked_mul(4)?..)?;
    }
    let (header, revoked) = (current.strip_suffix(assigned)?, assigned.strip_suffix(rest)?);
    let (no_connectors, no_delay) = ([0u8; 4].as_slice(), [0u8; 4].as_slice());
    Some(Bytes::from([header, no_connectors, revoked, no_delay].concat()))
}

fn read_length(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(bytes.try_get_i32().ok()?).ok()
}

fn after_string(mut bytes: &[u8]) -> Option<&[u8]> {
    let length = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
    bytes.get(length..)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Protocol;

    const HEADER: &[u8] = b"\0\x02\0\0\0\x01l\0\x01u\0\0\0\0\0\0\0\x07";
    /// The connector `c`, and its task 3.
    const TASKS: &[u8] = b"\0\0\0\x01\0\x01c\0\0\0\x02\xff\xff\xff\xff\0\0\0\x03";
    const ZERO: &[u8] = &[0; 4];

    fn worker(assignment: &[u8]) -> JoinGroup {
        let length = i32::try_from(assignment.len()).unwrap().to_be_bytes();
        let metadata = [b"\0\x02\0\x01w\0\0\0\0\0\0\0\x07".as_slice(), &length, assignment].concat();
        JoinGroup {
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![Protocol {
                name: "sessioned".to_owned(),
                metadata: metadata.into(),
            }],
            ..JoinGroup::default()
        }
    }

    #[test]
    fn a_worker_loses_its_tasks_and_then_waits() {
        let mut revocations = ConnectRevocations::default();
        let running = [HEADER, TASKS, ZERO, ZERO].concat();
        let joined = revocations.join(&worker(&running)).unwrap();
        assert_ne!(joined.leader, joined.member_id);
        assert_eq!(revocations.sync(&SyncGroup::default()), None);
        let sync = SyncGroup {
            member_id: joined.member_id.to_string(),
            ..SyncGroup::default()
        };
        let assignment = revocations.sync(&sync).unwrap().assignment;
        assert_eq!(assignment, [HEADER, ZERO, TASKS, ZERO].concat());
        assert_eq!(revocations.join(&worker(&assignment)), None);
        for length in 0..HEADER.len() + TASKS.len() {
            assert_eq!(revocations.join(&worker(&running[..length])), None);
        }
    }
}
