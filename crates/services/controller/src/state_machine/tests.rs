//! Tests of the state machine: updates for watchers, snapshots and invalid entries.

use strom_proto::v1::metadata_record::Record;

use super::*;

fn batch(name: &str) -> Vec<u8> {
    feature(name, 1)
}

fn feature(name: &str, level: i32) -> Vec<u8> {
    let record = Record::Feature(v1::FeatureRecord {
        name: name.into(),
        level,
        level_in_use: 0,
    });
    let batch = v1::MetadataBatch {
        records: vec![v1::MetadataRecord { record: Some(record) }],
        timestamp_ms: 0,
        previous: None,
    };
    batch.encode_to_vec()
}

fn kind(log: &MetadataLog, position: u64) -> String {
    match log.updates_since(MetadataOffset(position), 3) {
        UpdatesSince::Nothing => "nothing".into(),
        UpdatesSince::Entries(entries) => {
            let indexes: Vec<_> = entries.iter().map(|(index, _)| index.get()).collect();
            format!("{indexes:?}")
        }
        UpdatesSince::Snapshot(image) => format!("snapshot {}", image.index),
    }
}

#[test]
fn watchers_get_recent_entries_or_a_snapshot() {
    let (mut machine, log) = MetadataStateMachine::new(LogLimits::default());
    assert_eq!(kind(&log, 0), "nothing");
    for index in [3, 4, 7, 8, 9] {
        machine.apply(index, &batch(&index.to_string())).unwrap();
    }
    assert_eq!(kind(&log, 0), "snapshot 9");
    assert_eq!(kind(&log, 3), "[4, 7, 8]");
    assert_eq!(kind(&log, 5), "[7, 8, 9]");
    assert_eq!(kind(&log, 9), "nothing");
    assert_eq!(
        kind(&log, 12),
        "nothing",
        "the watcher has seen more than this controller"
    );
    let limits = LogLimits::default();
    let last = 9 + 2 * limits.recent_entries_max as u64;
    for index in 10..=last {
        machine.apply(index, &batch("x")).unwrap();
    }
    assert_eq!(kind(&log, 9), format!("snapshot {last}"));
    assert_eq!(kind(&log, last - 1), format!("[{last}]"));
    let published = log.shared.published.lock();
    assert!(published.recent.len() <= limits.recent_entries_max);
    assert!(published.recent_bytes <= limits.recent_bytes_max);
}

#[test]
fn recent_entries_take_only_the_bytes_that_their_limit_counts() {
    let limits = LogLimits {
        recent_bytes_max: 2 * batch("1").len(),
        ..LogLimits::default()
    };
    let (mut machine, log) = MetadataStateMachine::new(limits);
    for index in 1..=4 {
        machine.apply(index, &batch(&index.to_string())).unwrap();
    }
    let kept: usize = log
        .shared
        .published
        .lock()
        .recent
        .iter()
        .map(|entry| size_of_val(&*entry.batch))
        .sum();
    assert_eq!(kept, limits.recent_bytes_max);
    assert_eq!(kind(&log, 1), "snapshot 4");
    let updates = log.updates_since(MetadataOffset(2), 3);
    let sent = log.messages(&updates).map(|(_, update)| match update {
        Update::Delta(delta) => delta.batch.unwrap().encode_to_vec(),
        other => panic!("{other:?}"),
    });
    assert_eq!(sent.collect::<Vec<_>>(), [batch("3"), batch("4")]);
}

#[test]
fn a_snapshot_is_sent_in_chunks_and_the_last_is_marked() {
    let limits = LogLimits {
        chunk_bytes: 1,
        ..LogLimits::default()
    };
    let (mut machine, log) = MetadataStateMachine::new(limits);
    for index in 1..=3 {
        machine.apply(index, &batch(&index.to_string())).unwrap();
    }
    let updates = log.updates_since(MetadataOffset(0), 3);
    let parts = log.messages(&updates).map(|(index, update)| match update {
        Update::Snapshot(part) => (index.get(), part.last),
        other => panic!("{other:?}"),
    });
    assert_eq!(parts.collect::<Vec<_>>(), [(3, false), (3, false), (3, true)]);
}

