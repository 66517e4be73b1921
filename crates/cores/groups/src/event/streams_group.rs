//! The heartbeat of a Streams group's member.

use std::collections::{BTreeMap, BTreeSet};

use crate::record::{StreamsEndpoint, StreamsTask, StreamsTopology};

/// A `StreamsGroupHeartbeat` request (KIP-1071). `None` means unchanged since the member's last request.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StreamsGroupHeartbeat {
    pub group_id: String,
    /// Chosen by the client.
    pub member_id: String,
    /// 0 = the member joins, -1 = it leaves.
    pub member_epoch: i32,
    /// The version of the endpoint information that the member has.
    pub endpoint_epoch: i32,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// -1 = unchanged.
    pub rebalance_timeout_ms: i32,
    /// Only in the first request.
    pub topology: Option<StreamsTopology>,
    /// The tasks that the member has now.
    pub owned_tasks: Option<BTreeSet<StreamsTask>>,
    pub process_id: Option<String>,
    pub user_endpoint: Option<StreamsEndpoint>,
    pub client_tags: Option<BTreeMap<String, String>>,
    /// Stop all instances of the application.
    pub shuts_down_application: bool,
}

impl StreamsGroupHeartbeat {
    /// Size of the request in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let texts = [
            &self.group_id,
            &self.member_id,
            &self.client_id,
            &self.client_host,
        ];
        let texts = texts.into_iter().chain(&self.rack_id).chain(&self.process_id);
        let tags = self.client_tags.iter().flatten();
        let tags = tags.flat_map(|(key, value)| [key, value]);
        let endpoint = self.user_endpoint.as_ref();
        texts.chain(tags).map(String::len).sum::<usize>()
            + endpoint.map_or(0, |endpoint| endpoint.host.len())
            + self.topology.as_ref().map_or(0, StreamsTopology::bytes)
    }
}
