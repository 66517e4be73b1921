//! Uploads for backups, and segments that only restore points need.

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);
const NEXT_POINT: MetadataOffset = MetadataOffset(51);

/// All restore points below `oldest` are deleted.
fn with_backups(mode: RemoteMode, oldest: u64) -> Event {
    with_oldest_start(mode, oldest, Offset::MAX)
}

fn with_oldest_start(mode: RemoteMode, oldest: u64, oldest_start: Offset) -> Event {
    Event::ConfigChanged(Config {
        is_backed_up: true,
        needed: NeededSegments {
            oldest: MetadataOffset(oldest),
            oldest_start,
            end: Offset::MAX,
        },
        ..config(mode)
    })
}

fn led(mode: RemoteMode, local: LocalLog, manifest: Option<Manifest>) -> (Bench, Vec<Effect>) {
    let mut bench = Bench::new(mode, local);
    assert_eq!(bench.step(with_backups(mode, 0)), [Effect::ReadManifest]);
    let effects = bench.step(Event::ManifestRead(manifest));
    assert!(bench.log.is_ready());
    (bench, effects)
}

/// Reports the manifest that the effects contain as written.
fn write(bench: &mut Bench, effects: &[Effect]) -> Arc<Manifest> {
    let manifest = written(effects).expect("a manifest");
    bench.step(Event::ManifestWritten);
    manifest
}

#[test]
fn stable_records_of_the_active_segment_are_uploaded_each_hour() {
    let (mut bench, effects) = led(RemoteMode::BackedUp, local(0, 10), None);
    assert_eq!(upload_ranges(&effects), [(0, 10)]);
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    assert_eq!(upload_ranges(&effects), []);
    write(&mut bench, &effects);
    assert!(!bench.log.wants_open_records(bench.at.now, 15));
    let effects = bench.pass(HOUR);
    assert_eq!(upload_ranges(&effects), [(10, 15)]);
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    write(&mut bench, &effects);
    bench.pass(HOUR);
    assert!(!bench.log.wants_open_records(bench.at.now, 15), "nothing is new");
    assert!(bench.log.wants_open_records(bench.at.now, 16));
}

#[test]
fn a_topic_that_is_not_tiered_has_only_local_records() {
    let (mut bench, effects) = led(RemoteMode::BackedUp, local(0, 30), Some(manifest(&[(0, 30)])));
    write(&mut bench, &effects);
    let effects = bench.step(Event::LogChanged(local(20, 30)));
    let manifest = write(&mut bench, &effects);
    assert_eq!((manifest.log_start, manifest.segments.len()), (20, 1));
    let retired: Vec<_> = manifest
        .retired
        .iter()
        .map(|one| one.segment.id.base_offset)
        .collect();
    assert_eq!(retired, [0, 10]);
    bench.pass_second();
    assert_eq!(
        [5, 30, 31].map(|from| bench.log.segments_reach(from, NEXT_POINT)),
        [30, 30, 31]
    );
    // Clients do not read there.
    assert_eq!(bench.log.log_start(20), 20);
}

#[test]
fn retired_segments_are_deleted_when_no_restore_point_needs_them() {
    let (mut bench, effects) = led(RemoteMode::Enabled, local(0, 20), Some(manifest(&[(0, 20)])));
    let expired = ObjectId::from(segment(0, 10).id);
    write(&mut bench, &effects);
    let effects = bench.step(Event::RecordsDeleted(10));
    assert_eq!(write(&mut bench, &effects).retired.len(), 1);
    let effects = bench.pass(30 * DAY);
    assert!(written(&effects).is_none(), "no clock deletes them");
    bench.step(Event::Deleted);
    let effects = bench.step(with_backups(RemoteMode::Enabled, 51));
    assert!(written(&effects).is_none(), "its hold may have been under way");
    let effects = bench.step(with_backups(RemoteMode::Enabled, 52));
    assert_eq!(write(&mut bench, &effects).retired.len(), 0);
    let effects = bench.pass(DELETE_DELAY);
    assert!(deleted(&effects).contains(&expired));
}

