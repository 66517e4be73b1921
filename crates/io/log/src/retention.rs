//! Decides which segments a log no longer keeps, by Kafka's rules (`UnifiedLog.deleteOldSegments`). Uses neither a
//! clock nor the disk.

use strom_types::{Offset, WallMs};

/// `retention.ms` and `retention.bytes`. `None` means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Retention {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
}

/// What the rules need to know of a segment that is not empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentFacts {
    pub(crate) base_offset: Offset,
    /// Where the next segment begins or the log ends.
    pub(crate) end: Offset,
    pub(crate) size: u64,
    /// The largest timestamp of its records, or the file's age if they have none. `None` if it has not been read yet.
    pub(crate) newest_ms: Option<i64>,
}

/// The rules cannot decide until the largest timestamp of this segment is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct UnknownTimestamp(pub(crate) Offset);

/// The new log start, if it has to move. `segments` are all segments of the log, oldest first. Only whole segments are
/// deleted, from the oldest up to the first one that is kept, and none that reaches beyond the high watermark.
pub(crate) fn new_log_start(
    segments: impl Iterator<Item = SegmentFacts> + Clone,
    keep: Retention,
    high_watermark: Offset,
    now: WallMs,
) -> Result<Option<Offset>, UnknownTimestamp> {
    let total: u64 = segments.clone().map(|segment| segment.size).sum();
    // Number of bytes over the limit. `None` after the first segment that is larger than what is left of them.
    let mut excess = keep.bytes.and_then(|limit| total.checked_sub(limit));
    let mut start = None;
    for segment in segments {
        if segment.end > high_watermark {
            break;
        }
        excess = excess.and_then(|excess| excess.checked_sub(segment.size));
        if excess.is_none() && !is_expired(&segment, keep.ms, now)? {
            break;
        }
        start = Some(segment.end);
    }
    Ok(start)
}

fn is_expired(segment: &SegmentFacts, limit: Option<i64>, now: WallMs) -> Result<bool, UnknownTimestamp> {
    let Some(limit) = limit else {
        return Ok(false);
    };
    let newest = segment.newest_ms.ok_or(UnknownTimestamp(segment.base_offset))?;
    Ok(now.0.saturating_sub(newest) > limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    /// The name of the case, the segments, `retention.ms`, `retention.bytes`, the high watermark, and the new log
    /// start.
    type Case = (
        &'static str,
        &'static [(u64, i64)],
        Option<i64>,
        Option<u64>,
        Offset,
        Option<Offset>,
    );

    /// Segments of ten records each, from their sizes and the ages of their newest records.
    fn segments(of: &[(u64, i64)]) -> Vec<SegmentFacts> {
        let facts = of
            .iter()
            .zip((0..).step_by(10))
            .map(|(&(size, age), base_offset)| SegmentFacts {
                base_offset,
                end: base_offset + 10,
                size,
                newest_ms: Some(NOW - age),
            });
        facts.collect()
    }

    #[test]
    fn whole_segments_are_deleted_from_the_oldest_on() {
        const ALL: Offset = Offset::MAX;
        let aged: &'static [(u64, i64)] = &[(100, 50), (100, 40), (100, 30), (70, 5)];
        let table: &[Case] = &[
            ("no limits", aged, None, None, ALL, None),
            ("an empty log", &[], Some(0), Some(0), ALL, None),
            ("by time", aged, Some(35), None, ALL, Some(20)),
            ("exactly as old as allowed", aged, Some(40), None, ALL, Some(10)),
            ("nothing is too old", aged, Some(50), None, ALL, None),
            ("the active segment, too", aged, Some(4), None, ALL, Some(40)),
            ("by size", aged, None, Some(170), ALL, Some(20)),
            (
                "only whole segments over the limit",
                aged,
                None,
                Some(171),
                ALL,
                Some(10),
            ),
            ("less than a segment over", aged, None, Some(271), ALL, None),
            ("at the limit", aged, None, Some(370), ALL, None),
            ("nothing may be kept", aged, None, Some(0), ALL, Some(40)),
            (
                "time deletes more than size",
                aged,
                Some(35),
                Some(270),
                ALL,
                Some(20),
            ),
            (
                "size deletes more than time",
                aged,
                Some(100),
                Some(170),
                ALL,
                Some(20),
            ),
            ("not beyond the high watermark", aged, Some(0), None, 25, Some(20)),
            ("not beyond it by size either", aged, None, Some(0), 19, Some(10)),
            ("nothing is committed", aged, Some(0), Some(0), 0, None),
            (
                "a record from the future keeps all later segments",
                &[(9, 50), (9, -70), (9, 40)],
                Some(1),
                None,
                ALL,
                Some(10),
            ),
            (
                "until its time has passed, or by size",
                &[(9, -70), (9, 40)],
                Some(1),
                Some(9),
                ALL,
                Some(20),
            ),
            (
                "an old record in a new segment changes nothing",
                &[(9, 1)],
                Some(2),
                None,
                ALL,
                None,
            ),
            (
                "a segment of old records is old",
                &[(9, NOW)],
                Some(604_800),
                None,
                ALL,
                Some(10),
            ),
            (
                "a large segment ends the count of bytes",
                &[(50, 0), (10, 0), (10, 0)],
                None,
                Some(30),
                ALL,
                None,
            ),
        ];
        for (what, log, ms, bytes, high_watermark, want) in table {
            let keep = Retention {
                ms: *ms,
                bytes: *bytes,
            };
            let start = new_log_start(segments(log).into_iter(), keep, *high_watermark, WallMs(NOW));
            assert_eq!(start, Ok(*want), "{what}");
        }
    }

    #[test]
    fn timestamps_are_needed_only_if_they_matter() {
        let mut log = segments(&[(100, 50), (100, 40), (100, 30)]);
        log.iter_mut().for_each(|segment| segment.newest_ms = None);
        let ask = |log: &[SegmentFacts], ms, bytes| {
            new_log_start(log.iter().copied(), Retention { ms, bytes }, 30, WallMs(NOW))
        };
        assert_eq!(ask(&log, None, Some(200)), Ok(Some(10)));
        assert_eq!(ask(&log, Some(45), Some(200)), Err(UnknownTimestamp(10)));
        log[1].newest_ms = Some(NOW - 40);
        assert_eq!(ask(&log, Some(45), Some(200)), Ok(Some(10)));
    }

    #[test]
    fn no_clock_makes_the_rules_overflow() {
        let mut log = segments(&[(1, 0)]);
        for (newest, now, want) in [
            (i64::MIN, i64::MAX, Some(10)),
            (i64::MAX, i64::MIN, None),
            (i64::MAX, 0, None),
        ] {
            log[0].newest_ms = Some(newest);
            let keep = Retention {
                ms: Some(1),
                bytes: None,
            };
            let start = new_log_start(log.iter().copied(), keep, 10, WallMs(now));
            assert_eq!(start, Ok(want));
        }
    }
}
