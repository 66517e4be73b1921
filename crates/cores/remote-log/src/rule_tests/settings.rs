//! Changes of the topic's settings.

use super::*;

#[test]
fn disabled_copying_stops_only_uploads() {
    let mut bench = Bench::new(RemoteMode::CopyDisabled, local(20, 40));
    assert_eq!(bench.log.local_deletion_end(), 0, "there may be remote records");
    bench.step(Event::Tick);
    let effects = bench.step(Event::ManifestRead(Some(manifest(&[(0, 30)]))));
    assert_eq!(upload_ranges(&effects), []);
    assert_eq!(bench.log.log_start(20), 0);
    bench.finish_write();
    bench.pass_second();
    assert_eq!(
        bench.log.local_deletion_end(),
        30,
        "the remote part expires first"
    );

    // Retention continues.
    bench.step(Event::ConfigChanged(Config {
        retention_bytes: Some(0),
        ..config(RemoteMode::CopyDisabled)
    }));
    bench.finish_write();
    assert_eq!(bench.log.local_deletion_end(), 30);
    bench.pass_second();
    assert_eq!(bench.log.local_deletion_end(), Offset::MAX);

    let effects = bench.step(Event::ConfigChanged(config(RemoteMode::Enabled)));
    assert_eq!(upload_ranges(&effects), [(30, 40)]);
    assert_eq!(bench.log.local_deletion_end(), 30);
}

#[test]
fn disabled_topics_lose_their_remote_part() {
    let (mut bench, effects) = Bench::led(local(20, 40), Some(manifest(&[(0, 30)])));
    let upload = uploads(&effects)[0];
    bench.finish_write();
    bench.pass_second();
    let effects = bench.step(Event::ConfigChanged(config(RemoteMode::Disabled)));
    assert_eq!(written(&effects).unwrap().segments, []);
    assert_eq!(bench.log.log_start(20), 20);
    assert_eq!(bench.log.local_deletion_end(), Offset::MAX);
    assert!(!bench.log.is_idle());
    bench.step(uploaded(&upload));
    bench.finish_write();
    bench.pass_second();
    let deleted = deleted(&bench.pass(DELETE_DELAY));
    assert_eq!(
        deleted.len(),
        5,
        "three segments, the upload and the former leader's manifest"
    );
    assert!(deleted.contains(&upload.id.into()));
    bench.step(Event::Deleted);
    assert!(bench.log.is_idle());
}

#[test]
fn an_upload_from_before_a_deletion_leaves_no_gap() {
    let (mut bench, effects) = Bench::led(local(20, 40), Some(manifest(&[(0, 30)])));
    let upload = uploads(&effects)[0];
    bench.step(Event::ConfigChanged(config(RemoteMode::Disabled)));
    bench.step(Event::ConfigChanged(config(RemoteMode::Enabled)));
    let effects = bench.step(uploaded(&upload));
    assert_eq!(bench.log.segments(), []);
    assert_eq!(upload_ranges(&effects), [(20, 30)]);
}

#[test]
fn nothing_is_written_for_a_topic_without_remote_records() {
    let (mut bench, effects) = Bench::led(local(0, 0), None);
    assert_eq!(effects, []);
    assert!(bench.log.is_idle());
    assert_eq!(bench.step(Event::ConfigChanged(config(RemoteMode::Disabled))), []);
    assert_eq!(
        bench.step(Event::ConfigChanged(config(RemoteMode::CopyDisabled))),
        []
    );
    assert_eq!(bench.log.local_deletion_end(), Offset::MAX);
}

#[test]
fn records_that_were_deleted_before_tiering_began_stay_deleted() {
    for mode in [RemoteMode::BackedUp, RemoteMode::BackupStopped] {
        // The manifest is read only after the change.
        let mut bench = Bench::new(mode, local(30, 40));
        bench.step(Event::ConfigChanged(config(RemoteMode::Enabled)));
        bench.step(Event::ManifestRead(Some(manifest(&[(0, 40)]))));
        assert!(bench.log.is_ready());
        assert_eq!(bench.log.log_start(30), 30, "{mode:?}");

        // Another leader has written the last manifest before the deletion.
        let mut former = Bench::new(mode, local(0, 40));
        former.step(Event::Tick);
        let last = written(&former.step(Event::ManifestRead(Some(manifest(&[(0, 40)]))))).unwrap();
        let (bench, effects) = Bench::led(local(30, 40), Some(Manifest::clone(&last)));
        assert_eq!(bench.log.log_start(30), 30, "{mode:?}");
        assert!(!written(&effects).unwrap().is_backup_only);
    }
}

#[test]
fn no_record_leaves_the_disks_because_of_a_manifest_from_before_tiering() {
    for is_in_flight in [false, true] {
        let mut bench = Bench::new(RemoteMode::BackedUp, local(0, 40));
        bench.step(Event::Tick);
        bench.step(Event::ManifestRead(Some(manifest(&[(0, 40)]))));
        if !is_in_flight {
            bench.finish_write();
            bench.pass_second();
            assert_eq!(bench.stored_end(), Some(40));
        }
        let mut effects = bench.step(Event::ConfigChanged(config(RemoteMode::Enabled)));
        if is_in_flight {
            effects = bench.step(Event::ManifestWritten);
        }
        assert!(!written(&effects).unwrap().is_backup_only);
        bench.pass_second();
        assert_eq!(
            (bench.log.local_deletion_end(), bench.log.confirmed_end()),
            (0, None)
        );
        bench.step(Event::ManifestWritten);
        bench.pass_second();
        assert_eq!(bench.log.local_deletion_end(), 40);
    }
}
