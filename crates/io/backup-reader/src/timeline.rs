//! The times for which there are restore points.

use std::ops::Range;
use std::time::Duration;

use strom_backup::{EarlierIntervals, IncompleteTimes, RestorePointId};
use strom_proto::v1;
use strom_types::WallMs;
use strom_types::datetime::rfc3339;
use thiserror::Error;

/// A cluster without changes writes a restore point each hour. So the newest one holds for at most this time, and a little
/// longer.
const NEWEST_MAX: Duration = Duration::from_secs(3_600 + 300);
/// A longer time without a restore point is a gap.
const INTERVALS_MAX: u32 = 3;

/// All restore points of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Timeline {
    /// By time.
    points: Vec<RestorePointId>,
    interval: Duration,
    earlier: EarlierIntervals,
    incomplete: IncompleteTimes,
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
    pub(crate) fn new(
        mut points: Vec<RestorePointId>,
        interval: Duration,
        earlier: EarlierIntervals,
        incomplete: IncompleteTimes,
    ) -> Self {
        points.sort_unstable_by_key(|id| (id.time, id.index));
        Timeline {
            points,
            interval,
            earlier,
            incomplete,
        }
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

    /// The times whose restore points have outdated partitions.
    pub fn incomplete_times(&self) -> impl Iterator<Item = v1::IncompleteSpan> + '_ {
        self.incomplete
            .since(self.points.first().map_or(WallMs(0), |id| id.time))
    }

    fn gap(&self, previous: &RestorePointId, id: &RestorePointId) -> Option<Range<WallMs>> {
        // The cluster may have given the previous one up, and it was stored nevertheless.
        let previous_until = id.previous_until.map(|until| until.max(previous.time));
        let id = RestorePointId {
            previous_until,
            ..*id
        };
        // After a change, the next restore point may still be due by the former interval.
        let interval_at = |index| self.earlier.at(index).unwrap_or(self.interval);
        id.gap_before(interval_at(previous.index).max(interval_at(id.index)))
    }

    /// As [`find`](Self::find), for a cluster that still runs. `lag` is how long ago its active controller last saw that
    /// the newest restore point has everything. Unless that was recent, a gap may have begun at that restore point.
    pub fn find_running(
        &self,
        time: WallMs,
        lag: Option<Duration>,
    ) -> Result<RestorePointId, NoRestorePoint> {
        let found = self.find(Some(time))?;
        let is_current = lag.is_some_and(|lag| lag <= self.interval * INTERVALS_MAX);
        match is_current || time == found.time || !self.is_last(found) {
            true => Ok(found),
            false => Err(NoRestorePoint {
                time: Some(time),
                nearest: vec![found.time],
            }),
        }
    }

    /// Whether a time is so long after the last restore point that the backup cannot show whether the cluster was idle,
    /// or had no restore points.
    pub fn is_after_end(&self, time: WallMs) -> bool {
        let found = self.find(Some(time)).ok().or(self.points.last().copied());
        found.is_some_and(|id| self.is_last(id) && age(&id, time) > self.interval * INTERVALS_MAX)
    }

    /// Whether it is the last one by time or by index.
    fn is_last(&self, id: RestorePointId) -> bool {
        self.points.last() == Some(&id) || self.successor(id).is_none()
    }

    /// The next listed restore point by index.
    pub(crate) fn successor(&self, id: RestorePointId) -> Option<RestorePointId> {
        self.points
            .iter()
            .filter(|next| next.index > id.index)
            .min()
            .copied()
    }

    /// Whether a restore point from before `time` still held then, if `next` follows it.
    fn holds(&self, id: &RestorePointId, next: Option<&RestorePointId>, time: WallMs) -> bool {
        match next {
            // The restore point still held at the start of the gap.
            Some(next) => time < next.time && self.gap(id, next).is_none_or(|gap| time <= gap.start),
            None => age(id, time) <= NEWEST_MAX + self.interval * INTERVALS_MAX,
        }
    }

    /// The newest restore point that held at this time according to its successor. Those of a clock that was ahead may
    /// have times between the two.
    fn find_by_index(&self, time: WallMs) -> Option<RestorePointId> {
        // A new controller continues the last restore point but one, and knows nothing about the last one.
        let bypasses = |next: &RestorePointId, id: &RestorePointId| {
            self.points
                .iter()
                .any(|other| other.index < id.index && Some(other.time) == next.previous_until)
        };
        let mut points = self.points.clone();
        points.sort_unstable();
        let mut successor: Option<RestorePointId> = None;
        points.into_iter().rev().find(|id| {
            let next = successor.replace(*id);
            id.time <= time
                && self.holds(id, None, time)
                && next.is_none_or(|next| self.holds(id, Some(&next), time) && !bypasses(&next, id))
        })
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
        // Its exact time always names a restore point, also if its clock was wrong.
        if let Some(exact) = before.filter(|id| id.time == time) {
            return Ok(exact);
        }
        let (by_index, by_time) = (
            self.find_by_index(time),
            before.filter(|id| self.holds(id, after, time)),
        );
        if let Some((last, other)) = by_index.zip(by_time).filter(|(last, other)| last != other)
            && self
                .points
                .iter()
                .any(|id| id.index < last.index && id.time > time)
        {
            // A clock has passed this time twice, and it is unknown when it was right.
            return Err(NoRestorePoint {
                time: Some(time),
                nearest: vec![last.time, other.time],
            });
        }
        let found = by_index.or(by_time);
        found.ok_or_else(|| NoRestorePoint {
            time: Some(time),
            nearest: before.iter().chain(after).map(|id| id.time).collect(),
        })
    }
}

