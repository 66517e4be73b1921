//! Large consumer groups must become stable within a few rounds, and the work must not grow with the square of the
//! number of members.

use std::collections::BTreeSet;
use std::time::Duration;

use strom_groups::{
    Config, ConsumerGroupHeartbeat, Event, Reply, ShareGroupHeartbeat, ShareGroupRequest,
    StreamsGroupHeartbeat, StreamsTask, TaskRole,
};
use strom_types::{ErrorCode, TopicIdPartition};

use crate::harness::consumer::Cluster;
use crate::harness::{Shell, streams};

struct Consumer {
    member_id: String,
    epoch: i32,
    owned: Vec<TopicIdPartition>,
    has_news: bool,
}

/// Seconds until every member has its partitions, and the number of records written.
fn settle(members: usize, topics: usize, partitions: usize) -> (u32, usize) {
    let mut shell = Shell::new(Config::default());
    let mut cluster = Cluster::default();
    for topic in 0..topics {
        cluster.set(&format!("t{topic}"), partitions / topics, &[]);
    }
    shell.topics = cluster.topics.clone();
    shell.tell_topics(&[]);
    let names: Vec<String> = (0..topics).map(|topic| format!("t{topic}")).collect();
    let consumers = (0..members).map(|index| Consumer {
        member_id: format!("m{index:04}"),
        epoch: 0,
        owned: Vec::new(),
        has_news: true,
    });
    let mut consumers: Vec<Consumer> = consumers.collect();
    for second in 0..120 {
        for consumer in &mut consumers {
            let request = shell.request();
            let is_joining = consumer.epoch == 0;
            let heartbeat = ConsumerGroupHeartbeat {
                group_id: "g".to_owned(),
                member_id: consumer.member_id.clone(),
                member_epoch: consumer.epoch,
                rebalance_timeout_ms: if is_joining { 60_000 } else { -1 },
                subscribed_topic_names: is_joining.then(|| names.clone()),
                owned_partitions: consumer.has_news.then(|| consumer.owned.clone()),
                ..ConsumerGroupHeartbeat::default()
            };
            shell.step(Event::ConsumerGroupHeartbeat(request, heartbeat));
        }
        // The log commits the appends of the last round.
        shell.append_all();
        let mut has_changed = false;
        for (consumer, (_, reply)) in consumers.iter_mut().zip(sorted(&mut shell)) {
            let Reply::ConsumerGroupHeartbeat(reply) = reply else {
                panic!("{reply:?}");
            };
            assert_eq!(reply.error, ErrorCode::None, "{:?}", reply.error_message);
            has_changed |= reply.member_epoch != consumer.epoch || reply.assignment.is_some();
            consumer.epoch = reply.member_epoch;
            consumer.has_news = reply.assignment.is_some();
            consumer.owned = reply
                .assignment
                .unwrap_or_else(|| std::mem::take(&mut consumer.owned));
        }
        let all: BTreeSet<_> = consumers.iter().flat_map(|consumer| &consumer.owned).collect();
        if !has_changed && all.len() == partitions {
            let most = consumers.iter().map(|consumer| consumer.owned.len()).max();
            assert_eq!(most, Some(partitions.div_ceil(members)));
            return (second, shell.log.len());
        }
        shell.advance(Duration::from_secs(1));
    }
    panic!("{members} members on {partitions} partitions do not come to rest");
}

fn sorted(shell: &mut Shell) -> Vec<(strom_groups::RequestId, Reply)> {
    let mut replies = std::mem::take(&mut shell.replies);
    replies.sort_by_key(|(request, _)| *request);
    shell.effects.clear();
    replies
}

#[test]
fn ten_members_on_a_hundred_partitions() {
    let (seconds, records) = settle(10, 1, 100);
    assert!(seconds <= 6 && records <= 150, "{seconds} s, {records} records");
}

#[test]
fn a_thousand_members_on_ten_thousand_partitions() {
    let (seconds, records) = settle(1_000, 100, 10_000);
    assert!(
        seconds <= 6 && records <= 15_000,
        "{seconds} s, {records} records"
    );
}

