//! The rates between two samples of a cluster.

use std::cmp::Ordering;
use std::time::Duration;

use serde::Serialize;
use strom_diagnosis::{Finding, Pace};
use strom_operations::sample::{GroupSample, Growth, TopicSample};

use super::sample::ExaminedSample;
use crate::output::{self, Block, View, human_bytes, or_dash};

/// Maximum number of rows in a printed table. JSON and YAML contain all rows.
const PRINTED_MAX: usize = 20;

/// The rates between two samples. They are null if the first sample has no value.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Snapshot {
    interval_ms: u64,
    brokers: Vec<BrokerRow>,
    /// Sorted by their rate, with the busiest first.
    topics: Vec<TopicRow>,
    /// Sorted by their lag, with the largest first.
    groups: Vec<GroupRow>,
    findings: Vec<Finding>,
}

#[derive(Clone, Debug, Serialize)]
struct BrokerRow {
    id: i32,
    address: Option<String>,
    state: &'static str,
    leaders: usize,
    replicas: usize,
    bytes: Option<u64>,
    /// Of the partitions that it leads.
    records_per_second: Option<f64>,
    bytes_per_second: Option<f64>,
    /// Free space of its fullest disk.
    free_bytes: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct TopicRow {
    topic: String,
    partitions: usize,
    records_per_second: Option<f64>,
    /// The growth of the log on the disk. Deleted data reduces it.
    bytes_per_second: Option<f64>,
    /// The size of one replica.
    bytes: Option<u64>,
    /// The lag of the consumer group that is furthest behind.
    lag: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct GroupRow {
    group: String,
    state: String,
    lag: Option<i64>,
    /// Negative while the group catches up.
    lag_change_per_second: Option<f64>,
    /// Estimated time until the lag is zero; null if the lag does not shrink.
    caught_up_in_seconds: Option<u64>,
    pace: Pace,
}

/// A cell of a table, with the value to sort by.
#[derive(Clone, Debug)]
pub(super) enum Cell {
    Text(String),
    Number(f64, String),
}

#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) columns: &'static [&'static str],
    /// The columns that a narrow terminal leaves out, the least important first.
    pub(super) optional: &'static [&'static str],
    pub(super) rows: Vec<Vec<Cell>>,
}

impl Snapshot {
    /// Calculates the rates. If both samples are the same, there are none.
    pub(super) fn between(earlier: &ExaminedSample, latest: &ExaminedSample) -> Self {
        let (before, now) = (&earlier.cluster, &latest.cluster);
        let interval = now.at.since(before.at);
        let growth = now.broker_growth(before);
        let brokers = now.brokers.iter().map(|(&id, broker)| {
            let (records_per_second, bytes_per_second) =
                rates(growth.get(&id).copied().unwrap_or_default(), interval);
            BrokerRow {
                id,
                address: (!broker.host.is_empty()).then(|| format!("{}:{}", broker.host, broker.port)),
                state: broker.state,
                leaders: broker.leaders,
                replicas: broker.replicas,
                bytes: broker.bytes,
                records_per_second,
                bytes_per_second,
                free_bytes: broker.free_bytes,
            }
        });
        let topics = now.topics.iter();
        let topics =
            topics.map(|(name, topic)| TopicRow::new(name, topic, now.topic_growth(before, name), interval));
        let groups = now.groups.iter().map(|(name, group)| {
            GroupRow::of(
                name,
                before.groups.get(name),
                group,
                interval,
                latest.paces.get(&**name).copied().unwrap_or_default(),
            )
        });
        let (mut topics, mut groups): (Vec<_>, Vec<_>) = (topics.collect(), groups.collect());
        topics.sort_by(|a: &TopicRow, b: &TopicRow| {
            let rates = |row: &TopicRow| (row.records_per_second, row.bytes_per_second, row.bytes);
            rates(b).partial_cmp(&rates(a)).unwrap_or(Ordering::Equal)
        });
        groups.sort_by_key(|group: &GroupRow| std::cmp::Reverse(group.lag));
        Snapshot {
            interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
            brokers: brokers.collect(),
            topics,
            groups,
            findings: latest.findings.clone(),
        }
    }