fn age(point: &RestorePointId, time: WallMs) -> Duration {
    Duration::from_millis(u64::try_from(time.0.saturating_sub(point.time.0)).unwrap_or(0))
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
        Timeline::new(
            points.collect(),
            Duration::from_secs(10),
            EarlierIntervals::default(),
            IncompleteTimes::default(),
        )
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
    fn a_time_in_the_current_gap_is_refused() {
        let timeline = timeline(&[(100, 0), (110, 100)]);
        for (second, lag, is_found) in [
            (500, Some(10), true),
            (500, Some(31), false),
            (111, None, false),
            (110, None, true),
            (105, None, true),
        ] {
            let found = timeline.find_running(WallMs(second * SECOND), lag.map(Duration::from_secs));
            assert_eq!(found.is_ok(), is_found, "{second} {lag:?}");
        }
        let is_after_end = |second: i64| timeline.is_after_end(WallMs(second * SECOND));
        assert_eq!([100, 140, 141].map(is_after_end), [false, false, true]);
    }

    #[test]
    fn a_restore_point_that_was_stored_late_ends_a_gap() {
        let timeline = timeline(&[(100, 0), (130, 100), (160, 100)]);
        assert_eq!(timeline.gaps().count(), 0);
    }

    #[test]
    fn gaps_are_judged_by_the_interval_of_their_time() {
        let mut timeline = timeline(&[
            (100, 0),
            (120, 100),
            (180, 120),
            (240, 180),
            (300, 240),
            (360, 300),
        ]);
        timeline.earlier = EarlierIntervals::default()
            .ended(MetadataOffset(2), Duration::from_secs(1))
            .ended(MetadataOffset(4), Duration::from_secs(60));
        let gaps: Vec<_> = timeline.gaps().map(|gap| gap.start.0 / SECOND).collect();
        assert_eq!(gaps, [100, 300]);
        assert!(timeline.find(Some(WallMs(200 * SECOND))).is_ok());
    }

    #[test]
    fn restore_points_of_a_wrong_clock_hide_no_others() {
        let ahead = [(100, 0), (180, 100), (120, 180), (300, 290)];
        let behind = [(500, 0), (600, 590), (100, 600), (620, 600)];
        for (points, second, index) in [
            (&ahead[..], 185, 3),
            (&ahead[..3], 185, 3),
            (&ahead[..], 180, 2),
            (&behind[..], 550, 1),
        ] {
            let found = timeline(points).find(Some(WallMs(second * SECOND)));
            assert_eq!(found.unwrap().index.get(), index, "{points:?} {second}");
        }
        assert!(timeline(&behind[..3]).find(Some(WallMs(550 * SECOND))).is_err());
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