/// Share groups may have more members than partitions.
#[test]
fn a_thousand_members_share_ten_partitions() {
    let mut config = Config::default();
    config.share.max_size = 1_000;
    let mut shell = Shell::new(config);
    let mut cluster = Cluster::default();
    cluster.set("t", 10, &[]);
    shell.topics = cluster.topics.clone();
    shell.tell_topics(&[]);
    let mut epochs = vec![0; 1_000];
    let mut assigned = vec![Vec::new(); 1_000];
    for _ in 0..4 {
        for (index, epoch) in epochs.iter().enumerate() {
            let heartbeat = ShareGroupHeartbeat {
                member_id: format!("m{index:04}"),
                member_epoch: *epoch,
                subscribed_topic_names: (*epoch == 0).then(|| vec!["t".to_owned()]),
                ..ShareGroupHeartbeat::default()
            };
            let request = shell.request();
            shell.step(Event::ShareGroup {
                request,
                group_id: "g".to_owned(),
                action: ShareGroupRequest::Heartbeat(heartbeat),
            });
        }
        shell.append_all();
        for (index, (_, reply)) in sorted(&mut shell).into_iter().enumerate() {
            let Reply::ConsumerGroupHeartbeat(reply) = reply else {
                panic!("{reply:?}");
            };
            assert_eq!(reply.error, ErrorCode::None, "{:?}", reply.error_message);
            epochs[index] = reply.member_epoch;
            assigned[index] = reply
                .assignment
                .unwrap_or_else(|| std::mem::take(&mut assigned[index]));
        }
        shell.advance(Duration::from_secs(2));
    }
    for partition in (0..10).map(|number| cluster.partition("t", number)) {
        let readers = assigned.iter().filter(|assigned| assigned.contains(&partition));
        assert_eq!(readers.count(), 100);
    }
    assert!(assigned.iter().all(|assigned| assigned.len() == 1));
    assert!(shell.log.len() <= 7_000, "{} records", shell.log.len());
}

/// Each task has state and a standby replica.
#[test]
fn a_thousand_threads_run_ten_thousand_tasks() {
    let mut config = Config::default();
    config.streams.standby_replicas.default = 1;
    let mut shell = Shell::new(config);
    let mut cluster = Cluster::default();
    ["t", "c"]
        .iter()
        .for_each(|topic| cluster.set(topic, 10_000, &[]));
    shell.topics = cluster.topics.clone();
    shell.tell_topics(&[]);
    let mut epochs = vec![0; 1_000];
    let mut tasks: Vec<BTreeSet<StreamsTask>> = vec![BTreeSet::new(); 1_000];
    for _ in 0..6 {
        for (index, epoch) in epochs.iter().enumerate() {
            let is_joining = *epoch == 0;
            let heartbeat = StreamsGroupHeartbeat {
                group_id: "g".to_owned(),
                member_id: format!("m{index:04}"),
                member_epoch: *epoch,
                rebalance_timeout_ms: if is_joining { 60_000 } else { -1 },
                topology: is_joining.then(|| streams::topology("0:t+c", 0)),
                owned_tasks: Some(tasks[index].clone()),
                process_id: is_joining.then(|| format!("p{}", index / 4)),
                ..StreamsGroupHeartbeat::default()
            };
            let request = shell.request();
            shell.step(Event::StreamsGroupHeartbeat(request, Box::new(heartbeat)));
        }
        shell.append_all();
        for (index, (_, reply)) in sorted(&mut shell).into_iter().enumerate() {
            let Reply::StreamsGroupHeartbeat(reply) = reply else {
                panic!("{reply:?}");
            };
            assert_eq!(reply.error, ErrorCode::None, "{:?}", reply.error_message);
            epochs[index] = reply.member_epoch;
            if let Some(new) = reply.tasks {
                tasks[index] = new.into_iter().collect();
            }
        }
        shell.advance(Duration::from_secs(2));
    }
    let of =
        |role| move |tasks: &BTreeSet<StreamsTask>| tasks.iter().filter(|task| task.role == role).count();
    assert!(tasks.iter().map(of(TaskRole::Active)).all(|count| count == 10));
    assert_eq!(tasks.iter().map(of(TaskRole::Standby)).sum::<usize>(), 10_000);
    assert!(shell.log.len() <= 7_000, "{} records", shell.log.len());
}
