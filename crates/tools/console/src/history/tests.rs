//! Tests of the history with samples of a simulated cluster.

use std::net::SocketAddr;

use strom_operations::brokers::BrokerSummary;
use strom_operations::sample::{ClusterSample, GroupSample, PartitionSample, TopicSample};
use strom_types::WallMs;

use super::sample::RecordBytes;
use super::*;

const INTERVAL: u64 = 5;

/// A cluster with a topic of two partitions on different brokers. One record has 100 bytes.
#[derive(Clone, Default)]
struct Cluster {
    seconds: u64,
    ends: [i64; 2],
    committed: i64,
    has_members: bool,
    gateways: Vec<(Option<SocketAddr>, u64)>,
    brokers_down: Vec<i32>,
}

impl Cluster {
    fn sample(&self) -> Sample {
        let partition = |(leader, end): (i32, i64)| PartitionSample {
            leader,
            end: (end >= 0).then_some(end),
            bytes: Some(u64::try_from(end.max(0)).unwrap() * 100),
        };
        let topic = |internal| TopicSample {
            internal,
            partitions: (1..).zip(self.ends).map(partition).collect(),
            lag: None,
        };
        let group = GroupSample {
            state: if self.has_members { "Stable" } else { "Empty" }.to_owned(),
            lag: Some(self.ends[0] - self.committed),
            partitions: 1,
            committed: self.committed,
        };
        let fenced = BrokerSummary {
            state: "fenced",
            ..BrokerSummary::default()
        };
        let cluster = ClusterSample {
            at: Mono(self.seconds * 1_000_000_000),
            brokers: self.brokers_down.iter().map(|&id| (id, fenced.clone())).collect(),
            topics: [("orders", false), ("__internal", true)]
                .map(|(name, internal)| (name.into(), topic(internal)))
                .into(),
            groups: [("billing".into(), group)].into(),
        };
        let gateways = self.gateways.iter();
        Sample {
            cluster,
            wall: WallMs(i64::try_from(self.seconds).unwrap() * 1000),
            gateways: gateways
                .map(|&(gateway, written)| {
                    (
                        gateway,
                        RecordBytes {
                            written,
                            read: 2 * written,
                            ..RecordBytes::default()
                        },
                    )
                })
                .collect(),
            cross_rack: None,
        }
    }

    /// Lets `seconds` pass with these numbers of records per second.
    fn run(&mut self, history: &mut History, seconds: u64, written: i64, read: i64) {
        for _ in 0..seconds / INTERVAL {
            self.seconds += INTERVAL;
            self.ends[0] += written * 5;
            self.committed += read * 5;
            history.add(self.sample());
        }
    }
}

fn begin(cluster: &Cluster) -> History {
    let mut history = History::default();
    history.add(cluster.sample());
    history
}

