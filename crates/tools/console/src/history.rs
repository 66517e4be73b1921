//! The traffic and the consumer lag of the last hour. The console measures them itself, so that it needs no monitoring
//! system, and works with any Kafka cluster.
//!
//! The console's server adds a [`Sample`] of the offsets and sizes every few seconds, also while no page is open. The
//! rates are the differences between samples. Only the busiest topics and groups have a line, so the lines take at most
//! 2 MiB. The last sample takes 40 bytes for each partition.

mod contents;
mod cross_rack;
mod line;
mod measurements;
mod rates;
mod sample;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use strom_diagnosis::Pace;
use strom_types::Mono;

pub(crate) use self::contents::Contents;
use self::line::{Line, Lines, POINTS_MAX, rounded};
pub(crate) use self::measurements::{ClusterTraffic, Progress, Series, TopicActivity, Traffic};
use self::rates::{Rate, Rates};
pub(crate) use self::sample::Sample;

/// Time between two points of a line.
const POINT: Duration = Duration::from_secs(30);
const TOPIC_LINES_MAX: usize = 1000;
const GROUP_LINES_MAX: usize = 500;
const BROKER_LINES_MAX: usize = 500;

/// Samples between two updates of the topics' contents.
const CONTENTS_EVERY: usize = 12;

/// A change of the lag is measured over this number of points, between the averages of two points at both ends.
const TREND_POINTS: usize = 10;
const TREND_ENDS: usize = 2;
/// The newest point is left out, since a single commit can change its average.
const UNFINISHED: usize = 1;
/// Consumers commit every few seconds, so a group always lags by the records of this time.
const COMMIT_SECONDS: f64 = 10.0;
/// A group falls behind if it does not read at least this share of the new records.
const READ_SHARE_MIN: f64 = 0.95;

pub(crate) struct History {
    last: Option<Sample>,
    rates: Rates,
    /// When the first point began, in milliseconds since 1970.
    since: i64,
    /// When each point ended. The last one is unfinished.
    times: VecDeque<i64>,
    point_begun: Mono,
    records_in: Line,
    records_out: Line,
    bytes_in: Line,
    bytes_out: Line,
    bytes_cross_rack: Line,
    topics: Lines<Arc<str>>,
    brokers: Lines<i32>,
    lags: Lines<Arc<str>>,
    reads: Lines<Arc<str>>,
    samples_since_contents: usize,
    /// Sum of the start offsets of each topic.
    starts: HashMap<Arc<str>, i64>,
    /// When the newest record of each topic was written. `None` if the topic was empty.
    newest: HashMap<Arc<str>, Option<i64>>,
    /// Since when brokers are down, as far as it was observed.
    down_since: BTreeMap<i32, Option<i64>>,
}

impl Default for History {
    fn default() -> Self {
        History {
            last: None,
            rates: Rates::default(),
            since: 0,
            times: VecDeque::new(),
            point_begun: Mono::default(),
            records_in: Line::default(),
            records_out: Line::default(),
            bytes_in: Line::default(),
            bytes_out: Line::default(),
            bytes_cross_rack: Line::default(),
            topics: Lines::at_most(TOPIC_LINES_MAX),
            brokers: Lines::at_most(BROKER_LINES_MAX),
            lags: Lines::at_most(GROUP_LINES_MAX),
            reads: Lines::at_most(GROUP_LINES_MAX),
            samples_since_contents: CONTENTS_EVERY,
            starts: HashMap::new(),
            newest: HashMap::new(),
            down_since: BTreeMap::new(),
        }
    }
}

impl History {
    pub(crate) fn add(&mut self, sample: Sample) {
        self.update_brokers(&sample);
        let before = self.last.as_ref();
        if let Some(rates) = before.and_then(|before| Rates::between(before, &sample)) {
            self.add_points(&sample, rates);
        }
        self.last = Some(sample);
        self.samples_since_contents += 1;
    }

    pub(crate) fn needs_contents(&self) -> bool {
        self.samples_since_contents > CONTENTS_EVERY
    }

    pub(crate) fn add_contents(&mut self, contents: Contents) {
        let newest = contents.examined.into_iter().map(|topic| {
            let newest = contents.newest.get(&topic).copied();
            (topic, newest)
        });
        for (topic, time) in newest {
            self.newest.entry(topic).or_insert(time);
        }
        self.newest.retain(|topic, _| contents.starts.contains_key(topic));
        self.starts = contents.starts;
        self.samples_since_contents = 0;
    }

