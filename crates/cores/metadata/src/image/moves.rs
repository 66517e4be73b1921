//! The drains and the rebalance that operators have requested, and the pace of reassignments.

use strom_config::BalancerConfig;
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

    /// Bytes per second for the reassignments of a broker with this configuration. `None` = unlimited.
    pub fn reassignment_rate(&self, config: &BalancerConfig) -> Option<u64> {
        let requested = Some(self.moves.throttle).filter(|rate| *rate > 0 && !self.moves.is_stuck);
        let default = self.moves.is_paced.then_some(BalancerConfig::DEFAULT_RATE);
        requested.or(config.rate).or(default)
    }

    pub(super) fn moves_record(&self) -> Option<Record> {
        (*self.moves != v1::MovesRecord::default()).then(|| Record::Moves(self.moves().clone()))
    }
}
