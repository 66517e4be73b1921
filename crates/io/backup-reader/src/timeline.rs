//! The times for which there are restore points.

use std::ops::Range;
use std::time::Duration;

use strom_backup::RestorePointId;
use strom_types::WallMs;
use strom_types::datetime::rfc3339;
use thiserror::Error;

/// A cluster without changes writes a restore point each hour. So the newest one holds for at most this time, and a little
/// longer.
const NEWEST_MAX: Duration = Duration::from_secs(3_600 + 300);

/// All restore points of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Timeline {
    /// By time.
    points: Vec<RestorePointId>,
    interval: Duration,
}

/// No restore point holds at the time.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub struct NoRestorePoint {
    /// `None`: there are no restore points at all.
    pub time: Option<WallMs>,
    /// The last one before, and the first one after.
    pub nearest: Vec<WallMs>,
}

impl std::fmt::Display for NoRestorePoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some(time) = self.time else {
            return f.write_str("the backup has no restore points yet");
        };
        let nearest: Vec<String> = self.nearest.iter().map(|time| rfc3339(time.0)).collect();
        let noun = if nearest.len() == 1 { "one is" } else { "ones are" };
        write!(
            f,
            "there is no restore point for {}. The nearest {noun} {}",
            rfc3339(time.0),
            nearest.join(" and ")
        )
    }
}

impl Timeline {
    pub(crate) fn new(mut points: Vec<RestorePointId>, interval: Duration) -> Self {
        points.sort_unstable_by_key(|id| (id.time, id.index));
        Timeline { points, interval }
    }

    /// By time.
    pub fn points(&self) -> &[RestorePointId] {
        &self.points
    }

    /// `strom.backup.interval.ms` at the newest restore point.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// The times between the first and the newest restore point at which none holds.
    pub fn gaps(&self) -> impl Iterator<Item = Range<WallMs>> + '_ {
        let pairs = self.points.iter().zip(self.points.iter().skip(1));
        pairs.filter_map(|(previous, id)| self.gap(previous, id))
    }

    fn gap(&self, previous: &RestorePointId, id: &RestorePointId) -> Option<Range<WallMs>> {
        // The cluster may have given the previous one up, and it was stored nevertheless.
        let previous_until = id.previous_until.map(|until| until.max(previous.time));
        let id = RestorePointId {
            previous_until,
            ..*id
        };
        id.gap_before(self.interval)
    }

    /// The restore point that holds at this time. `None` = the newest one.
    pub fn find(&self, time: Option<WallMs>) -> Result<RestorePointId, NoRestorePoint> {
        // By index, because clocks may have been wrong.
        let Some(newest) = self.points.iter().max().copied() else {
            return Err(NoRestorePoint {
                time: None,
                nearest: Vec::new(),
            });
        };
        let Some(time) = time else {
            return Ok(newest);
        };
        let next = self.points.partition_point(|id| id.time <= time);
        let (before, after) = (
            next.checked_sub(1).and_then(|at| self.points.get(at)).copied(),
            self.points.get(next),
        );
        let holds = |before: &RestorePointId| match after {
            // The restore point still held at the start of the gap.
            Some(after) => self.gap(before, after).is_none_or(|gap| time <= gap.start),
            None => {
                let age = u64::try_from(time.0.saturating_sub(before.time.0)).unwrap_or(0);
                Duration::from_millis(age) <= NEWEST_MAX + self.interval * 3
            }
        };
        before.filter(holds).ok_or_else(|| NoRestorePoint {
            time: Some(time),
            nearest: before.iter().chain(after).map(|id| id.time).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use strom_types::MetadataOffset;

    use super::*;

    const SECOND: i64 = 1_000;

    /// Restore points at these seconds. Each has the second until which its predecessor held.
    fn timeline(points: &[(i64, i64)]) -> Timeline {
        let points = (1..).zip(points).map(|(index, (time, until))| RestorePointId {
            index: MetadataOffset(index),
            time: WallMs(time * SECOND),
            previous_until: (*until > 0).then_some(WallMs(until * SECOND)),
        });
        Timeline::new(points.collect(), Duration::from_secs(10))
    }

    #[test]
    fn an_idle_cluster_has_no_gaps_but_an_outage_is_one() {
        let timeline = timeline(&[
            (100, 0),
            (110, 100),
            (900, 890),
            (910, 900),
            (2_000, 910),
            (2_010, 2_000),
        ]);
        let gaps: Vec<_> = timeline.gaps().collect();
        assert_eq!(gaps, [WallMs(910 * SECOND)..WallMs(2_000 * SECOND)]);
        let found = |second: i64| {
            let found = timeline.find(Some(WallMs(second * SECOND)));
            found.map(|id| id.time.0 / SECOND)
        };
        for (second, expected) in [
            (100, 100),
            (109, 100),
            (500, 110),
            (905, 900),
            (910, 910),
            (2_005, 2_000),
            (5_000, 2_010),
        ] {
            assert_eq!(found(second), Ok(expected), "{second}");
        }
        for (second, nearest) in [(99, &[100][..]), (1_500, &[910, 2_000]), (9_000, &[2_010])] {
            let error = found(second).expect_err("no restore point");
            let named: Vec<i64> = error.nearest.iter().map(|time| time.0 / SECOND).collect();
            assert_eq!(named, nearest, "{second}");
        }
        assert_eq!(timeline.find(None).map(|id| id.index), Ok(MetadataOffset(6)));
    }

    #[test]
    fn a_restore_point_that_was_stored_late_ends_a_gap() {
        let timeline = timeline(&[(100, 0), (130, 100), (160, 100)]);
        assert_eq!(timeline.gaps().count(), 0);
    }

    #[test]
    fn errors_name_the_nearest_times() {
        let error = timeline(&[(100, 0), (9_000, 110)])
            .find(Some(WallMs(500 * SECOND)))
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "there is no restore point for 1970-01-01T00:08:20.000Z. The nearest ones are 1970-01-01T00:01:40.000Z and \
             1970-01-01T02:30:00.000Z"
        );
        let error = Timeline::default().find(None).unwrap_err();
        assert_eq!(error.to_string(), "the backup has no restore points yet");
    }

    #[test]
    fn the_newest_restore_point_is_found_after_the_clock_was_corrected() {
        let timeline = timeline(&[(100, 0), (90_000, 100), (120, 90_000), (130, 120)]);
        let index = |second: Option<i64>| {
            let found = timeline.find(second.map(|second| WallMs(second * SECOND)));
            found.unwrap().index.get()
        };
        assert_eq!(
            [None, Some(110), Some(125), Some(90_000)].map(index),
            [4, 1, 3, 2]
        );
    }
}
