//! Keeps records readable for an upload, although the log start passes them.

use std::sync::{Arc, Weak};

use strom_types::{LeaderEpoch, Offset};

use super::{Log, LogState, Phase};
use crate::config::ReadChunk;
use crate::error::{LogError, ReadError};

/// The records that a log had at one moment. Their segments stay until this is dropped, unless the disk is full. Other
/// readers and DeleteRecords notice nothing. It does not protect against truncation and compaction.
pub struct RecordHold {
    log: Arc<Log>,
    start: Arc<Offset>,
    /// `None` if the log was closed. Its epochs cannot change before it is opened.
    leader_epochs: Option<Vec<(LeaderEpoch, Offset)>>,
}

/// Where the holds of a log begin.
#[derive(Debug, Default)]
pub(crate) struct RecordHolds(Box<[Weak<Offset>]>);

impl RecordHold {
    /// Does not read the log's files.
    pub fn new(log: Arc<Log>) -> Self {
        let mut state = log.state.lock();
        let start = Arc::new(state.offsets.start);
        let others = state.holds.0.iter().filter(|hold| hold.strong_count() > 0);
        state.holds.0 = others.cloned().chain([Arc::downgrade(&start)]).collect();
        let leader_epochs = matches!(state.phase, Phase::Open).then(|| state.epochs.entries().to_vec());
        drop(state);
        RecordHold {
            log,
            start,
            leader_epochs,
        }
    }

    /// The log start at that moment.
    pub fn start(&self) -> Offset {
        *self.start
    }

    /// The leader epochs at that moment, with their start offsets. May read the log's files.
    pub fn leader_epochs(&self) -> Result<Vec<(LeaderEpoch, Offset)>, LogError> {
        self.leader_epochs
            .clone()
            .map_or_else(|| self.log.epoch_entries(), Ok)
    }

    /// See [`Log::read`]. It returns at least one batch.
    pub fn read(&self, from: Offset, max_bytes: usize, bound: Offset) -> Result<ReadChunk, ReadError> {
        self.log.read_held(self.start(), from, max_bytes, bound, true)
    }
}

impl LogState {
    /// The log start, or the start of the oldest hold.
    pub(super) fn held_start(&self) -> Offset {
        let held = self.holds.0.iter().filter_map(Weak::upgrade);
        held.fold(self.offsets.start, |start, held| start.min(*held))
    }
}
