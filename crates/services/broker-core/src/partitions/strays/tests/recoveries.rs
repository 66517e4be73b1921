//! Tests what happens to logs in a recovery at feature level 10.

use super::*;

pub(super) const ALL: &[(u8, &[i32])] = &[(KEPT, &[1, 2]), (DELETED, &[1, 2]), (MOVED, &[1, 2])];

/// `ends` are the last indexes of the leaderships.
pub(super) fn with_lineage(ends: &[u64], topics: &[(u8, &[i32])], more: Option<Record>) -> Image {
    let base = image(CLUSTER, *ends.last().unwrap(), topics);
    let ends = ends
        .iter()
        .zip(1..)
        .map(|(&index, leadership)| v1::MetadataPosition { leadership, index });
    let records = [
        Record::Feature(v1::FeatureRecord {
            name: STROM_VERSION.into(),
            level: SUPPORTED_FEATURES.max,
            level_in_use: 0,
        }),
        Record::Lineage(v1::LineageRecord {
            ends: ends.collect(),
            first_index: 0,
        }),
    ];
    let records = records
        .into_iter()
        .chain(more)
        .map(|record| v1::MetadataRecord { record: Some(record) });
    Image::from_records(base.index, base.to_records().chain(records)).unwrap()
}

fn promised_broker(disk: &FaultStorage) -> RunningBroker {
    let mut broker = RunningBroker::begin(disk, 20, 0);
    broker.apply_image(with_lineage(&[20], ALL, None));
    broker
        .dir
        .store_metadata_position(broker.current.position().unwrap());
    broker.partitions.promise(1);
    broker
}

#[test]
fn without_lost_entries_a_stray_log_stays_until_its_partition_is_in_sync() {
    let disk = used_disk();
    let mut broker = promised_broker(&disk);
    let in_sync = with_lineage(&[25, RECOVERED + 1], NOW, None);
    let mut lagging = in_sync.partition(key(MOVED)).unwrap().to_record(key(MOVED));
    lagging.isr = vec![2];
    broker.apply_image(with_lineage(
        &[25, RECOVERED],
        NOW,
        Some(Record::Partition(lagging)),
    ));
    assert!(!broker.dir.keeps_strays() && !broker.partitions.context.lease().awaits_recovery());
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![MOVED]));
    broker.apply_image(in_sync);
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
}

#[test]
fn the_logs_of_lost_entries_move_to_their_own_folder_after_safe_mode() {
    let disk = used_disk();
    let mut broker = promised_broker(&disk);
    let safe_mode = Some(v1::SafeMode::default());
    let record = Record::SafeMode(v1::SafeModeRecord { safe_mode });
    broker.apply_image(with_lineage(&[15, RECOVERED], NOW, Some(record)));
    assert_eq!(on_disk(&disk), (vec![KEPT, DELETED, MOVED], vec![]));
    broker.apply_image(with_lineage(&[15, RECOVERED + 1], NOW, None));
    assert!(!broker.dir.keeps_strays());
    assert_eq!(on_disk(&disk), (vec![KEPT], vec![]));
    assert_eq!(
        Storage::list(&disk, Path::new("/data/kept-logs")).unwrap().len(),
        2
    );
}

#[test]
fn a_registration_in_a_new_timeline_keeps_strays_only_if_a_position_is_lost() {
    for has_all_positions in [false, true] {
        let broker = promised_broker(&used_disk());
        let epoch = BrokerEpoch(RECOVERED.try_into().unwrap());
        broker.dir.registered(CLUSTER, epoch, has_all_positions).unwrap();
        assert_ne!(broker.dir.keeps_strays(), has_all_positions);
    }
}

#[test]
fn a_survey_includes_stray_logs_and_logs_without_a_folder() {
    let broker = RunningBroker::begin(&used_disk(), 20, 0);
    let stored = image(CLUSTER, 15, &[(KEPT, &[1, 2]), (4, &[1, 2])]);
    let logs = broker.partitions.survey_logs(&stored, &broker.dir);
    let ends = Vec::from_iter(
        logs.iter()
            .map(|log| (log.topic.as_str(), log.bounds.unwrap().end_offset)),
    );
    assert_eq!(ends, [("t1", 1), ("t2", 1), ("t3", 1), ("t4", 0)]);
    assert!(!broker.dir.holds(key(4)));
}