    pub(super) fn brokers(&self) -> Table {
        let row = |broker: &BrokerRow| {
            vec![
                Cell::Number(f64::from(broker.id), broker.id.to_string()),
                Cell::Text(or_dash(broker.address.as_ref())),
                Cell::Text(broker.state.to_owned()),
                count(broker.leaders),
                count(broker.replicas),
                bytes(broker.bytes),
                number(broker.records_per_second, rate),
                byte_rate(broker.bytes_per_second),
                bytes(broker.free_bytes),
            ]
        };
        Table {
            columns: &[
                "BROKER",
                "ADDRESS",
                "STATE",
                "LEADERS",
                "REPLICAS",
                "SIZE",
                "RECORDS/S",
                "BYTES/S",
                "FREE",
            ],
            optional: &["REPLICAS", "LEADERS", "ADDRESS"],
            rows: self.brokers.iter().map(row).collect(),
        }
    }

    pub(super) fn topics(&self) -> Table {
        let row = |topic: &TopicRow| {
            vec![
                Cell::Text(topic.topic.clone()),
                count(topic.partitions),
                number(topic.records_per_second, rate),
                byte_rate(topic.bytes_per_second),
                bytes(topic.bytes),
                lag_cell(topic.lag),
            ]
        };
        Table {
            columns: &["TOPIC", "PARTITIONS", "RECORDS/S", "BYTES/S", "SIZE", "LAG"],
            optional: &["PARTITIONS", "SIZE"],
            rows: self.topics.iter().map(row).collect(),
        }
    }

    pub(super) fn groups(&self) -> Table {
        let row = |group: &GroupRow| {
            vec![
                Cell::Text(group.group.clone()),
                Cell::Text(group.state.clone()),
                lag_cell(group.lag),
                number(group.lag_change_per_second, |change| {
                    let sign = if change > 0.0 { "+" } else { "" };
                    format!("{sign}{}", rate(change))
                }),
                group.caught_up_in(),
            ]
        };
        Table {
            columns: &["GROUP", "STATE", "LAG", "CHANGE/S", "CAUGHT UP IN"],
            optional: &["STATE"],
            rows: self.groups.iter().map(row).collect(),
        }
    }
}

impl TopicRow {
    fn new(name: &str, now: &TopicSample, growth: Growth, interval: Duration) -> Self {
        let (records_per_second, bytes_per_second) = rates(growth, interval);
        let sizes = now.partitions.iter().filter_map(|partition| partition.bytes);
        TopicRow {
            topic: name.to_owned(),
            partitions: now.partitions.len(),
            records_per_second,
            bytes_per_second,
            bytes: sizes.reduce(u64::saturating_add),
            lag: now.lag,
        }
    }
}

/// Records and bytes per second.
fn rates(growth: Growth, interval: Duration) -> (Option<f64>, Option<f64>) {
    (
        growth
            .records
            .and_then(|records| per_second(records as f64, interval)),
        growth.bytes.and_then(|bytes| per_second(bytes as f64, interval)),
    )
}

/// The increase per second, rounded to one decimal place.
fn per_second(more: f64, interval: Duration) -> Option<f64> {
    let seconds = interval.as_secs_f64();
    // Adding zero turns a negative zero into a positive one.
    (seconds > 0.0).then(|| (more / seconds * 10.0).round() / 10.0 + 0.0)
}

