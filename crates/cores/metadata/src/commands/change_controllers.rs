//! Records of the quorum's members, for brokers, gateways and controllers. Raft decides who votes. A controller has a
//! record before it becomes a voter, and until it has lost its vote.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{ErrorCode, NodeId};
use uuid::Uuid;

use super::{CommandError, Context, Reply, broken, refuse, require_level, setting_votes};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::CONTROLLER_CHANGES;
use crate::image::{ControllerId, ControllerImage, Image};

/// A change of the controllers' records.
#[derive(Clone, PartialEq, Debug)]
pub enum ControllerChange {
    /// Adds the initial members before the first change. Until then all processes know them from their configuration.
    Publish(Vec<ControllerImage>),
    /// Adds a learner, or changes the address of a member.
    Admit {
        node: NodeId,
        storage: Uuid,
        endpoint: String,
    },
    /// The member may become a voter.
    MayVote(ControllerId),
    /// Removes a former member.
    Forget(ControllerId),
}

pub(super) fn change_controllers(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    change: ControllerChange,
) -> Result<Reply, CommandError> {
    let image = &builder.image;
    require_level(image, "Changes of the controllers need", CONTROLLER_CHANGES)?;
    let records = match change {
        ControllerChange::Publish(members) if image.controllers().next().is_none() => {
            members.iter().map(put).collect()
        }
        ControllerChange::Publish(_) => Vec::new(),
        ControllerChange::Admit {
            node,
            storage,
            endpoint,
        } => admit(image, node, storage, endpoint)?,
        ControllerChange::MayVote(id) => {
            let known = image.controller(id).ok_or_else(|| unknown(id))?;
            let changed = ControllerImage {
                voter: true,
                ..known.clone()
            };
            if known.voter {
                Vec::new()
            } else {
                vec![put(&changed)]
            }
        }
        ControllerChange::Forget(id) => {
            let gone = Record::RemoveController(v1::RemoveControllerRecord {
                node_id: id.node.get(),
                generation: id.generation,
            });
            image.controller(id).map(|_| gone).into_iter().collect()
        }
    };
    for record in records {
        builder.push(record).map_err(|error| broken(&error))?;
    }
    setting_votes::count(builder, context, None).map_err(|error| broken(&error))?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}

fn put(controller: &ControllerImage) -> Record {
    Record::Controller(controller.to_record())
}

fn admit(image: &Image, node: NodeId, storage: Uuid, endpoint: String) -> Result<Vec<Record>, CommandError> {
    if node.get() < 0 || storage.is_nil() || endpoint.is_empty() {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            "A controller needs an id, a storage id and an address.",
        ));
    }
    let taken = image
        .controllers()
        .find(|other| other.endpoint == endpoint && other.id.node != node);
    if let Some(other) = taken {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            format!("Controller {} already has the address {endpoint}.", other.id.node),
        ));
    }
    let known = image
        .controllers()
        .find(|known| known.id.node == node && known.storage == storage);
    let admitted = match known {
        Some(known) if known.endpoint == endpoint => return Ok(Vec::new()),
        Some(known) => ControllerImage {
            endpoint,
            ..known.clone()
        },
        None => ControllerImage {
            id: ControllerId {
                node,
                generation: image.last_controller_generation().saturating_add(1),
            },
            storage,
            endpoint,
            voter: false,
        },
    };
    Ok(vec![put(&admitted)])
}

fn unknown(id: ControllerId) -> CommandError {
    refuse(
        ErrorCode::VoterNotFound,
        format!("Controller {} is not a member of the quorum.", id.node),
    )
}