#[test]
fn a_snapshot_restores_and_moves_the_floor() {
    let (mut machine, _) = MetadataStateMachine::new(LogLimits::default());
    machine.apply(3, &batch("a")).unwrap();
    let chunks = machine.snapshot();
    let (mut other, log) = MetadataStateMachine::new(LogLimits::default());
    other.restore(5, chunks).expect("restores");
    assert_eq!(log.image().features().len(), 1);
    assert_eq!(log.image().index, MetadataOffset(5));
    assert_eq!(kind(&log, 3), "snapshot 5");
    other.apply(6, &batch("b")).unwrap();
    assert_eq!(kind(&log, 5), "[6]");
    assert!(other.restore(9, vec![Bytes::from_static(b"\xff")]).is_err());
}

#[test]
fn events_keep_the_times_of_their_entries_in_a_replay_and_in_a_snapshot() {
    let (mut machine, log) = MetadataStateMachine::new(LogLimits::default());
    let cluster = Record::Cluster(v1::ClusterRecord {
        cluster_id: "c".into(),
        recovered_after: 0,
    });
    let founding = v1::MetadataBatch {
        records: vec![v1::MetadataRecord {
            record: Some(cluster),
        }],
        ..Default::default()
    };
    machine.apply(1, &founding.encode_to_vec()).unwrap();
    machine.apply(2, &feature("strom.version", 9)).unwrap();
    let (mut other, restored) = MetadataStateMachine::new(LogLimits::default());
    other.restore(2, machine.snapshot()).unwrap();
    for log in [log, restored] {
        let [event] = log.events(WallMs(7_000)).try_into().unwrap();
        assert_eq!(
            event.text,
            "the feature level strom.version changed from its default to 9"
        );
        assert_eq!(event.ms_ago, 7_000);
    }
}

#[test]
fn a_reported_event_is_stored_once_whatever_the_clock_of_its_broker_shows() {
    let entry = |timestamp_ms: i64, records| {
        let events = vec![v1::ClusterEvent {
            kind: v1::cluster_event::Kind::DroppedRecords.into(),
            time_ms: 900_000,
            ms_ago: (timestamp_ms - 1_000).unsigned_abs(),
            partitions: [(0, records)].into(),
            ..Default::default()
        }];
        let record = Some(Record::ReportedEvents(v1::ReportedEventsRecord { events }));
        let batch = v1::MetadataBatch {
            records: vec![v1::MetadataRecord { record }],
            timestamp_ms,
            previous: None,
        };
        batch.encode_to_vec()
    };
    let (mut machine, _) = MetadataStateMachine::new(LogLimits::default());
    machine.apply(1, &entry(2_000, 3)).unwrap();
    let (mut restored, log) = MetadataStateMachine::new(LogLimits::default());
    restored.restore(1, machine.snapshot()).unwrap();
    for (index, records) in [(2, 3), (3, 5)] {
        let [event] = log.events(WallMs(7_000)).try_into().unwrap();
        assert_eq!((event.ms_ago, event.partitions[&0]), (6_000, records));
        restored.apply(index, &entry(4_000, 5)).unwrap();
    }
}

#[test]
fn an_invalid_entry_is_rejected_and_not_published() {
    let empty_record = v1::MetadataBatch {
        records: vec![v1::MetadataRecord { record: None }],
        timestamp_ms: 0,
        previous: None,
    };
    for bad in [&b"\xff\xff"[..], &empty_record.encode_to_vec()] {
        let (mut machine, log) = MetadataStateMachine::new(LogLimits::default());
        machine.apply(1, &batch("a")).unwrap();
        machine.apply(2, bad).unwrap_err();
        assert_eq!(log.image().index, MetadataOffset(1));
        assert_eq!(kind(&log, 0), "snapshot 1");
    }
}

#[test]
fn a_lower_feature_level_needs_a_snapshot() {
    let (mut machine, _) = MetadataStateMachine::new(LogLimits::default());
    for (index, level, needed_at) in [(2, 7, 0), (3, 8, 0), (4, 7, 4), (5, 7, 4), (6, 8, 4)] {
        machine.apply(index, &feature("strom.version", level)).unwrap();
        assert_eq!(machine.snapshot_needed_at(), needed_at, "after entry {index}");
    }
}
