//! The drains and the rebalance that operators have requested, and the pace of reassignments.

use strom_config::{BalancerConfig, BalancerMode};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;

use super::Image;

impl Image {
    pub fn moves(&self) -> &v1::MovesRecord {
        &self.moves
    }

    pub fn has_move_requests(&self) -> bool {
        self.moves.is_rebalancing || !self.moves.draining.is_empty()
    }

    /// Bytes per second for the reassignments of a broker with this configuration and default. `None` = unlimited.
    pub fn reassignment_rate(&self, config: &BalancerConfig, default_rate: u64) -> Option<u64> {
        let requested = Some(self.moves.throttle).filter(|rate| *rate > 0 && !self.moves.is_stuck);
        let is_paced = self.moves.is_paced || config.mode != BalancerMode::Off;
        requested.or(config.rate).or(is_paced.then_some(default_rate))
    }

    pub(super) fn moves_record(&self) -> Option<Record> {
        (*self.moves != v1::MovesRecord::default()).then(|| Record::Moves(self.moves().clone()))
    }
}
