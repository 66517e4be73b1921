//! Offsets of topic `t` while it is deleted, created again, and restored from the trash.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use strom_groups::{
    Config, EndTransaction, Event, OffsetCommit, OffsetCommitPartition, OffsetDelete, Producer, Record,
    Reply, RequestId, RequestedOffset, ShareGroupHeartbeat, ShareGroupRecord, ShareGroupRequest, Topic,
    TopicPartition, TrashedTopic, TxnOffsetCommit,
};
use strom_types::{ErrorCode, ExpiryHold, LeaderEpoch, ProducerEpoch, ProducerId, TopicId};

use crate::harness::{LogEntry, Shell};

const WAIT: ErrorCode = ErrorCode::CoordinatorLoadInProgress;
const EXPIRY_CHECK: Duration = Duration::from_secs(600);

fn id(number: u8) -> TopicId {
    TopicId::from_bytes([number; 16])
}

/// Sets the id of `t`, and the ids in the trash with those of their restored topics. 0 = none.
fn set_topics(shell: &mut Shell, live: u8, trash: &[(u8, u8)]) {
    shell.topics.remove("t");
    if live != 0 {
        shell.topics.insert(Topic {
            id: id(live),
            name: Arc::from("t"),
            racks: vec![Arc::from([])],
        });
    }
    let trash = trash.iter().map(|&(deleted, restored)| {
        let topic = TrashedTopic {
            name: Arc::from("t"),
            restored_id: Some(id(restored)).filter(|id| !id.is_zero()),
        };
        (id(deleted), topic)
    });
    shell.topics.set_trash(trash.collect());
}

fn begin_change(shell: &mut Shell, live: u8, trash: &[(u8, u8)]) {
    set_topics(shell, live, trash);
    shell.tell_topics(&["t"]);
}

fn change(shell: &mut Shell, live: u8, trash: &[(u8, u8)]) {
    begin_change(shell, live, trash);
    shell.append_all();
}

fn commit_request(topic: u8, offset: i64) -> OffsetCommit {
    OffsetCommit {
        group_id: "g".to_owned(),
        generation: -1,
        retention_ms: -1,
        partitions: vec![OffsetCommitPartition {
            topic: "t".to_owned(),
            topic_id: id(topic),
            partition: 0,
            offset,
            leader_epoch: LeaderEpoch(3),
            metadata: "note".to_owned(),
        }],
        ..OffsetCommit::default()
    }
}

fn commit(shell: &mut Shell, topic: u8, offset: i64) -> RequestId {
    let request = shell.request();
    shell.step(Event::OffsetCommit(request, commit_request(topic, offset)));
    request
}

fn fetch(shell: &Shell, topic: u8) -> Result<i64, ErrorCode> {
    let wanted = RequestedOffset {
        topic: "t".to_owned(),
        topic_id: id(topic),
        partition: 0,
    };
    Ok(shell.coordinator.fetch_offsets("g", &[wanted], false)?[0].offset)
}

/// Whether the offsets of topic 1 are restorable, and whether they are restored.
fn report(shell: &Shell) -> Vec<(bool, bool)> {
    let groups = shell.coordinator.trashed_groups(&BTreeSet::from([id(1)]));
    groups
        .iter()
        .map(|group| (group.is_restorable, group.is_restored))
        .collect()
}

fn advance(shell: &mut Shell, by: Duration) {
    shell.advance(by);
    shell.append_all();
}

fn last_record(shell: &Shell) -> &Record {
    match shell.log.last() {
        Some(LogEntry::Record(record)) => record,
        other => panic!("{other:?}"),
    }
}

/// Group `g` has committed offset 7 of topic 1.
fn with_offset() -> Shell {
    let mut shell = Shell::new(Config::default());
    change(&mut shell, 1, &[]);
    commit(&mut shell, 1, 7);
    shell.append_all();
    shell
}

#[test]
fn offsets_return_to_a_group_that_has_expired() {
    // Some stored offsets have no topic id.
    for committed_id in [1, 0] {
        let mut shell = with_offset();
        commit(&mut shell, committed_id, 8);
        shell.append_all();
        let before = shell.coordinator.fetch_all_offsets("g", false);
        change(&mut shell, 0, &[(1, 0)]);
        assert!(matches!(last_record(&shell), Record::OffsetTombstone { .. }));
        assert_eq!(fetch(&shell, 0), Ok(-1));
        advance(&mut shell, Duration::from_secs(8 * 86_400));
        assert!(matches!(last_record(&shell), Record::GroupTombstone { .. }));
        shell.reload();
        assert_eq!(report(&shell), [(true, false)]);
        change(&mut shell, 2, &[(1, 2)]);
        advance(&mut shell, EXPIRY_CHECK);
        assert_eq!(shell.coordinator.fetch_all_offsets("g", false), before);
        assert_eq!(report(&shell), [(true, true)]);
    }
}

#[test]
fn fetches_wait_for_the_offset_through_failed_appends_and_failovers() {
    let histories: [&[(u8, u8)]; 2] = [&[(1, 3)], &[(1, 2), (2, 3)]];
    for trash in histories {
        let mut shell = with_offset();
        set_topics(&mut shell, 3, trash);
        shell.reload();
        while shell.fail_one(ErrorCode::NotEnoughReplicas) {
            assert_eq!((fetch(&shell, 3), fetch(&shell, 0)), (Err(WAIT), Err(WAIT)));
            shell.advance(Duration::from_secs(1));
            assert!(shell.append_one());
            shell.reload();
        }
        assert_eq!(fetch(&shell, 3), Ok(7));
    }
}

