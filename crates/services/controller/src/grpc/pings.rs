//! The controller's part in the pings and tunnels that its process serves.

use strom_proto::v1;

use super::Service;

pub struct ControllerPings(pub(crate) Service);

impl ControllerPings {
    pub fn answer(&self) -> v1::ControllerPingReply {
        v1::ControllerPingReply {
            cluster_id: self.0.inner.cluster_id.clone(),
            node_id: self.0.inner.node_id.get(),
            has_quorum: *self.0.has_quorum.borrow(),
        }
    }

    /// Whether the metadata or the configuration has a controller at this address.
    pub fn is_controller(&self, endpoint: &str) -> bool {
        let (image, configured) = (self.0.inner.log.image(), &self.0.inner.configured);
        image.controllers().any(|known| known.endpoint == endpoint)
            || configured.values().any(|known| known == endpoint)
    }
}
