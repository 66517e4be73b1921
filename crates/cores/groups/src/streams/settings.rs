//! The settings that apply to one Streams group.

use crate::context::Context;

impl Context<'_> {
    pub(super) fn streams_session_timeout_ms(&self, group_id: &str) -> i32 {
        let own = self.own(group_id, |config| config.streams.session_timeout_ms);
        self.config.streams.session_timeout_ms.or_group_value(own)
    }

    pub(super) fn streams_heartbeat_interval_ms(&self, group_id: &str) -> i32 {
        let own = self.own(group_id, |config| config.streams.heartbeat_interval_ms);
        self.config.streams.heartbeat_interval_ms.or_group_value(own)
    }

    pub(super) fn streams_assignment_interval_ms(&self, group_id: &str) -> i32 {
        let own = self.own(group_id, |config| config.streams.assignment_interval_ms);
        self.config.streams.assignment_interval_ms.or_group_value(own)
    }

    pub(super) fn standby_replicas(&self, group_id: &str) -> i32 {
        let own = self.own(group_id, |config| config.streams.standby_replicas);
        self.config.streams.standby_replicas.or_group_value(own)
    }

    pub(super) fn initial_rebalance_delay_ms(&self, group_id: &str) -> i32 {
        let own = self.own(group_id, |config| config.streams.initial_rebalance_delay_ms);
        own.unwrap_or(self.config.streams.initial_rebalance_delay_ms)
    }
}
