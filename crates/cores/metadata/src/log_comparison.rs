//! Compares the logs of a partition's replicas, where the metadata does not show which one has all records (KIP-966).

use std::cmp::Reverse;

use strom_proto::v1::LogBounds;

/// The log with the highest epoch, and then the highest offset. Of equal logs, the first one wins. A damaged log wins only
/// if all are damaged.
pub(crate) fn best_log<T: Copy>(logs: &[(T, LogBounds)]) -> Option<(T, LogBounds)> {
    // A log that retention has emptied has no epoch. But only committed records are deleted, so it is ahead of logs that
    // end before its start.
    let intact = logs.iter().filter(|(_, log)| !log.is_damaged);
    let deleted = intact.map(|(_, log)| log.start_offset).max().unwrap_or(0);
    logs.iter().copied().min_by_key(|(_, log)| {
        let is_outdated = log.end_offset < deleted;
        (
            log.is_damaged,
            is_outdated,
            Reverse((log.last_epoch, log.end_offset)),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(last_epoch: i32, start_offset: i64, end_offset: i64) -> LogBounds {
        LogBounds {
            last_epoch,
            start_offset,
            end_offset,
            is_damaged: false,
        }
    }

    fn winner(first: LogBounds, second: LogBounds) -> usize {
        best_log(&[(1, first), (2, second)]).unwrap().0
    }

    #[test]
    fn the_epoch_counts_before_the_offset() {
        assert_eq!(winner(log(3, 0, 90), log(4, 0, 50)), 2);
        assert_eq!(winner(log(4, 0, 50), log(4, 0, 51)), 2);
        assert_eq!(winner(log(4, 0, 50), log(4, 9, 50)), 1);
    }

    #[test]
    fn a_log_that_retention_has_emptied_keeps_its_offsets_from_being_used_again() {
        assert_eq!(winner(log(3, 0, 90), log(-1, 100, 100)), 2);
        assert_eq!(winner(log(-1, 100, 100), log(3, 0, 100)), 2);
    }

    #[test]
    fn a_damaged_log_comes_last() {
        let damaged = LogBounds {
            is_damaged: true,
            ..log(9, 0, 90)
        };
        assert_eq!(winner(damaged, log(1, 0, 5)), 2);
    }
}
