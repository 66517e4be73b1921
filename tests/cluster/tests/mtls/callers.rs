//! Clients of internal services with test certificates.

use strom_grpc_client::Peers;
use strom_proto::v1::controller_client::ControllerClient;
use strom_testkit::{Cluster, Member};
use strom_types::Identity;

/// A client whose certificate the cluster's authority has signed.
pub(super) fn peers(cluster: &Cluster, identities: &[Identity]) -> Peers {
    let credentials = cluster.authority().issue("caller", identities);
    Peers::secured(Some(credentials.tls()))
}

pub(super) type Controller = ControllerClient<strom_grpc_client::Transport>;

pub(super) fn controller(cluster: &Cluster, peers: &Peers) -> Controller {
    let address = cluster.internal_address(Member::Controller(0));
    ControllerClient::new(peers.any_node(&address).unwrap())
}
