//! Lines for charts: the average of a value in each half minute of the last hour.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

/// An hour with two points a minute.
pub(crate) const POINTS_MAX: usize = 120;

/// A new line replaces an existing one if its value exceeds the other's average by this factor.
const REPLACED_BY: f64 = 2.0;

#[derive(Debug, Default)]
pub(crate) struct Line {
    /// Sum of value × seconds in the last point.
    area: f64,
    seconds: f64,
    /// The oldest point first. The last one is unfinished. A point without a value is NaN.
    points: VecDeque<f32>,
}

impl Line {
    /// A line whose earlier points have this value.
    fn starting_at(value: f32, points: usize) -> Self {
        let mut line = Line::default();
        line.points.reserve_exact(POINTS_MAX);
        line.points.extend((1..points).map(|_| value));
        line.begin_point();
        line
    }

    pub(super) fn begin_point(&mut self) {
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(f32::NAN);
        (self.area, self.seconds) = (0.0, 0.0);
    }

    /// Adds the average value of the last `seconds` to the last point.
    pub(super) fn add(&mut self, value: f64, seconds: f64) {
        self.area += value * seconds;
        self.seconds += seconds;
        if let Some(last) = self.points.back_mut() {
            *last = rounded(self.area / self.seconds) as f32;
        }
    }

    /// The points for a chart. Unknown ones are NaN, which is `null` in JSON.
    pub(crate) fn points(&self) -> Vec<f32> {
        self.points.iter().copied().collect()
    }

    /// The average of `count` points, `skipped` points before the newest one.
    pub(super) fn average(&self, skipped: usize, count: usize) -> Option<f64> {
        let points = self.points.iter().rev().skip(skipped).take(count);
        let known = points.filter(|point| !point.is_nan());
        let (sum, number) = known.fold((0.0, 0.0), |(sum, number), &point| {
            (sum + f64::from(point), number + 1.0)
        });
        (number > 0.0).then(|| sum / number)
    }
}

/// Rounds to one decimal place, so that responses are short.
pub(super) fn rounded(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// The lines of the topics, groups or brokers with the largest values.
#[derive(Debug)]
pub(super) struct Lines<K> {
    lines: HashMap<K, Line>,
    max: usize,
}

impl<K: Clone + Eq + Hash + Ord> Lines<K> {
    pub(super) fn at_most(max: usize) -> Self {
        Lines {
            lines: HashMap::new(),
            max,
        }
    }

    pub(super) fn get(&self, name: &K) -> Option<&Line> {
        self.lines.get(name)
    }

    /// Begins a point in all lines, and removes lines without a value in the last hour.
    pub(super) fn begin_point(&mut self) {
        self.lines.retain(|_, line| line.average(0, POINTS_MAX).is_some());
        self.lines.values_mut().for_each(Line::begin_point);
    }

    /// Adds the average values of the last `seconds`. `points` is the number of points that a new line gets.
    pub(super) fn add(&mut self, values: impl Iterator<Item = (K, f64)>, seconds: f64, points: usize) {
        let mut new = Vec::new();
        for (name, value) in values {
            match self.lines.get_mut(&name) {
                Some(line) => line.add(value, seconds),
                None if value > 0.0 => new.push((value, name)),
                None => {}
            }
        }
        let free = self.max.saturating_sub(self.lines.len());
        // The order of names makes the choice independent of the map.
        new.sort_by(|(a, first), (b, second)| b.total_cmp(a).then_with(|| first.cmp(second)));
        let mut earlier = 0.0;
        if new.len() > free {
            self.remove_quietest(&new, free);
            earlier = f32::NAN;
        }
        let free = self.max.saturating_sub(self.lines.len());
        for (value, name) in new.into_iter().take(free) {
            let mut line = Line::starting_at(earlier, points);
            line.add(value, seconds);
            self.lines.insert(name, line);
        }
    }

    /// Removes the quietest lines if some of the `new` values, of which `free` have room, are larger.
    fn remove_quietest(&mut self, new: &[(f64, K)], free: usize) {
        let average = |line: &Line| line.average(0, POINTS_MAX).unwrap_or(0.0);
        let mut quietest: Vec<(f64, K)> = self
            .lines
            .iter()
            .map(|(name, line)| (average(line), name.clone()))
            .collect();
        quietest.sort_by(|(a, first), (b, second)| a.total_cmp(b).then_with(|| first.cmp(second)));
        for ((value, _), (average, name)) in new.iter().skip(free).zip(&quietest) {
            if *value <= average * REPLACED_BY {
                break;
            }
            self.lines.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(max: usize, values: &[(&'static str, f64)]) -> Lines<&'static str> {
        let mut lines = Lines::at_most(max);
        lines.add(values.iter().copied(), 5.0, 3);
        lines
    }

    #[test]
    fn a_point_is_the_average_over_time() {
        let mut line = Line::starting_at(0.0, 2);
        line.add(10.0, 5.0);
        line.add(40.0, 10.0);
        assert_eq!(line.points(), [0.0, 30.0]);
        for _ in 0..POINTS_MAX {
            line.begin_point();
        }
        line.add(1.26, 5.0);
        assert_eq!(line.points().len(), POINTS_MAX);
        assert_eq!(line.points()[POINTS_MAX - 1], 1.3);
        assert_eq!(
            serde_json::to_value(&line.points()[..1]).unwrap(),
            serde_json::json!([null])
        );
        assert_eq!(line.average(0, 2), Some(f64::from(1.3_f32)));
        assert_eq!(line.average(1, 2), None);
    }

    #[test]
    fn topics_without_traffic_need_no_line() {
        let lines = lines(9, &[("busy", 7.0), ("idle", 0.0)]);
        assert_eq!(lines.get(&"busy").unwrap().points(), [0.0, 0.0, 7.0]);
        assert!(lines.get(&"idle").is_none());
    }

    #[test]
    fn the_busiest_topics_have_a_line() {
        let mut lines = lines(2, &[("a", 1.0), ("b", 5.0), ("c", 9.0)]);
        let named = |lines: &Lines<_>| ["a", "b", "c", "d"].map(|name| lines.get(&name).is_some());
        assert_eq!(named(&lines), [false, true, true, false]);
        lines.add([("d", 9.0)].into_iter(), 5.0, 3);
        assert_eq!(named(&lines), [false, true, true, false], "b is not much quieter");
        lines.add([("d", 11.0)].into_iter(), 5.0, 3);
        assert_eq!(named(&lines), [false, false, true, true]);
        assert!(
            lines.get(&"d").unwrap().points()[0].is_nan(),
            "earlier values are unknown"
        );
    }

    #[test]
    fn a_line_ends_an_hour_after_its_last_value() {
        let mut lines = lines(2, &[("deleted", 1.0)]);
        for _ in 0..POINTS_MAX {
            lines.begin_point();
        }
        assert!(lines.get(&"deleted").is_some());
        lines.begin_point();
        assert!(lines.get(&"deleted").is_none());
    }
}