    /// Whether [`TopicActivity::newest_record`] is known, or the topic was empty.
    pub(crate) fn knows_newest_record(&self, topic: &str) -> bool {
        self.newest.contains_key(topic)
    }

    fn update_brokers(&mut self, sample: &Sample) {
        // It is unknown how long a broker was down before the first sample.
        let since = self.last.is_some().then_some(sample.wall.0);
        let brokers = sample.cluster.brokers.iter();
        let down: Vec<i32> = brokers
            .filter(|(_, broker)| broker.state != "up")
            .map(|(id, _)| *id)
            .collect();
        self.down_since.retain(|id, _| down.contains(id));
        for id in down {
            self.down_since.entry(id).or_insert(since);
        }
    }

    fn add_points(&mut self, sample: &Sample, rates: Rates) {
        let seconds = rates.seconds;
        if self.times.is_empty() || sample.cluster.at.since(self.point_begun) > POINT {
            let last = self.last.as_ref();
            let (begun, wall) = last.map_or((sample.cluster.at, sample.wall), |last| {
                (last.cluster.at, last.wall)
            });
            self.begin_point(wall.0);
            self.point_begun = begun;
        }
        if let Some(last) = self.times.back_mut() {
            *last = sample.wall.0;
        }
        self.records_in.add(rates.written.records, seconds);
        self.records_out.add(rates.groups.values().sum(), seconds);
        let (bytes_in, bytes_out) = rates.clients.unzip();
        self.bytes_in
            .add(bytes_in.unwrap_or(rates.written.bytes), seconds);
        if let Some(bytes_out) = bytes_out {
            self.bytes_out.add(bytes_out, seconds);
        }
        if let Some(cross_rack) = rates.cross_rack {
            self.bytes_cross_rack.add(cross_rack, seconds);
        }
        let points = self.times.len();
        let records = |rate: &Rate| rate.records;
        let topics = rates.topics.iter();
        self.topics.add(
            topics.map(|(name, rate)| (Arc::clone(name), records(rate))),
            seconds,
            points,
        );
        let grown = rates.topics.iter().filter(|(_, rate)| rate.records > 0.0);
        self.newest
            .extend(grown.map(|(name, _)| (Arc::clone(name), Some(sample.wall.0))));
        let brokers = rates.brokers.iter();
        self.brokers
            .add(brokers.map(|(id, rate)| (*id, records(rate))), seconds, points);
        let lags = sample.cluster.groups.iter();
        let lags = lags.filter_map(|(name, group)| Some((Arc::clone(name), group.lag? as f64)));
        self.lags.add(lags, seconds, points);
        let reads = rates.groups.iter();
        self.reads.add(
            reads.map(|(name, read)| (Arc::clone(name), *read)),
            seconds,
            points,
        );
        self.rates = rates;
    }

    fn begin_point(&mut self, now_ms: i64) {
        if self.times.is_empty() {
            self.since = now_ms;
        }
        if self.times.len() == POINTS_MAX {
            self.since = self.times.pop_front().unwrap_or(now_ms);
        }
        self.times.push_back(0);
        for line in [
            &mut self.records_in,
            &mut self.records_out,
            &mut self.bytes_in,
            &mut self.bytes_out,
            &mut self.bytes_cross_rack,
        ] {
            line.begin_point();
        }
        self.topics.begin_point();
        self.brokers.begin_point();
        self.lags.begin_point();
        self.reads.begin_point();
    }

    /// The traffic of all clients, for the chart on the first page.
    pub(crate) fn cluster(&self) -> ClusterTraffic {
        let is_measured = !self.times.is_empty();
        let series = |now: Option<f64>, line: &Line| Series {
            now: now.filter(|_| is_measured).map(rounded),
            points: line.points(),
        };
        let (written, groups) = (self.rates.written, &self.rates.groups);
        let (bytes_in, bytes_out) = self.rates.clients.unzip();
        let knows_bytes_out = self.bytes_out.average(0, POINTS_MAX).is_some();
        let cross_rack = &self.bytes_cross_rack;
        let crosses_racks = cross_rack.average(0, POINTS_MAX).is_some_and(|rate| rate > 0.0);
        ClusterTraffic {
            as_of: self.times.back().copied(),
            since: is_measured.then_some(self.since),
            times: self.times.iter().copied().collect(),
            records_in: series(Some(written.records), &self.records_in),
            records_out: series(Some(groups.values().sum()), &self.records_out),
            bytes_in: series(Some(bytes_in.unwrap_or(written.bytes)), &self.bytes_in),
            bytes_out: knows_bytes_out.then(|| series(bytes_out, &self.bytes_out)),
            bytes_cross_rack: crosses_racks.then(|| series(self.rates.cross_rack, cross_rack)),
        }
    }

