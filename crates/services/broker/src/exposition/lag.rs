//! Consumer lag in records and in seconds. Only a group's coordinator reports it, so that sums count each group once.
//!
//! At each scrape, the coordinators on this broker return the committed offsets, and the partition leaders return the
//! end offsets and the timestamp of the next record that each group reads. So there is no state between scrapes that
//! could be lost when a coordinator or leader changes. While a leader cannot return a partition's end offset, its lag
//! is left out, since an old value would look like progress.
//!
//! Each partition's end is requested once for all groups. A timestamp may cost a disk read, so it is requested afterwards,
//! and only for offsets that lag.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use strom_broker_core::end_offsets::{EndOffsets, EndRequest};
use strom_broker_core::groups::Coordinators;
use strom_groups::{Coordinator, GroupProgress};
use strom_proto::v1;
use strom_tasks::Clock;
use strom_telemetry::SeriesWriter;
use strom_types::Offset;
use tokio::time::timeout;

/// Maximum time that a scrape waits for the coordinators.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// Maximum number of timestamps that a scrape requests.
const TIMESTAMPS_MAX: usize = 20_000;

/// Topic, partition, and the offset whose timestamp is needed.
type Query = (Arc<str>, i32, Option<Offset>);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct ConsumerLag {
    pub(crate) coordinators: Coordinators,
    pub(crate) ends: EndOffsets,
    pub(crate) clock: Clock,
}

/// A group's position in one partition.
#[derive(Debug)]
struct Position {
    topic: Arc<str>,
    partition: i32,
    /// -1 = the group has reset its position and will begin at one end of the partition.
    offset: Offset,
    lag: Option<Lag>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Lag {
    records: i64,
    /// Age of the next record. `None` = unknown.
    seconds: Option<f64>,
}

#[derive(Debug)]
struct Group {
    id: Arc<str>,
    members: usize,
    /// Ordered by topic.
    positions: Vec<Position>,
}

/// The lag of all groups at one scrape.
#[derive(Debug)]
struct GroupLags(Vec<Group>);

impl ConsumerLag {
    pub(crate) async fn collect(self) -> Box<dyn Collector> {
        let groups = read_groups(&self.coordinators, Coordinator::progress).await;
        let mut groups: Vec<Group> = groups.into_iter().map(Group::from).collect();
        let queries = end_queries(&groups);
        self.update(&mut groups, queries, Position::end_query).await;
        let queries = timestamp_queries(&groups, TIMESTAMPS_MAX);
        self.update(&mut groups, queries, Position::timestamp_query).await;
        Box::new(GroupLags(groups))
    }

    /// Sets the lag of all positions whose query is answered.
    async fn update(&self, groups: &mut [Group], queries: Vec<Query>, query_of: fn(&Position) -> Query) {
        let requests = Vec::from_iter(queries.iter().map(|(topic, partition, read_from)| EndRequest {
            topic,
            partition: *partition,
            read_from: *read_from,
        }));
        let answers = self.ends.fetch(&requests).await.into_iter();
        let answers: HashMap<_, _> = answers
            .filter_map(|(index, answer)| Some((queries.get(index)?, answer)))
            .collect();
        let now = self.clock.wall().0;
        for position in groups.iter_mut().flat_map(|group| &mut group.positions) {
            if let Some(answer) = answers.get(&query_of(position)) {
                position.lag = lag(position.offset, answer, now);
            }
        }
    }
}

impl Position {
    fn end_query(&self) -> Query {
        (self.topic.clone(), self.partition, None)
    }

    fn timestamp_query(&self) -> Query {
        (self.topic.clone(), self.partition, Some(self.offset))
    }

