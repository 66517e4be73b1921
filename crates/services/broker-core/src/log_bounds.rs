//! Describes a log for elections that compare the logs of a partition.

use strom_log::Log;
use strom_proto::v1;
use strom_types::{LeaderEpoch, Offset};

/// May read the disk. A log that is quarantined or cannot be read counts as damaged, too. The start is that of the local
/// log, because only a leader knows the start in the object store. All records before it were committed.
pub fn log_bounds(log: &Log, is_damaged: bool) -> v1::LogBounds {
    let is_loaded = log.preload().is_ok();
    let (extent, epochs) = (log.extent(), log.epoch_entries());
    let last_epoch = match &epochs {
        _ if extent.start >= extent.end => LeaderEpoch::NONE,
        Ok(epochs) => epoch_before(epochs, extent.end),
        Err(_) => log.latest_epoch(),
    };
    v1::LogBounds {
        last_epoch: last_epoch.get(),
        start_offset: extent.start,
        end_offset: extent.end,
        is_damaged: is_damaged || !is_loaded || epochs.is_err(),
    }
}

/// A leader stores its epoch before it appends, so the last epochs may have no records.
fn epoch_before(epochs: &[(LeaderEpoch, Offset)], end: Offset) -> LeaderEpoch {
    let last = epochs.iter().rfind(|(_, start)| *start < end);
    last.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_without_records_does_not_count() {
        let epochs = [(LeaderEpoch(1), 0), (LeaderEpoch(4), 10)];
        assert_eq!(
            [0, 10, 11].map(|end| epoch_before(&epochs, end).get()),
            [-1, 1, 4]
        );
    }
}
