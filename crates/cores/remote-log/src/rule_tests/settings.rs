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
