//! AssignReplicasToDirs: a broker has moved replicas to another of its directories (KIP-858).

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::{DirectoryIndex, ErrorCode, PartitionEpoch};

use super::{CommandError, Reply, broken, check_broker_epoch, refuse};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::PartitionState;

/// Records the new directories. Partitions without a replica on the broker are ignored.
pub(super) fn assign_replicas_to_dirs(
    builder: &mut MetadataBatchBuilder,
    request: &v1::AssignReplicasToDirsRequest,
) -> Result<Reply, CommandError> {
    let id = check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    for asked in &request.replicas {
        let index = u16::try_from(asked.directory_index).map(DirectoryIndex).ok();
        let broker = builder.image.broker(id);
        let directory = index.and_then(|index| broker?.directory(index).copied());
        let Some(directory) = directory.filter(|dir| dir.online) else {
            return Err(refuse(
                ErrorCode::LogDirNotFound,
                format!("broker {id} has no directory {} online", asked.directory_index),
            ));
        };
        let key = topic_id_partition(&asked.topic_id, asked.partition)
            .map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string()))?;
        let held = builder
            .image
            .partition(key)
            .filter(|state| state.replicas.contains(&id) && state.directory_of(id) != directory.index);
        let Some(state) = held else { continue };
        let mut state = PartitionState::clone(state);
        state.set_directory(id, directory.index);
        state.partition_epoch = PartitionEpoch(state.partition_epoch.get() + 1);
        builder
            .put_partition(key, state)
            .map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