    fn records_behind(&self) -> i64 {
        self.lag.map_or(0, |lag| lag.records)
    }
}

fn end_queries(groups: &[Group]) -> Vec<Query> {
    let positions = groups.iter().flat_map(|group| &group.positions);
    distinct(positions.map(Position::end_query)).collect()
}

/// The largest lag of each group and topic comes first, then the second largest, and so on. So the limit, and the time
/// limit of the leaders, affect a group's whole topic last.
fn timestamp_queries(groups: &[Group], max: usize) -> Vec<Query> {
    let mut ranked = Vec::new();
    for topic in groups
        .iter()
        .flat_map(|group| group.positions.chunk_by(|a, b| a.topic == b.topic))
    {
        let mut lagging = Vec::from_iter(topic.iter().filter(|position| position.records_behind() > 0));
        lagging.sort_by_key(|position| Reverse(position.records_behind()));
        ranked.extend(lagging.into_iter().enumerate());
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let queries = ranked.into_iter().map(|(_, position)| position.timestamp_query());
    distinct(queries).take(max).collect()
}

fn distinct(queries: impl Iterator<Item = Query>) -> impl Iterator<Item = Query> {
    let mut seen = HashSet::new();
    queries.filter(move |query| seen.insert(query.clone()))
}

/// The groups of all coordinators on this broker that are loaded and hold a lease.
pub(crate) async fn read_groups<T: Send + 'static>(
    coordinators: &Coordinators,
    read: fn(&Coordinator) -> Vec<T>,
) -> Vec<T> {
    let requests = coordinators.led().into_iter().map(|key| async move {
        let groups = coordinators.read_state(key, read);
        timeout(ANSWER_MAX, groups).await.ok()?.ok()
    });
    join_all(requests).await.into_iter().flatten().flatten().collect()
}

impl From<GroupProgress> for Group {
    fn from(progress: GroupProgress) -> Self {
        let committed = progress.committed.into_iter();
        let positions = committed.map(|(topic, partition, offset)| Position {
            topic,
            partition,
            offset,
            lag: None,
        });
        Group {
            id: progress.group_id,
            members: progress.members,
            positions: positions.collect(),
        }
    }
}

fn lag(offset: Offset, end: &v1::ListOffsetsPartitionReply, now: i64) -> Option<Lag> {
    let records = (end.offset - offset).max(0);
    let seconds = match (records, end.timestamp) {
        (0, _) => Some(0.0),
        (_, -1) => None,
        (_, written) => Some(now.saturating_sub(written).max(0) as f64 / 1_000.0),
    };
    (end.error == 0 && offset >= 0).then_some(Lag { records, seconds })
}

/// The labels for group and topic, and the one for the partition.
type PositionLabels<'a> = ([(&'a str, &'a str); 2], [(&'a str, i32); 1]);

impl Group {
    fn labels<'a>(&'a self, position: &'a Position) -> PositionLabels<'a> {
        let topic = ("topic", &*position.topic);
        (
            [("consumergroup", &*self.id), topic],
            [("partition", position.partition)],
        )
    }
}

impl GroupLags {
    fn positions<T>(
        &self,
        value: impl Fn(&Position) -> Option<T>,
    ) -> impl Iterator<Item = (PositionLabels<'_>, T)> {
        let positions = self
            .0
            .iter()
            .flat_map(|group| group.positions.iter().map(move |position| (group, position)));
        positions.filter_map(move |(group, position)| Some((group.labels(position), value(position)?)))
    }

    /// Sums by group and topic. A sum is left out if one of its values is unknown.
    fn sums(&self, value: fn(&Position) -> Option<i64>) -> impl Iterator<Item = ([(&str, &str); 2], i64)> {
        self.0.iter().flat_map(move |group| {
            let topics = group.positions.chunk_by(|a, b| a.topic == b.topic);
            topics.filter_map(move |positions| {
                let (labels, _) = group.labels(positions.first()?);
                Some((labels, positions.iter().map(value).sum::<Option<i64>>()?))
            })
        })
    }
}

impl Collector for GroupLags {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = SeriesWriter::new(encoder);
        let groups = self.0.iter();
        let members = groups.map(|group| ([("consumergroup", &*group.id)], group.members));
        out.gauges("kafka_consumergroup_members", "Members of a group", members)?;
        out.gauges(
            "kafka_consumergroup_current_offset",
            "Committed offset of a group",
            self.positions(|position| Some(position.offset)),
        )?;
        out.gauges(
            "kafka_consumergroup_current_offset_sum",
            "Sum of a group's committed offsets by topic",
            self.sums(|position| Some(position.offset)),
        )?;
        out.gauges(
            "kafka_consumergroup_lag",
            "Consumer lag of a group in records",
            self.positions(|position| position.lag.map(|lag| lag.records)),
        )?;
        out.gauges(
            "kafka_consumergroup_lag_sum",
            "Consumer lag of a group in records, summed by topic",
            self.sums(|position| position.lag.map(|lag| lag.records)),
        )?;
        out.gauges(
            "strom_consumergroup_lag_seconds",
            "Age of the next record that a group reads, 0 if it has read all",
            self.positions(|position| position.lag?.seconds),
        )
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode_registry;
    use prometheus_client::registry::Registry;