#[test]
fn a_topic_that_was_created_in_between_has_its_own_offsets() {
    let mut shell = with_offset();
    begin_change(&mut shell, 2, &[(1, 0)]);
    assert_eq!(fetch(&shell, 2), Ok(-1));
    assert!(shell.fail_one(ErrorCode::NotEnoughReplicas));
    let early = commit(&mut shell, 2, 1);
    assert!(matches!(shell.reply(early), Some(Reply::OffsetCommit(errors)) if *errors == [WAIT]));
    advance(&mut shell, Duration::from_secs(1));
    commit(&mut shell, 2, 1);
    change(&mut shell, 0, &[(1, 0), (2, 0)]);
    // The gateway sees the restore first.
    assert_eq!(fetch(&shell, 3), Err(WAIT));
    change(&mut shell, 3, &[(1, 3), (2, 0)]);
    assert_eq!(fetch(&shell, 3), Ok(7));
    change(&mut shell, 4, &[(1, 3), (2, 4), (3, 0)]);
    assert_eq!(fetch(&shell, 4), Ok(1));
}

#[test]
fn each_restore_commits_once_and_never_over_a_newer_commit() {
    let mut shell = with_offset();
    change(&mut shell, 0, &[(1, 0)]);
    commit(&mut shell, 2, 9);
    change(&mut shell, 2, &[(1, 2)]);
    assert_eq!(fetch(&shell, 2), Ok(9));
    let delete = OffsetDelete {
        group_id: "g".to_owned(),
        partitions: vec![TopicPartition {
            topic: "t".to_owned(),
            partition: 0,
        }],
    };
    let request = shell.request();
    shell.step(Event::OffsetDelete(request, delete));
    shell.append_all();
    shell.reload();
    shell.append_all();
    assert_eq!(fetch(&shell, 2), Ok(-1));
    change(&mut shell, 3, &[(1, 3)]);
    assert_eq!(fetch(&shell, 3), Ok(7));
}

#[test]
fn a_transaction_that_is_open_at_the_deletion_decides_the_offset() {
    for (committed, expected) in [(true, 9), (false, 7)] {
        let mut shell = with_offset();
        let producer = Producer {
            id: ProducerId(1),
            epoch: ProducerEpoch(0),
        };
        let txn = TxnOffsetCommit {
            producer,
            guard: shell.coordinator.begin_verification(producer),
            commit: commit_request(1, 9),
        };
        let request = shell.request();
        shell.step(Event::TxnOffsetCommit(request, txn));
        change(&mut shell, 0, &[(1, 0)]);
        assert_eq!(fetch(&shell, 0), Ok(-1));
        assert!(shell.coordinator.fetch_all_offsets("g", false).is_empty());
        change(&mut shell, 3, &[(1, 0)]);
        assert!(shell.coordinator.fetch_all_offsets("g", true).is_empty());
        change(&mut shell, 2, &[(1, 2)]);
        assert_eq!(fetch(&shell, 2), Err(WAIT));
        let marker = EndTransaction {
            producer,
            committed,
            coordinator_epoch: 0,
            transaction_version: 1,
        };
        let request = shell.request();
        shell.step(Event::EndTransaction(request, marker));
        shell.append_all();
        assert_eq!(fetch(&shell, 2), Ok(expected));
    }
}

#[test]
fn a_purge_deletes_the_offsets_that_have_not_moved_yet() {
    let mut shell = with_offset();
    begin_change(&mut shell, 0, &[(1, 0)]);
    assert!(shell.fail_one(ErrorCode::NotEnoughReplicas));
    change(&mut shell, 0, &[]);
    assert_eq!(fetch(&shell, 0), Ok(-1));
}

#[test]
fn a_deleted_group_does_not_return() {
    for is_copied in [false, true] {
        let mut shell = with_offset();
        begin_change(&mut shell, 0, &[(1, 0)]);
        if is_copied {
            shell.append_all();
        }
        let request = shell.request();
        shell.step(Event::DeleteGroups(request, vec!["g".to_owned()]));
        change(&mut shell, 2, &[(1, 2)]);
        assert_eq!(fetch(&shell, 2), Ok(-1));
        assert!(report(&shell).is_empty());
    }
}

#[test]
fn copies_leave_the_trash_with_their_topic_except_in_safe_mode() {
    let mut shell = with_offset();
    change(&mut shell, 0, &[(1, 0)]);
    change(&mut shell, 0, &[]);
    shell.coordinator.hold_expiry(ExpiryHold::All);
    advance(&mut shell, EXPIRY_CHECK);
    assert_eq!(report(&shell), [(false, false)]);
    shell.coordinator.hold_expiry(ExpiryHold::None);
    advance(&mut shell, EXPIRY_CHECK);
    shell.reload();
    assert!(report(&shell).is_empty());
}

#[test]
fn share_groups_lose_their_states_and_are_reported() {
    let mut shell = Shell::new(Config::default());
    change(&mut shell, 1, &[]);
    let request = shell.request();
    shell.step(Event::ShareGroup {
        request,
        group_id: "g".to_owned(),
        action: ShareGroupRequest::Heartbeat(ShareGroupHeartbeat {
            member_id: "m".to_owned(),
            subscribed_topic_names: Some(vec!["t".to_owned()]),
            ..ShareGroupHeartbeat::default()
        }),
    });
    shell.append_all();
    change(&mut shell, 2, &[(1, 2)]);
    let is_tombstone = |entry: &LogEntry| match entry {
        LogEntry::Record(Record::ShareGroup { record, .. }) => {
            matches!(record, ShareGroupRecord::Partition { value: None, .. })
        }
        _ => false,
    };
    assert!(shell.log.iter().any(is_tombstone));
    shell.reload();
    assert_eq!(report(&shell), [(false, false)]);
}
