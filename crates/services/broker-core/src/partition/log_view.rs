//! The view of the partition's log that the replica's state machine reads.

use strom_log::Log;
use strom_replication::{EpochEnd, LogUnreadable, LogView, RemoteEnd};
use strom_types::{LeaderEpoch, Offset};

use super::Inner;
use crate::remote_log::RemotePartition;

/// Implements the state machine's [`LogView`] for a [`Log`].
pub(super) struct ReplicaLogView<'a> {
    log: &'a Log,
    /// If set, nothing beyond this offset counts as durable.
    promised: Option<Offset>,
    remote: Option<&'a RemotePartition>,
}

impl<'a> ReplicaLogView<'a> {
    pub(super) fn of(log: &'a Log) -> Self {
        ReplicaLogView {
            log,
            promised: None,
            remote: None,
        }
    }

    pub(super) fn with_remote(self, remote: &'a RemotePartition) -> Self {
        ReplicaLogView {
            remote: Some(remote),
            ..self
        }
    }
}

/// The log as a consumer sees it that checks its position.
pub(super) struct ConsumerLogView<'a> {
    pub(super) local: ReplicaLogView<'a>,
    /// The end of the consumer's last epoch, if it is older than this replica's log.
    pub(super) remote: Option<EpochEnd>,
}

impl LogView for ConsumerLogView<'_> {
    fn log_start(&self) -> Offset {
        self.local.log_start()
    }

    fn log_end(&self) -> Offset {
        self.local.log_end()
    }

    fn durable_end(&self) -> Offset {
        self.local.durable_end()
    }

    fn latest_epoch(&self) -> LeaderEpoch {
        self.local.latest_epoch()
    }

    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogUnreadable> {
        match self.remote {
            None => self.local.end_offset_for_epoch(epoch),
            end => Ok(end),
        }
    }
}

impl Inner {
    pub(super) fn view<'a>(&self, log: &'a Log) -> ReplicaLogView<'a> {
        ReplicaLogView {
            log,
            promised: self.moving_log.durable_limit(),
            remote: None,
        }
    }
}

impl LogView for ReplicaLogView<'_> {
    fn log_start(&self) -> Offset {
        self.log.log_start_offset()
    }

    fn log_end(&self) -> Offset {
        self.log.log_end_offset()
    }

    fn durable_end(&self) -> Offset {
        self.promised.unwrap_or_else(|| self.log.safe_offset())
    }

    fn latest_epoch(&self) -> LeaderEpoch {
        self.log.latest_epoch()
    }

    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogUnreadable> {
        let end = self.log.end_offset_for_epoch(epoch).map_err(|_| LogUnreadable)?;
        Ok(end.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }))
    }

    fn remote_end(&self) -> RemoteEnd {
        self.remote
            .map_or(RemoteEnd::NotTiered, RemotePartition::remote_end)
    }

    fn was_tiered(&self) -> bool {
        self.remote.is_some_and(RemotePartition::was_tiered)
    }
}
