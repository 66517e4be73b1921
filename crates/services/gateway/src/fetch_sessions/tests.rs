//! Tests of incremental fetch sessions.

use bytes::Bytes;
use strom_kafka_codec::messages::fetch_request::{FetchTopic, ForgottenTopic};

use super::cache::EVICTABLE_AFTER;
use super::*;

fn request(id: i32, epoch: i32, partitions: &[i32]) -> FetchRequest {
    let fetch = |&partition: &i32| FetchPartition {
        partition,
        ..Default::default()
    };
    let topics = vec![FetchTopic {
        topic: "t".into(),
        partitions: partitions.iter().map(fetch).collect(),
        ..Default::default()
    }];
    FetchRequest {
        session_id: id,
        session_epoch: epoch,
        topics: if partitions.is_empty() { vec![] } else { topics },
        ..Default::default()
    }
}

fn partitions(fetch: &SessionFetch) -> Vec<i32> {
    fetch
        .requested
        .iter()
        .map(|wanted| wanted.key.partition)
        .collect()
}

fn reply(fetch: &SessionFetch, with_data: &[i32]) -> Vec<(NamedPartition, PartitionData)> {
    let data = |wanted: &RequestedPartition| PartitionData {
        partition_index: wanted.key.partition,
        records: Some(if with_data.contains(&wanted.key.partition) {
            Bytes::from_static(b"x")
        } else {
            Bytes::new()
        }),
        ..Default::default()
    };
    fetch
        .requested
        .iter()
        .map(|wanted| (wanted.key.clone(), data(wanted)))
        .collect()
}

#[test]
fn incremental_replies_list_changes_and_rotate_partitions() {
    let sessions = FetchSessions::new(10, usize::MAX);
    let full = sessions
        .begin(Mono(0), 12, request(0, 0, &[0, 1, 2]), || 1)
        .unwrap();
    assert!(full.session_id > 0);
    assert_eq!(
        sessions.filter(&full, reply(&full, &[])).len(),
        3,
        "a full reply lists all partitions"
    );
    let next = sessions
        .begin(Mono(0), 12, request(full.session_id, 1, &[]), || 1)
        .unwrap();
    assert_eq!(partitions(&next), [0, 1, 2]);
    let news = sessions.filter(&next, reply(&next, &[1]));
    assert_eq!(news.iter().map(|(key, _)| key.partition).collect::<Vec<_>>(), [1]);
    let mut forget = request(full.session_id, 2, &[]);
    forget.forgotten_topics_data = vec![ForgottenTopic {
        topic: "t".into(),
        partitions: vec![0],
        ..Default::default()
    }];
    let next = sessions.begin(Mono(0), 12, forget, || 1).unwrap();
    assert_eq!(
        partitions(&next),
        [2, 1],
        "it starts after the partition that last returned records"
    );
}

/// With read_committed, the last stable offset limits a consumer, not the high watermark.
#[test]
fn a_new_last_stable_offset_is_a_change() {
    let sessions = FetchSessions::new(10, usize::MAX);
    let full = sessions.begin(Mono(0), 12, request(0, 0, &[0, 1]), || 1).unwrap();
    sessions.filter(&full, reply(&full, &[]));
    let next = sessions
        .begin(Mono(0), 12, request(full.session_id, 1, &[]), || 1)
        .unwrap();
    let mut replies = reply(&next, &[]);
    replies[1].1.last_stable_offset = 5;
    let news = sessions.filter(&next, replies);
    assert_eq!(news.iter().map(|(key, _)| key.partition).collect::<Vec<_>>(), [1]);
}

#[test]
fn wrong_session_ids_epochs_and_topic_keys_are_refused() {
    let sessions = FetchSessions::new(10, usize::MAX);
    let id = sessions
        .begin(Mono(0), 12, request(0, 0, &[0]), || 1)
        .unwrap()
        .session_id;
    let refused = |version, id, epoch| {
        sessions
            .begin(Mono(0), version, request(id, epoch, &[]), || 1)
            .unwrap_err()
    };
    assert_eq!(refused(12, id ^ 1, 1), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(refused(12, id, 5), ErrorCode::InvalidFetchSessionEpoch);
    assert_eq!(refused(13, id, 1), ErrorCode::FetchSessionTopicIdError);
    let closed = sessions
        .begin(Mono(0), 12, request(id, FINAL_EPOCH, &[0]), || 1)
        .unwrap();
    assert_eq!(closed.session_id, NO_SESSION);
    assert_eq!(sessions.len(), 0);
}

#[test]
fn new_sessions_replace_idle_ones() {
    let sessions = FetchSessions::new(1, usize::MAX);
    let first = sessions.begin(Mono(0), 12, request(0, 0, &[0]), || 1).unwrap();
    assert_ne!(first.session_id, NO_SESSION);
    let second = sessions.begin(Mono(1), 12, request(0, 0, &[0]), || 1).unwrap();
    assert_eq!(second.session_id, NO_SESSION, "the only slot is in use");
    let later = Mono(0) + EVICTABLE_AFTER;
    assert_ne!(
        sessions
            .begin(later, 12, request(0, 0, &[0]), || 1)
            .unwrap()
            .session_id,
        NO_SESSION
    );
    assert_eq!(sessions.len(), 1);
}

#[test]
fn each_broker_adds_its_slots() {
    let sessions = FetchSessions::new(50, usize::MAX);
    for _ in 0..2_000 {
        sessions.begin(Mono(0), 12, request(0, 0, &[0]), || 30).unwrap();
    }
    assert_eq!(sessions.len(), 1_500);
}

#[test]
fn sessions_stay_within_their_memory() {
    let sessions = FetchSessions::new(10, SESSION_BYTES + 2 * (ENTRY_BYTES + "t".len()));
    let begin = |id, epoch, partitions: &[i32]| {
        let fetch = sessions.begin(Mono(0), 12, request(id, epoch, partitions), || 1);
        fetch.map(|fetch| fetch.session_id)
    };
    assert_eq!(begin(0, 0, &[0, 1, 2]), Ok(NO_SESSION));
    let id = begin(0, 0, &[0]).unwrap();
    assert_eq!(begin(0, 0, &[0]), Ok(NO_SESSION));
    assert_eq!(begin(id, 1, &[0, 1]), Ok(id));
    assert_eq!(begin(id, 2, &[2]), Err(ErrorCode::FetchSessionIdNotFound));
    assert_ne!(begin(0, 0, &[0, 1]), Ok(NO_SESSION), "its memory is free again");
}
