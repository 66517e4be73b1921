//! Registration of gateways. The metadata contains their addresses for clients.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::ErrorCode;
use uuid::Uuid;

use super::{CommandError, Reply, broken, refuse};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::{DIRECT_ADDRESSES_LEVEL, STROM_VERSION};
use crate::image::{GatewayImage, uuid_bytes};

pub(super) fn register(
    builder: &mut MetadataBatchBuilder,
    request: &v1::RegisterGatewayRequest,
) -> Result<Reply, CommandError> {
    let level = builder.image.feature_level();
    let record = v1::GatewayRecord {
        gateway_id: request.gateway_id.clone(),
        listeners: request.listeners.clone(),
        rack: request.rack.clone(),
        features: request.features,
        // Gateways repeat their registration, so a change of the level takes effect without a restart.
        direct_addresses: match level >= DIRECT_ADDRESSES_LEVEL {
            true => request.direct_addresses.clone(),
            false => Vec::new(),
        },
    };
    let gateway = GatewayImage::from_record(&record)
        .map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string()))?;
    if gateway.id.is_nil() || gateway.listeners.iter().any(|listener| listener.host.is_empty()) {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            "the gateway has no id, or one of its listeners has no host",
        ));
    }
    if !gateway.features.contains(level) {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            format!("the cluster runs at {STROM_VERSION} {level}, which this gateway does not support"),
        ));
    }
    if builder
        .image
        .gateway(gateway.id)
        .is_none_or(|known| **known != gateway)
    {
        builder
            .push(Record::Gateway(record))
            .map_err(|error| broken(&error))?;
    }
    Ok(Reply::RegisterGateway(v1::RegisterGatewayReply::default()))
}

pub(super) fn remove(builder: &mut MetadataBatchBuilder, id: Uuid) -> Result<Reply, CommandError> {
    if builder.image.gateway(id).is_some() {
        let gateway_id = uuid_bytes(&id);
        builder
            .push(Record::RemoveGateway(v1::RemoveGatewayRecord { gateway_id }))
            .map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
