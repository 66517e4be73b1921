//! Share groups after a compaction of their log, and after the deletion of topics.

use std::time::Duration;

use strom_groups::{
    Config, DeletedTopic, Event, Record, ShareGroupHeartbeat, ShareGroupRecord, ShareGroupRequest,
};
use strom_types::{ErrorCode, TopicIdPartition};

use crate::harness::consumer::Cluster;
use crate::harness::{LogEntry, Shell, share};

/// A coordinator with share group `g`, whose only member reads topic `t`.
fn with_group() -> (Shell, Cluster) {
    let mut shell = Shell::new(Config::default());
    let mut cluster = Cluster::default();
    cluster.set("t", 2, &[]);
    shell.topics = cluster.topics.clone();
    shell.tell_topics(&[]);
    heartbeat(&mut shell, 0, "/host");
    (shell, cluster)
}

fn heartbeat(shell: &mut Shell, member_epoch: i32, host: &str) {
    let request = shell.request();
    let heartbeat = ShareGroupHeartbeat {
        member_id: "m".to_owned(),
        member_epoch,
        client_host: host.to_owned(),
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".to_owned()]),
        ..ShareGroupHeartbeat::default()
    };
    shell.step(Event::ShareGroup {
        request,
        group_id: "g".to_owned(),
        action: ShareGroupRequest::Heartbeat(heartbeat),
    });
    shell.append_all();
}

fn share_record(entry: &LogEntry) -> Option<&ShareGroupRecord> {
    match entry {
        LogEntry::Record(Record::ShareGroup { record, .. }) => Some(record),
        _ => None,
    }
}

fn is_member(entry: &LogEntry) -> bool {
    matches!(share_record(entry), Some(ShareGroupRecord::Member { .. }))
}

/// Whether the log contains a delivery state of the partition.
fn has_state(shell: &Shell, wanted: TopicIdPartition) -> bool {
    let records = shell.log.iter().rev().filter_map(share_record);
    let mut states = records.filter_map(|record| match record {
        ShareGroupRecord::Partition { partition, value } if *partition == wanted => Some(value.is_some()),
        _ => None,
    });
    states.next() == Some(true)
}

#[test]
fn members_keep_their_partitions_after_compaction() {
    let (mut shell, _) = with_group();
    // The member's own record is written again, after those of its assignment.
    heartbeat(&mut shell, 1, "/other");
    let before = share::describe(&shell.coordinator, "g");
    let outdated = shell.log.iter().position(is_member).expect("the first record");
    shell.log.remove(outdated);
    assert!(shell.log.iter().any(is_member));
    shell.reload();
    assert_eq!(share::describe(&shell.coordinator, "g"), before);
}

#[test]
fn states_of_deleted_topics_are_deleted_later_if_that_has_failed() {
    for is_lost in [false, true] {
        let (mut shell, mut cluster) = with_group();
        let partition = cluster.partition("t", 0);
        cluster.set("t", 0, &[]);
        shell.topics = cluster.topics;
        if is_lost {
            shell.step(Event::TopicsLost);
        } else {
            shell.step(Event::TopicsDeleted(vec![DeletedTopic {
                id: partition.topic_id,
                name: "t".to_owned(),
            }]));
            assert!(shell.fail_one(ErrorCode::NotEnoughReplicas));
        }
        shell.tell_topics(&["t"]);
        shell.append_all();
        assert!(has_state(&shell, partition));
        shell.advance(Duration::from_secs(3_600));
        shell.append_all();
        assert_eq!(has_state(&shell, partition), is_lost);
    }
}
