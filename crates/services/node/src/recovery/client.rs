//! The client of `strom.v1.Recovery`.

use strom_grpc_client::{Peers, Transport};
use strom_proto::v1::recovery_client::RecoveryClient;
use tonic::Status;

/// The metadata of a million partitions takes about 37 MB.
pub(super) const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// It connects at its first call.
pub fn recovery_client(peers: &Peers, endpoint: &str) -> Result<RecoveryClient<Transport>, Status> {
    let transport = peers.any_node(endpoint);
    let transport = transport.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(RecoveryClient::new(transport).max_decoding_message_size(MESSAGE_BYTES_MAX))
}
