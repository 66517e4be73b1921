//! A controller in the image: a member of the metadata quorum and its address.

use strom_proto::convert::MalformedField;
use strom_proto::v1;
use strom_types::NodeId;
use uuid::Uuid;

use super::partition::{uuid, uuid_bytes};

/// A node with one disk. With a new disk it is a new member, with a new generation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ControllerId {
    pub node: NodeId,
    /// 0 = an initial member of the quorum.
    pub generation: u32,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerImage {
    pub id: ControllerId,
    pub storage: Uuid,
    pub endpoint: String,
    /// Whether it may vote and lead. This is set before it becomes a voter. The record is removed after it has lost its
    /// vote.
    pub voter: bool,
}

impl ControllerImage {
    pub(crate) fn from_record(record: &v1::ControllerRecord) -> Result<Self, MalformedField> {
        if record.endpoint.is_empty() {
            return Err(MalformedField { field: "endpoint" });
        }
        Ok(ControllerImage {
            id: controller_id(record.node_id, record.generation)?,
            storage: uuid(&record.storage_id)?,
            endpoint: record.endpoint.clone(),
            voter: record.voter,
        })
    }

    pub fn to_record(&self) -> v1::ControllerRecord {
        v1::ControllerRecord {
            node_id: self.id.node.get(),
            generation: self.id.generation,
            storage_id: uuid_bytes(&self.storage),
            endpoint: self.endpoint.clone(),
            voter: self.voter,
            last_generation: 0,
        }
    }
}

pub(super) fn controller_id(node: i32, generation: u32) -> Result<ControllerId, MalformedField> {
    if node < 0 {
        return Err(MalformedField { field: "node_id" });
    }
    Ok(ControllerId {
        node: NodeId(node),
        generation,
    })
}
