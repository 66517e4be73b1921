//! Waits for new log starts of many logs at once, and records the oldest segments at a clean stop.

use std::sync::Arc;

use strom_types::Offset;

use super::LogDir;
use crate::error::LogError;
use crate::format::oldest_segments;
use crate::log::shared::mutations::MutationRequest;
use crate::log::{Log, Mutation};

impl LogDir {
    /// [`Log::wait_for_log_start`] for many logs, with only a few syncs.
    pub fn wait_for_log_starts(&self, logs: &[Arc<Log>]) -> Vec<Result<Offset, LogError>> {
        let request = |log: &Arc<Log>| MutationRequest {
            log: log.clone(),
            mutation: Mutation::AdvanceStart(0),
        };
        self.shared.mutate(&logs.iter().map(request).collect::<Vec<_>>())
    }

    /// Called at a clean stop, after the checkpoint `seq`.
    pub(super) fn write_oldest_segments(&self, seq: u64) {
        let logs: Vec<_> = self.inner.logs.read().values().cloned().collect();
        let known = logs
            .iter()
            .filter_map(|log| Some((log.id(), log.oldest_segment()?)));
        oldest_segments::write(&*self.shared.storage, &self.shared.path, seq, &known.collect());
    }
}