    pub(crate) fn topic(&self, name: &str) -> TopicActivity {
        let partitions = self.last.as_ref().and_then(|last| last.cluster.topics.get(name));
        let ends = partitions.and_then(|topic| {
            let mut ends = topic.partitions.iter().map(|partition| partition.end);
            ends.try_fold(0, |sum: i64, end| Some(sum.saturating_add(end?)))
        });
        let records = ends.zip(self.starts.get(name));
        TopicActivity {
            traffic: Traffic::of(self.rates.topics.get(name)),
            records: records.map(|(end, start)| end.saturating_sub(*start).max(0)),
            newest_record: self.newest.get(name).copied().flatten(),
        }
    }

    pub(crate) fn broker(&self, id: i32) -> Traffic {
        Traffic::of(self.rates.brokers.get(&id))
    }

    /// Records per second that were written to the topic in the last hour.
    pub(crate) fn topic_trend(&self, name: &str) -> Vec<f32> {
        self.topics.get(&name.into()).map_or_else(Vec::new, Line::points)
    }

    pub(crate) fn broker_trend(&self, id: i32) -> Vec<f32> {
        self.brokers.get(&id).map_or_else(Vec::new, Line::points)
    }

    /// The lag of the group in the last hour.
    pub(crate) fn lag_trend(&self, group: &str) -> Vec<f32> {
        self.lags.get(&group.into()).map_or_else(Vec::new, Line::points)
    }

    pub(crate) fn group(&self, name: &str) -> Progress {
        let name: Arc<str> = name.into();
        let read = |line: &Line| {
            line.average(UNFINISHED, TREND_ENDS)
                .or(line.average(0, UNFINISHED))
        };
        let read = self.reads.get(&name).and_then(read);
        let change = self.lags.get(&name).and_then(|line| self.change_per_second(line));
        let lag = self
            .last
            .as_ref()
            .and_then(|last| last.cluster.groups.get(&name)?.lag);
        Progress {
            read_per_second: read.map(rounded),
            lag_per_second: change.map(rounded),
            falls_behind: falls_behind(
                lag.unwrap_or(0) as f64,
                change.unwrap_or(0.0),
                read.unwrap_or(0.0),
            ),
            ..Progress::default()
        }
    }

    /// Number of groups that read slower than records are written.
    pub(crate) fn groups_behind(&self, paces: &BTreeMap<String, Pace>) -> usize {
        let groups = self.last.iter().flat_map(|last| last.cluster.groups.keys());
        groups
            .filter(|name| self.group(name).with_pace(paces.get(&***name)).falls_behind)
            .count()
    }

    /// How fast a value changes. `None` if it has not been measured for long enough.
    fn change_per_second(&self, line: &Line) -> Option<f64> {
        let finished = self.times.len().checked_sub(UNFINISHED)?.min(TREND_POINTS);
        let distance = finished.checked_sub(TREND_ENDS)?;
        if distance < TREND_ENDS {
            return None;
        }
        let mut times = self.times.iter().rev().skip(UNFINISHED);
        let (newest, earlier) = (times.next()?, times.nth(distance - 1)?);
        let seconds = Duration::from_millis(u64::try_from(newest.checked_sub(*earlier)?).ok()?).as_secs_f64();
        let change =
            line.average(UNFINISHED, TREND_ENDS)? - line.average(UNFINISHED + distance, TREND_ENDS)?;
        (seconds > 0.0).then(|| change / seconds)
    }

    /// Since when the broker has been down. `None` if it is up, or was already down at the first sample.
    pub(crate) fn down_since(&self, broker: i32) -> Option<i64> {
        self.down_since.get(&broker).copied().flatten()
    }
}

/// Whether a group reads slower than records are written. `change` is the change of the lag per second.
fn falls_behind(lag: f64, change: f64, read: f64) -> bool {
    let written = read + change;
    change > 0.0 && read < written * READ_SHARE_MIN && lag > written * COMMIT_SECONDS
}