    use super::*;

    fn end(offset: Offset, timestamp: i64) -> v1::ListOffsetsPartitionReply {
        v1::ListOffsetsPartitionReply {
            offset,
            timestamp,
            ..Default::default()
        }
    }

    #[test]
    fn lag_is_never_negative_and_an_unknown_age_is_left_out() {
        let summary = |offset, end| lag(offset, &end, 10_000).map(|lag| (lag.records, lag.seconds));
        assert_eq!(summary(3, end(5, 7_500)), Some((2, Some(2.5))));
        assert_eq!(
            summary(3, end(5, 12_000)),
            Some((2, Some(0.0))),
            "a clock that is ahead"
        );
        assert_eq!(summary(3, end(5, -1)), Some((2, None)));
        assert_eq!(summary(5, end(5, -1)), Some((0, Some(0.0))));
        assert_eq!(summary(9, end(5, -1)), Some((0, Some(0.0))));
        let refused = v1::ListOffsetsPartitionReply {
            error: 6,
            ..end(-1, -1)
        };
        assert_eq!(summary(3, refused), None);
        assert_eq!(summary(-1, end(5, -1)), None, "the group has no position");
    }

    /// A group in a topic whose partitions all end at offset 10.
    fn group(offsets: &[Offset]) -> Group {
        let positions = (0..).zip(offsets).map(|(partition, offset)| Position {
            topic: Arc::from("t"),
            partition,
            offset: *offset,
            lag: lag(*offset, &end(10, -1), 0),
        });
        Group {
            id: Arc::from("g"),
            members: 1,
            positions: positions.collect(),
        }
    }

    #[test]
    fn groups_share_their_requests_and_only_lagging_offsets_need_timestamps() {
        let mut groups = Vec::from_iter((0..100).map(|_| group(&[10, 8, 2])));
        groups.push(group(&[9, -1, 10]));
        assert_eq!(end_queries(&groups).len(), 3);
        let requested = |max| {
            let queries = timestamp_queries(&groups, max).into_iter();
            Vec::from_iter(queries.map(|(_, partition, offset)| (partition, offset.unwrap())))
        };
        assert_eq!(requested(usize::MAX), [(2, 2), (0, 9), (1, 8)]);
        assert_eq!(requested(2), [(2, 2), (0, 9)], "each group keeps its largest lag");
    }

    #[test]
    fn a_sum_with_an_unknown_value_is_left_out() {
        let position = |topic, partition, records: Option<i64>| Position {
            topic: Arc::from(topic),
            partition,
            offset: 4,
            lag: records.map(|records| Lag {
                records,
                seconds: None,
            }),
        };
        let positions = vec![
            position("known", 0, Some(2)),
            position("known", 1, Some(3)),
            position("part", 0, Some(5)),
            position("part", 1, None),
        ];
        let group = Group {
            id: Arc::from("g"),
            members: 1,
            positions,
        };
        let mut registry = Registry::default();
        registry.register_collector(Box::new(GroupLags(vec![group])));
        let mut text = String::new();
        encode_registry(&mut text, &registry).unwrap();
        let lags = text
            .lines()
            .filter(|line| line.starts_with("kafka_consumergroup_lag"));
        let lags: Vec<&str> = lags.collect();
        assert_eq!(
            lags,
            [
                r#"kafka_consumergroup_lag{consumergroup="g",topic="known",partition="0"} 2"#,
                r#"kafka_consumergroup_lag{consumergroup="g",topic="known",partition="1"} 3"#,
                r#"kafka_consumergroup_lag{consumergroup="g",topic="part",partition="0"} 5"#,
                r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="known"} 5"#,
            ]
        );
    }
}