impl GroupRow {
    fn of(
        name: &str,
        before: Option<&GroupSample>,
        now: &GroupSample,
        interval: Duration,
        pace: Pace,
    ) -> Self {
        let more = before.and_then(|before| Some(now.lag?.saturating_sub(before.lag?)));
        let measured = more.and_then(|more| per_second(more as f64, interval));
        // Between two samples, the lag of a group that keeps up depends on whether it has just committed.
        let change = match pace {
            Pace::KeepsUp | Pace::Constant => Some(0.0),
            Pace::FallsBehind { records_per_second } => Some(records_per_second),
            Pace::CatchesUp { records_per_second } => Some(-records_per_second),
            Pace::Unknown | Pace::Stopped => measured,
            Pace::Stalled => measured.filter(|change| *change >= 0.0),
            Pace::NoCommits => None,
        };
        let shrinks = change.filter(|change| *change < 0.0);
        GroupRow {
            group: name.to_owned(),
            state: now.state.clone(),
            lag: now.lag,
            lag_change_per_second: change,
            caught_up_in_seconds: shrinks.and_then(|change| Some((now.lag? as f64 / -change).ceil() as u64)),
            pace,
        }
    }

    fn caught_up_in(&self) -> Cell {
        let never = |text: &str| Cell::Number(f64::INFINITY, text.to_owned());
        match (self.lag, self.lag_change_per_second, self.caught_up_in_seconds) {
            _ if self.pace == Pace::NoCommits => Cell::Number(-1.0, "no commits".to_owned()),
            (Some(0), ..) => Cell::Number(0.0, "-".to_owned()),
            _ if self.pace == Pace::KeepsUp => Cell::Number(0.0, "keeps up".to_owned()),
            _ if self.pace == Pace::Stopped => never("no consumers"),
            _ if self.pace == Pace::Stalled => never("stuck"),
            (_, _, Some(seconds)) => Cell::Number(seconds as f64, span(seconds)),
            (_, Some(_), None) if self.pace == Pace::Unknown => Cell::Number(-1.0, "measuring".to_owned()),
            (_, Some(change), None) if change > 0.0 => never("growing"),
            (_, Some(_), None) => never("constant"),
            (_, None, None) => Cell::Number(-1.0, "-".to_owned()),
        }
    }
}

fn count(number: usize) -> Cell {
    Cell::Number(number as f64, number.to_string())
}

fn number(value: Option<f64>, shown: impl Fn(f64) -> String) -> Cell {
    value.map_or_else(
        || Cell::Number(-1.0, "-".to_owned()),
        |value| Cell::Number(value, shown(value)),
    )
}

fn bytes(value: Option<u64>) -> Cell {
    number(value.map(|bytes| bytes as f64), |bytes| human_bytes(bytes as u64))
}

fn byte_rate(value: Option<f64>) -> Cell {
    number(value, |bytes| human_bytes(bytes as u64))
}

fn lag_cell(value: Option<i64>) -> Cell {
    number(value.map(|lag| lag as f64), |lag| format!("{lag:.0}"))
}

fn rate(value: f64) -> String {
    let decimals = usize::from(value != 0.0 && value.abs() < 10.0);
    format!("{value:.decimals$}")
}

/// `42s`, `3m 5s`, `2h 10m`, `9d 1h`.
fn span(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m {}s", seconds % 60),
        (0, _, _) => format!("{hours}h {}m", minutes % 60),
        _ => format!("{days}d {}h", hours % 24),
    }
}

impl Cell {
    pub(super) fn text(&self) -> &str {
        match self {
            Cell::Text(text) | Cell::Number(_, text) => text,
        }
    }

    /// Sorts numbers in descending order, and text in alphabetical order.
    pub(super) fn order(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Cell::Number(a, _), Cell::Number(b, _)) => b.total_cmp(a),
            _ => self.text().cmp(other.text()),
        }
    }
}

impl View for Snapshot {
    fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        for table in [self.brokers(), self.topics(), self.groups()] {
            if !blocks.is_empty() {
                blocks.push(Block::Line(String::new()));
            }
            let left_out = table.rows.len().saturating_sub(PRINTED_MAX);
            let rows = table.rows.iter().take(PRINTED_MAX);
            let rows = rows.map(|row| row.iter().map(|cell| cell.text().to_owned()).collect());
            let printed = output::Table::new(table.columns, rows.collect());
            blocks.push(Block::Table(printed.optional(table.optional)));
            if left_out > 0 {
                blocks.push(Block::Line(format!(
                    "… and {left_out} more; -o json shows all of them"
                )));
            }
        }
        blocks
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use strom_operations::sample::{ClusterSample, PartitionSample};
    use strom_types::Mono;

