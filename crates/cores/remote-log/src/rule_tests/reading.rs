//! The start of a leadership.

use super::*;

#[test]
fn a_new_leader_writes_the_manifest_again_under_its_own_epoch() {
    let (mut bench, effects) = Bench::led(local(20, 40), Some(manifest(&[(0, 40)])));
    let written = written(&effects).unwrap();
    assert_eq!(written.id, manifest_id(5, 0));
    assert_eq!(written.segments, manifest(&[(0, 40)]).segments);
    assert_eq!(bench.log.log_start(20), 0);
    assert_eq!(
        bench.log.local_deletion_end(),
        0,
        "the own manifest is not written"
    );
    bench.finish_write();
    bench.pass_second();
    assert_eq!(bench.log.local_deletion_end(), 40);
}

#[test]
fn failed_reads_are_repeated_after_growing_pauses() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(0, 20));
    assert_eq!(bench.step(Event::Tick), [Effect::ReadManifest]);
    for pause in [1, 2, 4] {
        assert_eq!(bench.step(Event::Failed(RequestKind::ReadManifest)), []);
        let pause = Duration::from_secs(pause);
        assert_eq!(bench.log.next_tick(), Some(bench.at.now + pause));
        assert_eq!(bench.pass(pause), [Effect::ReadManifest]);
    }
    assert!(!bench.log.is_ready());
    assert_eq!(bench.log.local_deletion_end(), 0);
}

#[test]
fn a_gap_is_read_twice_before_the_log_start_moves() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(50, 70));
    bench.step(Event::Tick);
    let former = manifest(&[(0, 40)]);
    assert_eq!(bench.step(Event::ManifestRead(Some(former.clone()))), []);
    assert!(!bench.log.is_ready());
    assert_eq!(bench.pass_second(), [Effect::ReadManifest]);
    let effects = bench.step(Event::ManifestRead(Some(former)));
    assert_eq!(alarms(&effects), [Alarm::Gap { from: 40, to: 50 }]);
    assert_eq!(bench.log.log_start(50), 50);
    assert_eq!(upload_ranges(&effects), [(50, 60)]);
    assert_eq!(
        written(&effects).unwrap().segments.len(),
        4,
        "nothing is deleted because of a gap"
    );

    let upload = uploads(&effects)[0];
    bench.step(uploaded(&upload));
    assert_eq!(bench.log.log_start(60), 50, "nothing is served across the gap");
    assert_eq!(
        bench.log.log_start(30),
        0,
        "a replica whose log begins before the gap"
    );
}

#[test]
fn the_second_listing_may_show_the_missing_segments() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(50, 70));
    bench.step(Event::Tick);
    bench.step(Event::ManifestRead(None));
    assert_eq!(bench.pass_second(), [Effect::ReadManifest]);
    let effects = bench.step(Event::ManifestRead(Some(manifest(&[(0, 60)]))));
    assert_eq!(alarms(&effects), []);
    assert_eq!(bench.log.log_start(50), 0);
}

#[test]
fn after_an_unclean_election_the_local_history_decides() {
    // This log has other records than the object store from offset 45 on.
    let mut log = local(20, 60);
    log.epochs = vec![(LeaderEpoch(2), 20), (LeaderEpoch(5), 45)];
    let (bench, effects) = Bench::led(log, Some(manifest(&[(0, 60)])));
    assert_eq!(alarms(&effects), [Alarm::Diverged { from: 45, to: 60 }]);
    let written = written(&effects).unwrap();
    assert_eq!(written.segments.len(), 5);
    assert_eq!(
        written.segments[4].end_offset, 45,
        "the first half of this segment is still valid"
    );
    assert_eq!(upload_ranges(&effects), [(45, 50)]);
    assert_eq!(bench.log.find(44), Some(written.segments[4]));
    assert_eq!(bench.log.find(45), None);
}

#[test]
fn a_log_that_ends_earlier_shortens_the_remote_part() {
    let (bench, effects) = Bench::led(local(0, 20), Some(manifest(&[(0, 60)])));
    assert_eq!(alarms(&effects), [Alarm::Diverged { from: 25, to: 60 }]);
    assert_eq!(bench.log.remote_end(), Some(25));

    // The leader has already written records from offset 17 on. A later log start would hide them.
    let mut former = manifest(&[(50, 60)]);
    former.log_start = 50;
    former.leader_epochs = vec![(LeaderEpoch(4), 50)];
    let mut log = local(0, 20);
    log.epochs.push((EPOCH, 17));
    let (bench, _) = Bench::led(log, Some(former));
    assert_eq!((bench.log.log_start(0), bench.log.remote_end()), (17, None));
}

#[test]
fn a_manifest_of_a_later_leader_is_not_overwritten() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(0, 20));
    bench.step(Event::Tick);
    let later = Manifest {
        id: manifest_id(6, 0),
        ..manifest(&[(0, 20)])
    };
    let effects = bench.step(Event::ManifestRead(Some(later)));
    let alarm = Alarm::NewerLeader {
        found: LeaderEpoch(6),
        own: EPOCH,
    };
    assert_eq!(effects, [Effect::Raise(alarm)]);
    assert!(!bench.log.is_ready());
    assert_eq!(bench.pass_second(), [Effect::ReadManifest]);

    let other = TopicIdPartition::new(PARTITION.topic_id, 4);
    let effects = bench.step(Event::ManifestRead(Some(Manifest {
        partition: other,
        ..manifest(&[])
    })));
    assert_eq!(alarms(&effects), [Alarm::OtherPartition { found: other }]);
}

#[test]
fn records_deleted_before_the_manifest_was_read_stay_deleted() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(20, 40));
    bench.step(Event::Tick);
    bench.step(Event::RecordsDeleted(15));
    let effects = bench.step(Event::ManifestRead(Some(manifest(&[(0, 40)]))));
    let written = written(&effects).unwrap();
    assert_eq!((written.log_start, written.segments.len()), (15, 3));
    assert_eq!(bench.log.log_start(20), 15);
}

#[test]
fn an_unclean_leader_restarts_after_the_remote_records() {
    let mut remote = manifest(&[(0, 60)]);
    remote.leader_epochs.push((LeaderEpoch(3), 45));
    let with_epoch = |mut log: LocalLog, epoch, start| {
        log.epochs.push((LeaderEpoch(epoch), start));
        log
    };
    let cases = [
        ("empty", LocalLog::default(), Some(60)),
        ("shorter", local(0, 20), Some(60)),
        ("records that were never committed", local(0, 80), Some(60)),
        ("complete", with_epoch(local(20, 60), 3, 45), None),
        ("a later leader's records", with_epoch(local(0, 20), 5, 17), None),
    ];
    for (what, log, expected) in cases {
        assert_eq!(remote.restart_offset(LeaderEpoch(6), &log), expected, "{what}");
    }
    let empty = LocalLog::default();
    assert_eq!(remote.restart_offset(LeaderEpoch(3), &empty), None, "replaced");
    let backup = Manifest {
        is_backup_only: true,
        ..remote.clone()
    };
    assert_eq!(backup.restart_offset(EPOCH, &empty), None);

    let restarted = LocalLog {
        start: 60,
        last_stable_offset: 60,
        end: 60,
        epochs: vec![(EPOCH, 60)],
        ..empty
    };
    let (bench, effects) = Bench::led(restarted, Some(remote));
    assert_eq!(alarms(&effects), []);
    assert_eq!((bench.log.log_start(60), bench.log.remote_end()), (0, Some(60)));
    assert_eq!(
        bench.log.end_offset_for_epoch(LeaderEpoch(3)),
        Some((LeaderEpoch(3), 60))
    );
}
