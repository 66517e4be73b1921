//! The object store returns to a snapshot while the leader runs.

use super::*;

/// A leader with the segments up to 40, which has noticed that its manifest is gone and lists its objects.
fn rolled_back(local_start: Offset) -> Bench {
    let (mut bench, _) = Bench::led(local(local_start, 40), Some(manifest(&[(0, 40)])));
    bench.finish_write();
    bench.pass_second();
    assert_eq!(bench.log.local_deletion_end(), 40);
    bench.pass_unconfirmed(Duration::from_millis(1));
    let effects = bench.step(Event::ObjectMissing(manifest_id(5, 0).into()));
    assert_eq!(effects, [], "a later leader may have deleted it");
    assert_eq!(bench.log.local_deletion_end(), 0);
    assert_eq!(bench.pass_second(), [Effect::List]);
    bench
}

/// A listing with the former leader's segments up to `end`, and with these uploads.
fn listing(end: Offset, uploads: &[Upload]) -> Event {
    let former = manifest(&[(0, end)]).segment_ids().into_iter();
    let ids = former.chain(uploads.iter().map(|upload| upload.id));
    let objects = ids.map(|id| ListedObject {
        id: id.into(),
        bytes: 110,
        modified: WallMs(NOW_MS),
    });
    Event::Listed {
        objects: objects.collect(),
        is_last: true,
    }
}

#[test]
fn the_last_manifest_and_later_uploads_must_exist() {
    let (mut bench, effects) = Bench::led(local(20, 50), Some(manifest(&[(0, 40)])));
    let (former, own) = (manifest_id(4, 8).into(), manifest_id(5, 0).into());
    let upload = uploads(&effects)[0];
    bench.step(uploaded(&upload));
    assert_eq!(bench.log.newest_objects(), [former, ObjectId::from(upload.id)]);
    bench.step(Event::ManifestWritten);
    assert_eq!(bench.log.newest_objects(), [own, ObjectId::from(upload.id)]);
    bench.step(Event::ObjectMissing(former));
    assert!(!bench.log.is_waiting(), "nothing depends on it any more");
}

#[test]
fn missing_segments_are_uploaded_again_before_the_next_manifest() {
    let mut bench = rolled_back(20);
    let mut effects = bench.step(listing(20, &[]));
    assert_eq!(alarms(&effects), [Alarm::LostObjects { segments: 2 }]);
    let mut ids = manifest(&[(0, 20)]).segment_ids();
    for range in [(20, 30), (30, 40)] {
        assert_eq!((upload_ranges(&effects), written(&effects)), (vec![range], None));
        let upload = uploads(&effects)[0];
        ids.insert(upload.id);
        effects = bench.step(uploaded(&upload));
    }
    assert_eq!(written(&effects).unwrap().segment_ids(), ids);
    assert_eq!(bench.log.local_deletion_end(), 0);
    bench.finish_write();
    bench.pass_second();
    assert_eq!(bench.log.local_deletion_end(), 40);
}

#[test]
fn lost_segments_stop_the_leader_until_they_return_or_are_given_up() {
    for do_return in [true, false] {
        let mut bench = rolled_back(30);
        let effects = bench.step(listing(20, &[]));
        let lost = Alarm::LostSegments {
            from: 20,
            to: 30,
            written_at: WallMs(NOW_MS),
        };
        assert_eq!(
            (alarms(&effects), upload_ranges(&effects)),
            (vec![lost], vec![(30, 40)])
        );
        let upload = uploads(&effects)[0];
        assert_eq!(bench.step(uploaded(&upload)), []);
        assert!(bench.log.is_waiting() && bench.log.local_deletion_end() == 0);
        let effects = if do_return {
            assert_eq!(bench.pass_second(), [Effect::List]);
            bench.step(listing(40, &[upload]))
        } else {
            bench.step(Event::ConfigChanged(Config {
                lost_before: WallMs(NOW_MS + 1),
                ..config(RemoteMode::Enabled)
            }))
        };
        let expected = if do_return {
            vec![(0, 40)]
        } else {
            vec![(0, 20), (30, 40)]
        };
        let ranges = written(&effects).unwrap().ranges();
        let ranges: Vec<_> = ranges.iter().map(|range| (range.start, range.end)).collect();
        assert_eq!(ranges, expected);
    }
}

#[test]
fn a_missing_retired_segment_that_nobody_needs_stops_nothing() {
    let mut bench = rolled_back(20);
    bench.step(Event::RecordsDeleted(20));
    let effects = bench.step(listing(0, &[]));
    assert_eq!(alarms(&effects), [Alarm::LostObjects { segments: 4 }]);
}
