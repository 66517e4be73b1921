//! Retention, DeleteRecords, and the deletion of objects.

use super::*;

/// A leader whose own first manifest is stored.
fn led(ranges: &[(Offset, Offset)], log: LocalLog) -> Bench {
    let (mut bench, _) = Bench::led(log, Some(manifest(ranges)));
    bench.finish_write();
    bench.pass_second();
    bench
}

#[test]
fn removed_segments_are_deleted_once_no_leader_needs_them() {
    let mut bench = led(&[(0, 40)], local(40, 40));
    let effects = bench.step(Event::RecordsDeleted(25));
    let written = written(&effects).unwrap();
    assert_eq!((written.log_start, written.segments.len()), (25, 2));
    assert_eq!(bench.pass(DELETE_DELAY), [], "the manifest is not written");
    bench.finish_write();
    assert_eq!(
        bench.pass_unconfirmed(DELETE_DELAY),
        [],
        "another broker may already lead"
    );
    let effects = bench.pass_second();
    let former = manifest_id(4, 8);
    let removed = [segment(0, 10).id.into(), segment(10, 20).id.into(), former.into()];
    assert_eq!(deleted(&effects), removed);
    assert_eq!(bench.log.deletion_lag().segments, 2);
    assert_eq!(bench.stored_end(), Some(40));

    assert_eq!(deleted(&bench.step(Event::Failed(RequestKind::Delete))), []);
    assert_eq!(deleted(&bench.pass_second()), removed, "again, after a pause");
    bench.step(Event::Deleted);
    assert_eq!(bench.log.deletion_lag(), Lag::default());
    assert!(bench.log.is_idle());
}

#[test]
fn segments_expire_when_their_newest_record_does() {
    let mut bench = led(&[(0, 40)], local(40, 40));
    let retention_ms = Some(60_000);
    let limited = Config {
        retention_ms,
        ..config(RemoteMode::Enabled)
    };
    assert_eq!(bench.step(Event::ConfigChanged(limited)), []);
    let due = bench.log.next_tick().unwrap();
    assert_eq!(due.since(bench.at.now), Duration::from_millis(59_000));
    let effects = bench.pass(due.since(bench.at.now));
    let written = written(&effects).unwrap();
    assert_eq!((written.log_start, written.segments.len()), (40, 0));
    assert_eq!(bench.log.log_start(40), 40);
}

#[test]
fn the_size_limit_includes_the_local_part() {
    // 4 remote segments, 2 further ones that are only local, and 50 bytes in the active segment.
    let mut log = local(20, 60);
    log.last_stable_offset = 40;
    let mut bench = led(&[(0, 40)], log);
    let limited = |limit| {
        Event::ConfigChanged(Config {
            retention_bytes: Some(limit),
            ..config(RemoteMode::Enabled)
        })
    };
    assert_eq!(bench.step(limited(551)), []);
    let written = written(&bench.step(limited(550))).unwrap();
    assert_eq!(written.log_start, 10);
}

#[test]
fn uploaded_records_of_the_active_segment_count_once() {
    let mut former = manifest(&[(0, 40)]);
    former.segments.push(segment(40, 45));
    let (mut bench, _) = Bench::led(local(40, 40), Some(former));
    bench.step(Event::ConfigChanged(Config {
        retention_bytes: Some(401),
        ..config(RemoteMode::Enabled)
    }));
    assert_eq!(bench.log.log_start(40), 0);
}