#[test]
fn what_an_unclean_election_replaces_is_kept_for_restore_points() {
    let mut log = local(0, 10);
    log.epochs = vec![(LeaderEpoch(2), 0), (EPOCH, 15)];
    let (mut bench, effects) = led(RemoteMode::Enabled, log, Some(manifest(&[(0, 30)])));
    let manifest = write(&mut bench, &effects);
    let ends: Vec<_> = manifest.segments.iter().map(|one| one.end_offset).collect();
    assert_eq!(ends, [10, 15]);
    let retired: Vec<_> = manifest.retired.iter().map(|one| one.segment).collect();
    assert_eq!(retired, [segment(10, 20), segment(20, 30)]);
    bench.pass_second();
    assert_eq!(bench.log.segments_reach(0, NEXT_POINT), 15);
    // Even without restore points, they stay for a week.
    assert!(written(&bench.step(with_backups(RemoteMode::Enabled, 99))).is_none());
    assert!(written(&bench.pass(6 * DAY)).is_none());
    bench.step(Event::Deleted);
    let effects = bench.pass(DAY);
    assert_eq!(write(&mut bench, &effects).retired.len(), 0);
    let deleted = deleted(&bench.pass(DELETE_DELAY));
    // The first one still has records of the log.
    let [shared, replaced] = [(10, 20), (20, 30)].map(|(base, end)| ObjectId::from(segment(base, end).id));
    assert!(deleted.contains(&replaced) && !deleted.contains(&shared));
}

#[test]
fn retired_segments_count_towards_the_limit_of_a_manifest() {
    let retired = RetiredSegment {
        segment: segment(0, 10),
        removed_at: WallMs(NOW_MS),
        removed_index: Some(MetadataOffset(1)),
        is_diverged: false,
        leader_epochs: Vec::new(),
    };
    for (count, expected) in [(SEGMENTS_MAX - 2, vec![(20, 30)]), (SEGMENTS_MAX - 1, vec![])] {
        let manifest = Manifest {
            log_start: 10,
            retired: vec![retired.clone(); count],
            ..manifest(&[(10, 20)])
        };
        let (_, effects) = led(RemoteMode::BackedUp, local(10, 30), Some(manifest));
        assert_eq!(upload_ranges(&effects), expected, "{count}");
    }
}

#[test]
fn a_new_leader_needs_no_increments_for_records_that_have_left_its_disk() {
    let (mut bench, _) = led(RemoteMode::Enabled, local(20, 30), Some(manifest(&[(0, 30)])));
    assert_eq!(
        (bench.log.stored(), bench.log.segments_reach(0, NEXT_POINT)),
        (None, 20)
    );
    bench.finish_write();
    bench.pass_second();
    assert_eq!(bench.log.segments_reach(0, NEXT_POINT), 30);
    let (bench, _) = led(RemoteMode::BackedUp, local(20, 30), Some(manifest(&[(0, 30)])));
    assert_eq!(
        bench.log.segments_reach(0, NEXT_POINT),
        0,
        "local retention does not wait for uploads"
    );
}

#[test]
fn an_empty_leader_keeps_all_segments_for_restore_points() {
    let empty = LocalLog {
        epochs: vec![(EPOCH, 0)],
        ..LocalLog::default()
    };
    let (_, effects) = led(RemoteMode::BackedUp, empty, Some(manifest(&[(0, 20)])));
    let manifest = written(&effects).unwrap();
    assert_eq!(manifest.segments, []);
    let retired: Vec<_> = manifest.retired.iter().map(|one| one.segment).collect();
    assert_eq!(retired, [segment(0, 10), segment(10, 20)]);
    assert_eq!(manifest.retired[1].leader_epochs, [(LeaderEpoch(2), 0)]);
}

