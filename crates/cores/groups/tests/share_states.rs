//! Share groups after a compaction of their log, and after the deletion of topics.

use std::time::Duration;

use strom_groups::{
    Config, DeletedTopic, DeliveryState, Effect, Event, Record, ShareGroupHeartbeat, ShareGroupRecord,
    ShareGroupRequest, ShareOffset, SharePartitionState, ShareStateBatch,
};
use strom_types::{ErrorCode, LeaderEpoch, TopicIdPartition};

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
    let heartbeat = ShareGroupHeartbeat {
        member_id: "m".to_owned(),
        member_epoch,
        client_host: host.to_owned(),
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".to_owned()]),
        ..ShareGroupHeartbeat::default()
    };
    send(shell, ShareGroupRequest::Heartbeat(heartbeat));
}

fn send(shell: &mut Shell, action: ShareGroupRequest) {
    let request = shell.request();
    shell.step(Event::ShareGroup {
        request,
        group_id: "g".to_owned(),
        action,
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

/// Writes a state in which the records from `first_offset` to 9 wait for their dead letters.
fn write_waiting(shell: &mut Shell, partition: TopicIdPartition, first_offset: i64) {
    let mut records = shell.log.iter().rev().filter_map(share_record);
    let latest = records.find_map(|record| match record {
        ShareGroupRecord::Partition { value, .. } => value.as_deref(),
        _ => None,
    });
    let state = SharePartitionState {
        start_offset: first_offset,
        batches: vec![ShareStateBatch {
            first_offset,
            last_offset: 9,
            state: DeliveryState::Archiving,
            delivery_count: 1,
        }],
        ..*latest.expect("a leader has read the state")
    };
    send(shell, ShareGroupRequest::WriteStates(vec![(partition, state)]));
}

#[test]
fn each_change_that_drops_waiting_dead_letters_reports_them() {
    let reset = |start_offset| {
        ShareGroupRequest::AlterOffsets(vec![ShareOffset {
            topic: "t".to_owned(),
            partition: 0,
            start_offset,
            batches: Vec::new(),
        }])
    };
    for (change, expected) in [
        ("rewind", 0),
        ("skip", 2),
        ("offsets", 5),
        ("group", 5),
        ("topic", 5),
    ] {
        let (mut shell, cluster) = with_group();
        let partition = cluster.partition("t", 0);
        send(
            &mut shell,
            ShareGroupRequest::ReadStates(vec![(partition, LeaderEpoch(0))]),
        );
        write_waiting(&mut shell, partition, 0);
        write_waiting(&mut shell, partition, 5);
        heartbeat(&mut shell, -1, "/host");
        let offsets = shell
            .coordinator
            .describe_share_offsets("g")
            .expect("a share group");
        assert_eq!(offsets[0].archiving_count, 5);
        match change {
            "rewind" => send(&mut shell, reset(0)),
            "skip" => send(&mut shell, reset(7)),
            "offsets" => send(&mut shell, ShareGroupRequest::DeleteOffsets(vec!["t".to_owned()])),
            "group" => {
                let request = shell.request();
                shell.step(Event::DeleteGroups(request, vec!["g".to_owned()]));
            }
            _ => shell.step(Event::TopicsDeleted(vec![DeletedTopic {
                id: partition.topic_id,
                name: "t".to_owned(),
            }])),
        }
        shell.append_all();
        let dropped = shell.effects.iter().map(|effect| match effect {
            Effect::DeadLettersDropped { records, .. } => *records,
            _ => 0,
        });
        assert_eq!(dropped.sum::<u64>(), expected, "{change}");
    }
}