#[test]
fn the_cleanup_finds_what_nobody_needs() {
    let mut bench = led(&[(0, 20)], local(20, 20));
    let young = WallMs(bench.at.wall.0 + 3_600_000 - 1_000);
    assert_eq!(bench.pass(Duration::from_secs(3_598)), []);
    assert_eq!(bench.pass_second(), [Effect::List]);
    let lost = SegmentId {
        uuid: Uuid::from_u128(99),
        ..segment(0, 10).id
    };
    let listed = |id: ObjectId, modified| ListedObject {
        id,
        bytes: 110,
        modified,
    };
    let old = WallMs(0);
    let page = |objects: &[ListedObject], is_last| Event::Listed {
        objects: objects.to_vec(),
        is_last,
    };
    let needed = [
        listed(segment(0, 10).id.into(), old),
        listed(manifest_id(5, 0).into(), old),
        listed(manifest_id(4, 8).into(), old),
        // Perhaps of a later leader.
        listed(manifest_id(6, 0).into(), old),
        listed(
            SegmentId {
                base_offset: 7,
                ..lost
            }
            .into(),
            young,
        ),
    ];
    assert_eq!(bench.step(page(&needed, false)), []);
    let unneeded = [listed(lost.into(), old), listed(manifest_id(4, 7).into(), old)];
    bench.pass_unconfirmed(Duration::from_millis(1));
    assert_eq!(bench.step(page(&unneeded, true)), []);
    assert_eq!(bench.pass_unconfirmed(DELETE_DELAY), []);
    let effects = bench.pass_second();
    assert_eq!(deleted(&effects), [lost.into(), manifest_id(4, 7).into()]);
    bench.step(Event::Deleted);
    assert_eq!(bench.pass(DAY - DELETE_DELAY - Duration::from_secs(2)), []);
    assert_eq!(bench.pass_second(), [Effect::List], "once a day");
}

#[test]
fn the_cleanup_spares_uploads_and_segments_in_the_written_manifest() {
    let mut bench = led(&[(0, 20)], local(20, 20));
    bench.pass(Duration::from_secs(3_600));
    let upload = uploads(&bench.step(Event::LogChanged(local(20, 30))))[0];
    // The newest written manifest still names the first segment.
    let effects = bench.step(Event::RecordsDeleted(10));
    assert!(written(&effects).is_some());
    let objects = [upload.id, segment(0, 10).id].map(|id| ListedObject {
        id: id.into(),
        bytes: 110,
        modified: WallMs(0),
    });
    bench.step(Event::Listed {
        objects: objects.to_vec(),
        is_last: true,
    });
    assert_eq!(deleted(&bench.pass(DELETE_DELAY)), []);
}

#[test]
fn a_leader_without_a_manifest_deletes_nothing() {
    let (mut bench, _) = Bench::led(local(0, 0), None);
    assert_eq!(bench.pass(DAY), []);
    assert_eq!(bench.pass(DAY), []);
}

#[test]
fn a_hold_keeps_expired_segments_and_their_objects() {
    use strom_types::ExpiryHold;

    let mut bench = led(&[(0, 40)], local(40, 40));
    let limited = Config {
        retention_ms: Some(60_000),
        ..config(RemoteMode::Enabled)
    };
    bench.step(Event::ConfigChanged(limited));
    let (from, length_ms) = (bench.at.wall, 1_000_000_000);
    bench.at.wall.0 += length_ms;
    bench.at.hold = ExpiryHold::Jump { from, length_ms };
    assert_eq!(bench.pass_second(), []);
    bench.at.hold = ExpiryHold::All;
    assert_eq!(bench.pass(DAY), [], "not even the former manifest is deleted");
    bench.at.hold = ExpiryHold::None;
    let effects = bench.pass_second();
    assert_eq!(written(&effects).unwrap().log_start, 40);
    bench.finish_write();
    let removed = deleted(&bench.pass(DELETE_DELAY));
    assert!(removed.contains(&manifest_id(4, 8).into()) && removed.contains(&segment(0, 10).id.into()));
}

#[test]
fn segments_expire_only_after_a_mirror_has_copied_them_back() {
    let mut bench = led(&[(0, 40)], local(40, 40));
    bench.at.kept_from = 25;
    let effects = bench.step(Event::ConfigChanged(Config {
        retention_bytes: Some(0),
        ..config(RemoteMode::Enabled)
    }));
    assert_eq!(written(&effects).unwrap().log_start, 20);
    bench.finish_write();
    bench.at.kept_from = 40;
    let effects = bench.pass(Duration::from_secs(10));
    assert_eq!(written(&effects).unwrap().log_start, 40);
}
