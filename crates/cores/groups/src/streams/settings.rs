//! The settings that apply to one Streams group.

use crate::config::{GroupConfig, StreamsGroupConfig};
use crate::context::Context;

impl Context<'_> {
    /// The group's own value, or else the one for all groups.
    fn own_streams(&self, group_id: &str, read: fn(&StreamsGroupConfig) -> Option<i32>) -> Option<i32> {
        let of = |id| {
            let config: Option<&GroupConfig> = self.group_configs.get(id);
            config.and_then(|config| read(&config.streams))
        };
        of(group_id).or_else(|| of(""))
    }

    pub(super) fn streams_session_timeout_ms(&self, group_id: &str) -> i32 {
        let own = self.own_streams(group_id, |config| config.session_timeout_ms);
        self.config.streams.session_timeout_ms.or_group_value(own)
    }

    pub(super) fn streams_heartbeat_interval_ms(&self, group_id: &str) -> i32 {
        let own = self.own_streams(group_id, |config| config.heartbeat_interval_ms);
        self.config.streams.heartbeat_interval_ms.or_group_value(own)
    }

    pub(super) fn streams_assignment_interval_ms(&self, group_id: &str) -> i32 {
        let own = self.own_streams(group_id, |config| config.assignment_interval_ms);
        self.config.streams.assignment_interval_ms.or_group_value(own)
    }

    pub(super) fn standby_replicas(&self, group_id: &str) -> i32 {
        let own = self.own_streams(group_id, |config| config.standby_replicas);
        self.config.streams.standby_replicas.or_group_value(own)
    }

    pub(super) fn initial_rebalance_delay_ms(&self, group_id: &str) -> i32 {
        let own = self.own_streams(group_id, |config| config.initial_rebalance_delay_ms);
        own.unwrap_or(self.config.streams.initial_rebalance_delay_ms)
    }
}