#[test]
fn a_restore_point_that_waits_gets_the_active_segment_at_once() {
    let (mut bench, effects) = led(RemoteMode::BackedUp, local(0, 10), Some(manifest(&[(0, 10)])));
    let first = uploads(&effects)[0];
    let effects = bench.step(uploaded(&first));
    assert_eq!(upload_ranges(&effects), []);
    let mut log = local(0, 10);
    (log.end, log.last_stable_offset) = (18, 18);
    assert_eq!(upload_ranges(&bench.step(Event::LogChanged(log))), []);
    assert_eq!(upload_ranges(&bench.step(Event::UploadRequested)), [(15, 18)]);
}

#[test]
fn retired_segments_stay_while_the_oldest_restore_point_begins_in_them() {
    let (mut bench, effects) = led(RemoteMode::Enabled, local(0, 20), Some(manifest(&[(0, 20)])));
    write(&mut bench, &effects);
    let effects = bench.step(Event::RecordsDeleted(10));
    write(&mut bench, &effects);
    bench.pass_second();
    assert_eq!(bench.log.segments_reach(0, NEXT_POINT), 20);
    assert_eq!(bench.log.segments_reach(0, MetadataOffset(52)), 0);
    assert!(written(&bench.step(with_oldest_start(RemoteMode::Enabled, 99, 9))).is_none());
    let effects = bench.step(with_oldest_start(RemoteMode::Enabled, 100, 10));
    assert_eq!(write(&mut bench, &effects).retired, []);
}

#[test]
fn segments_that_end_within_the_new_leaders_compaction_are_uploaded_again() {
    let take_over = |compacted_end, is_backup_only| {
        let log = LocalLog {
            compacted_end,
            ..local(0, 30)
        };
        let manifest = Manifest {
            is_backup_only,
            ..manifest(&[(0, 10)])
        };
        let (mut bench, effects) = led(RemoteMode::Enabled, log, Some(manifest));
        write(&mut bench, &effects);
        bench.pass_second();
        let reached = bench.log.segments_reach(0, bench.at.metadata);
        (upload_ranges(&effects), reached)
    };
    assert_eq!(take_over(20, true), (vec![(0, 10)], 0));
    assert_eq!(take_over(10, true), (vec![(10, 20)], 10));
    assert_eq!(
        take_over(20, false),
        (vec![(10, 20)], 10),
        "other replicas may lack tiered records"
    );
}

#[test]
fn new_segments_count_only_once_those_from_before_the_compaction_no_longer_serve() {
    let log = LocalLog {
        compacted_end: 20,
        ..local(0, 10)
    };
    let manifest = Manifest {
        is_backup_only: true,
        ..manifest(&[(0, 10)])
    };
    let (mut bench, effects) = led(RemoteMode::BackedUp, log, Some(manifest));
    write(&mut bench, &effects);
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    write(&mut bench, &effects);
    bench.pass_second();
    let reached = [NEXT_POINT, MetadataOffset(52)].map(|at| bench.log.segments_reach(0, at));
    assert_eq!(reached, [0, 10]);
}

#[test]
fn a_damaged_segment_of_a_backup_is_uploaded_again() {
    let repair = |mode, compacted_end, offset| {
        let log = LocalLog {
            compacted_end,
            ..local(0, 30)
        };
        let (mut bench, effects) = led(mode, log, Some(manifest(&[(0, 30)])));
        for upload in uploads(&effects) {
            bench.step(uploaded(&upload));
        }
        let effects = bench.step(Event::RecordUnreadable(offset));
        let retired = bench.log.part.manifest().retired.iter();
        let kept = retired.map(|retired| retired.segment.id.base_offset).min();
        (upload_ranges(&effects), kept)
    };
    assert_eq!(repair(RemoteMode::BackedUp, 0, 15), (vec![(10, 20)], Some(10)));
    assert_eq!(repair(RemoteMode::BackedUp, 0, 99), (vec![], None));
    assert_eq!(repair(RemoteMode::BackedUp, 20, 15), (vec![], None));
    assert_eq!(repair(RemoteMode::Enabled, 0, 15), (vec![], None));
}