    use super::*;

    fn sample(at: u64, ends: &[i64], bytes: u64, lag: i64) -> ExaminedSample {
        let partition = |&end: &i64| PartitionSample {
            leader: 1,
            end: (end >= 0).then_some(end),
            bytes: Some(bytes),
        };
        let topic = TopicSample {
            partitions: ends.iter().map(partition).collect(),
            ..TopicSample::default()
        };
        let group = GroupSample {
            state: "Stable".to_owned(),
            lag: Some(lag),
            ..GroupSample::default()
        };
        let cluster = ClusterSample {
            at: Mono(at * 1_000_000_000),
            topics: BTreeMap::from([("orders".into(), topic)]),
            groups: BTreeMap::from([("billing".into(), group)]),
            ..ClusterSample::default()
        };
        ExaminedSample {
            cluster,
            ..ExaminedSample::default()
        }
    }

    #[test]
    fn rates_are_calculated_from_two_samples() {
        let snapshot = Snapshot::between(
            &sample(1, &[100, 200], 1000, 50),
            &sample(3, &[110, 211], 1500, 30),
        );
        let topic = &snapshot.topics[0];
        assert_eq!(topic.records_per_second, Some(10.5));
        assert_eq!(topic.bytes_per_second, Some(500.0));
        assert_eq!(topic.bytes, Some(3000));
        let group = &snapshot.groups[0];
        assert_eq!(group.lag_change_per_second, Some(-10.0));
        assert_eq!(group.caught_up_in_seconds, Some(3));
    }

    #[test]
    fn values_that_one_sample_lacks_have_no_rate() {
        // A partition without a leader, one that is new, and one that lost old records.
        let (before, now) = (
            sample(1, &[100, -1], 1000, 50),
            sample(3, &[120, 900, 7], 400, 60),
        );
        let topic = Snapshot::between(&before, &now).topics.remove(0);
        assert_eq!(topic.records_per_second, Some(10.0));
        assert_eq!(topic.bytes_per_second, Some(0.0));
        let first = Snapshot::between(&before, &before);
        assert_eq!(first.topics[0].records_per_second, None);
        assert_eq!(first.groups[0].lag_change_per_second, None);
        let created = Snapshot::between(&ExaminedSample::default(), &now);
        assert_eq!(created.topics[0].records_per_second, None);
    }

    #[test]
    fn the_time_to_catch_up_is_estimated() {
        let estimate = |before, now| {
            let snapshot = Snapshot::between(&sample(0, &[], 0, before), &sample(10, &[], 0, now));
            snapshot.groups[0].caught_up_in().text().to_owned()
        };
        assert_eq!(estimate(100, 0), "-");
        assert_eq!(estimate(1_000_100, 1_000_000), "1d 3h");
        // The consumers may not have committed between the two samples.
        assert_eq!(estimate(100, 300), "measuring");
    }

    #[test]
    fn a_known_pace_outweighs_two_samples() {
        let estimate = |pace| {
            let mut now = sample(10, &[], 0, 300);
            now.paces.insert("billing".to_owned(), pace);
            let snapshot = Snapshot::between(&sample(0, &[], 0, 400), &now);
            snapshot.groups[0].caught_up_in().text().to_owned()
        };
        let records_per_second = 100.0;
        assert_eq!(estimate(Pace::FallsBehind { records_per_second }), "growing");
        assert_eq!(estimate(Pace::CatchesUp { records_per_second }), "3s");
        assert_eq!(estimate(Pace::Constant), "constant");
        assert_eq!(estimate(Pace::KeepsUp), "keeps up");
        assert_eq!(estimate(Pace::Stalled), "stuck");
        assert_eq!(estimate(Pace::Stopped), "no consumers");
        assert_eq!(estimate(Pace::NoCommits), "no commits");
    }
}