#[test]
fn rates_are_differences_between_samples() {
    let mut cluster = Cluster {
        ends: [100, 100],
        has_members: true,
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    assert_eq!(
        history.topic("orders").traffic,
        Traffic::default(),
        "one sample has no rates"
    );
    assert!(history.cluster().records_in.now.is_none());
    cluster.ends[1] += 50;
    cluster.run(&mut history, INTERVAL, 20, 10);
    let traffic = |records: f64| Traffic {
        records_per_second: Some(records),
        bytes_per_second: Some(records * 100.0),
    };
    assert_eq!(history.topic("orders").traffic, traffic(30.0));
    assert_eq!(history.broker(1), traffic(40.0), "with the internal topic");
    assert_eq!(history.broker(2), traffic(20.0));
    assert_eq!(history.topic("deleted"), TopicActivity::default());
    let total = history.cluster();
    assert_eq!(
        (total.records_in.now, total.records_out.now),
        (Some(30.0), Some(10.0))
    );
    assert_eq!(
        (total.bytes_in.now, total.bytes_out.is_none()),
        (Some(3000.0), true)
    );
    assert_eq!(total.times, [5000]);
    assert_eq!(history.topic_trend("orders"), [30.0]);
}

#[test]
fn a_partition_without_a_leader_has_no_rate() {
    let mut cluster = Cluster {
        ends: [1000, 1000],
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    cluster.ends[1] = -1;
    cluster.run(&mut history, INTERVAL, 10, 0);
    assert_eq!(history.topic("orders").traffic.records_per_second, Some(10.0));
    cluster.ends[1] = 2000;
    cluster.run(&mut history, INTERVAL, 10, 0);
    assert_eq!(history.topic("orders").traffic.records_per_second, Some(10.0));
}

#[test]
fn bytes_of_clients_come_from_the_gateways() {
    let remote = Some(SocketAddr::from(([127, 0, 0, 1], 9644)));
    let mut cluster = Cluster {
        gateways: vec![(None, 1000), (remote, 9000)],
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    // The second gateway has restarted since the last sample.
    cluster.gateways = vec![(None, 1500), (remote, 100)];
    cluster.run(&mut history, INTERVAL, 7, 0);
    let total = history.cluster();
    assert_eq!(total.bytes_in.now, Some(120.0));
    assert_eq!(total.bytes_out.unwrap().now, Some(240.0));
    // The growth of the logs is known without gateways.
    cluster.gateways.clear();
    cluster.run(&mut history, INTERVAL, 7, 0);
    let total = history.cluster();
    assert_eq!(total.bytes_in.now, Some(700.0));
    assert_eq!(total.bytes_out.unwrap().now, None);
}

#[test]
fn a_line_has_two_points_a_minute() {
    let mut cluster = Cluster::default();
    let mut history = begin(&cluster);
    cluster.run(&mut history, 30, 10, 0);
    cluster.run(&mut history, 30, 40, 0);
    assert_eq!(history.topic_trend("orders"), [10.0, 40.0]);
    assert_eq!(history.cluster().times, [30_000, 60_000]);
    cluster.run(&mut history, 2 * 3600, 1, 0);
    let total = history.cluster();
    assert_eq!(
        (total.times.len(), total.records_in.points.len()),
        (POINTS_MAX, POINTS_MAX)
    );
    assert_eq!(total.times[POINTS_MAX - 1] - total.times[0], 119 * 30_000);
    assert_eq!(history.topic_trend("orders").len(), POINTS_MAX);
}

#[test]
fn a_group_falls_behind_if_it_reads_slower_than_records_are_written() {
    let pace = |written, read, has_members| {
        let mut cluster = Cluster {
            ends: [1000, 0],
            committed: 500,
            has_members,
            ..Cluster::default()
        };
        let mut history = begin(&cluster);
        cluster.run(&mut history, 60, written, read);
        assert!(
            !history.group("billing").falls_behind,
            "a minute is too short to judge"
        );
        cluster.run(&mut history, 240, written, read);
        history.group("billing")
    };
    let slow = pace(100, 60, true);
    assert_eq!(
        (slow.read_per_second, slow.lag_per_second),
        (Some(60.0), Some(40.0))
    );
    assert!(slow.falls_behind);
    assert!(pace(100, 0, false).falls_behind, "without members");
    assert!(!pace(100, 100, true).falls_behind);
    let catching_up = pace(100, 101, true);
    assert_eq!(catching_up.lag_per_second, Some(-1.0));
    assert!(!catching_up.falls_behind);
}

#[test]
fn commits_every_few_seconds_are_not_lag() {
    let mut cluster = Cluster {
        has_members: true,
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    for _ in 0..100 {
        cluster.run(&mut history, INTERVAL, 100, 0);
        cluster.run(&mut history, INTERVAL, 100, 200);
        assert!(!history.group("billing").falls_behind);
    }
}

#[test]
fn skipped_records_are_not_read() {
    let mut cluster = Cluster {
        ends: [100_000, 0],
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    cluster.committed = 100_000;
    cluster.run(&mut history, INTERVAL, 0, 0);
    cluster.has_members = true;
    cluster.run(&mut history, INTERVAL, 0, 0);
    assert_eq!(history.cluster().records_out.points, [0.0]);
}

#[test]
fn the_start_of_a_failure_is_known_if_it_was_observed() {
    let mut cluster = Cluster {
        brokers_down: vec![1],
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    cluster.brokers_down.push(2);
    cluster.run(&mut history, 60, 0, 0);
    assert_eq!((history.down_since(1), history.down_since(2)), (None, Some(5000)));
    cluster.brokers_down.clear();
    cluster.run(&mut history, INTERVAL, 0, 0);
    assert_eq!(history.down_since(2), None);
}

#[test]
fn topics_have_a_number_of_records_and_a_newest_one() {
    let mut cluster = Cluster {
        ends: [100, 50],
        ..Cluster::default()
    };
    let mut history = begin(&cluster);
    let contents = |newest| {
        let topics = ["orders", "__internal"].map(Arc::from);
        Contents {
            starts: topics.clone().map(|topic| (topic, 30)).into(),
            newest,
            examined: topics.into(),
        }
    };
    assert!(!history.knows_newest_record("orders"));
    history.add_contents(contents([("orders".into(), 2000)].into()));
    assert!(history.knows_newest_record("__internal"), "it was empty");
    let records = |history: &History| {
        let TopicActivity {
            records,
            newest_record,
            ..
        } = history.topic("orders");
        (records, newest_record)
    };
    assert_eq!(records(&history), (Some(120), Some(2000)));
    cluster.run(&mut history, INTERVAL, 1, 0);
    assert_eq!(records(&history), (Some(125), Some(5000)));
    cluster.ends[1] = -1;
    cluster.run(&mut history, INTERVAL, 0, 0);
    assert_eq!(records(&history), (None, Some(5000)), "a partition has no leader");
}
