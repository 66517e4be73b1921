//! Registers the gateway with the controllers, so that the metadata has its addresses and its rack.

use std::time::Duration;

use bytes::Bytes;
use strom_grpc_client::{ControllerClient, MetadataCache};
use strom_links::GatewayStance;
use strom_metadata::{DirectAddress, SUPPORTED_FEATURES};
use strom_proto::v1;
use strom_types::MetadataOffset;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;
use uuid::Uuid;

use crate::config::GatewayConfig;
use crate::server::BoundListener;

const REGISTRATION_PAUSE: Duration = Duration::from_millis(200);
/// How often the registration is repeated. Each reply contains the committed metadata offset.
const REGISTRATION_INTERVAL: Duration = Duration::from_secs(2);
const REGISTRATION_ANSWER_MAX: Duration = Duration::from_secs(5);

/// Describes this gateway.
pub(crate) fn request(
    id: Uuid,
    config: &GatewayConfig,
    listeners: &[BoundListener],
) -> v1::RegisterGatewayRequest {
    let listeners = listeners.iter().filter(|listener| !listener.serves_schemas);
    let direct = listeners
        .clone()
        .filter_map(|listener| listener.address.direct.as_ref());
    v1::RegisterGatewayRequest {
        gateway_id: Bytes::copy_from_slice(id.as_bytes()),
        listeners: listeners.map(advertised_listener).collect(),
        rack: config.rack.clone().unwrap_or_default(),
        features: Some(SUPPORTED_FEATURES.to_proto()),
        direct_addresses: direct.map(DirectAddress::to_proto).collect(),
    }
}

/// The listener as registered with the controllers. Without an advertised host, it has the address to which it is
/// bound.
fn advertised_listener(listener: &BoundListener) -> v1::GatewayListener {
    let address = &listener.address;
    let bound = || listener.socket.local_addr().map(|bound| bound.ip().to_string());
    let host = match address.host.as_str() {
        "" => bound().unwrap_or_default(),
        host => host.to_owned(),
    };
    v1::GatewayListener {
        name: address.name.clone(),
        host,
        bootstrap_port: i32::from(address.port),
        per_broker_port_base: address.broker_ports.map_or(0, i32::from),
    }
}

/// Keeps the gateway registered while it serves. The registration lasts as long as its stream.
pub(crate) async fn register(
    controller: ControllerClient,
    metadata: MetadataCache,
    request: v1::RegisterGatewayRequest,
    mut stance: watch::Receiver<GatewayStance>,
) {
    let serves = |stance: &GatewayStance| *stance == GatewayStance::Serving;
    while stance.wait_for(serves).await.is_ok() {
        let target = controller.target();
        let Err(reason) = tokio::select! {
            ended = hold_registration(&controller, &target, &metadata, &request) => ended,
            _ = stance.wait_for(|stance| !serves(stance)) => continue,
        };
        debug!(controller = %target, %reason, "gateway registration ended; trying again");
        controller.switch_controller(&target, "");
        sleep(REGISTRATION_PAUSE).await;
    }
}

/// Registers, and keeps the stream open until it fails.
async fn hold_registration(
    controller: &ControllerClient,
    target: &str,
    metadata: &MetadataCache,
    request: &v1::RegisterGatewayRequest,
) -> Result<!, String> {
    const ENDED: &str = "the controller ended the stream";
    let mut stub = controller.stub_at(target).map_err(|e| e.to_string())?;
    let (sender, requests) = mpsc::channel(1);
    sender.send(request.clone()).await.map_err(|e| e.to_string())?;
    let opened = timeout(
        REGISTRATION_ANSWER_MAX,
        stub.register_gateway(ReceiverStream::new(requests)),
    );
    let opened = opened.await.map_err(|e| e.to_string())?;
    let mut replies = opened.map_err(|s| s.to_string())?.into_inner();
    loop {
        let reply = timeout(REGISTRATION_ANSWER_MAX, replies.message()).await;
        let reply = reply.map_err(|e| e.to_string())?.map_err(|s| s.to_string())?;
        let committed = reply.ok_or(ENDED)?.metadata_offset;
        metadata.set_committed(MetadataOffset(committed));
        // The controller only sends replies, so anything else means that the stream has ended.
        if let Ok(unasked) = timeout(REGISTRATION_INTERVAL, replies.message()).await {
            unasked.map_err(|s| s.to_string())?.ok_or(ENDED)?;
        }
        sender.send(request.clone()).await.map_err(|e| e.to_string())?;
    }
}

#[cfg(test)]
mod tests {
    use strom_settings::{SecurityProtocol, Settings};
    use tokio::net::TcpListener;

    use super::*;
    use crate::kafka_listener::KafkaListener;

    /// The controllers refuse a listener without a host.
    #[tokio::test]
    async fn a_listener_without_an_advertised_host_is_registered_with_its_bound_address() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = i32::from(socket.local_addr().unwrap().port());
        let listener = KafkaListener {
            name: "PLAINTEXT".to_owned(),
            socket,
            advertised: None,
            direct: None,
            broker_ports: None,
            protocol: SecurityProtocol::Plaintext,
            broker_hosts: None,
        };
        let registered = advertised_listener(&listener.into_bound(&Settings::default()).unwrap());
        assert_eq!(
            (registered.host.as_str(), registered.bootstrap_port),
            ("127.0.0.1", port)
        );
    }
}
