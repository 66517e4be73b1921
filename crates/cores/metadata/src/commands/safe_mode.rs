//! Begins and ends safe mode, in which nothing is deleted automatically.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::safe_mode::Cause;
use strom_types::{BrokerId, ErrorCode, MetadataPosition};

use super::{Command, CommandError, Reply, broken, refuse, require_level};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::SAFE_MODE_LEVEL;
use crate::image::Image;

pub(super) fn alter(
    builder: &mut MetadataBatchBuilder,
    request: v1::AlterSafeModeRequest,
) -> Result<Reply, CommandError> {
    require_level(&builder.image, "Safe mode needs", SAFE_MODE_LEVEL)?;
    if request.is_on {
        begin(builder, Cause::Operator)?;
    } else if builder.image.safeguards.is_safe_mode() {
        set(builder, None)?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// Refuses the changes of clients while a broker has newer metadata, because a recovery would undo them.
pub(super) fn check_lasting(image: &Image, command: &Command) -> Result<(), CommandError> {
    let is_of_client = matches!(
        command,
        Command::CreateTopics(_)
            | Command::DeleteTopics(_)
            | Command::CreatePartitions(_)
            | Command::AlterConfigs(_)
            | Command::AlterPartitionReassignments(_)
            | Command::AlterMoves(_)
            | Command::AlterMirror(_)
            | Command::RestoreTopic(_)
            | Command::PurgeTrash(_)
            | Command::CreateAcls(_)
            | Command::DeleteAcls(_)
            | Command::AlterUserScramCredentials(_)
            | Command::AlterClientQuotas(_)
            | Command::ChangeDelegationToken { .. }
            | Command::AllocateProducerIds(_)
    );
    match is_of_client && image.safeguards.has_lost_metadata() {
        true => Err(refuse(
            ErrorCode::ControllerUnavailable,
            "The controllers have lost metadata. Bring back their newest disks, or run: strom cluster recover",
        )),
        false => Ok(()),
    }
}

/// An earlier cause stays.
pub(super) fn begin(builder: &mut MetadataBatchBuilder, cause: Cause) -> Result<(), CommandError> {
    if builder.image.safeguards.is_safe_mode() {
        return Ok(());
    }
    let safe_mode = v1::SafeMode {
        cause: cause.into(),
        ..Default::default()
    };
    set(builder, Some(safe_mode))
}

/// Lost metadata replaces any other cause, because only a recovery brings the broker back.
pub(super) fn check_position(
    builder: &mut MetadataBatchBuilder,
    broker: BrokerId,
    seen: MetadataPosition,
) -> Result<Reply, CommandError> {
    let safeguards = &builder.image.safeguards;
    if !safeguards.has_lost_metadata() && safeguards.lineage.contradicts(seen) {
        let safe_mode = v1::SafeMode {
            cause: Cause::LostMetadata.into(),
            broker_id: broker.get(),
            index: seen.index.get(),
        };
        set(builder, Some(safe_mode))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

fn set(builder: &mut MetadataBatchBuilder, safe_mode: Option<v1::SafeMode>) -> Result<(), CommandError> {
    let record = Record::SafeMode(v1::SafeModeRecord { safe_mode });
    builder.push(record).map_err(|error| broken(&error))
}
