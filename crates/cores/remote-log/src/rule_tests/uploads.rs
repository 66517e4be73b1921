//! Uploads, and when local records may be deleted.

use super::*;

#[test]
fn complete_and_stable_segments_are_uploaded_in_order() {
    let mut log = local(0, 30);
    log.last_stable_offset = 19;
    let (mut bench, effects) = Bench::led(log, None);
    assert_eq!(upload_ranges(&effects), [(0, 10)]);
    assert_eq!(bench.step(Event::LogChanged(local(0, 30))), [], "one at a time");
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    assert_eq!(upload_ranges(&effects), [(10, 20)]);
    let mut log = local(0, 30);
    log.last_stable_offset = 29;
    bench.step(Event::LogChanged(log));
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    assert_eq!(upload_ranges(&effects), [], "an open transaction");
    assert_eq!(
        bench.log.upload_lag(),
        Lag {
            bytes: 100,
            segments: 1
        }
    );
    let effects = bench.step(Event::LogChanged(local(0, 30)));
    assert_eq!(upload_ranges(&effects), [(20, 30)]);
}

#[test]
fn an_upload_begins_where_the_remote_part_ends() {
    // The former leader divided its log differently.
    let mut former = manifest(&[(0, 20)]);
    former.segments.push(segment(20, 34));
    let (_, effects) = Bench::led(local(10, 50), Some(former));
    assert_eq!(upload_ranges(&effects), [(34, 40)]);
}

#[test]
fn each_attempt_has_its_own_id() {
    let (mut bench, effects) = Bench::led(local(0, 20), None);
    let first = uploads(&effects)[0];
    assert_eq!(first.id.leader_epoch, EPOCH);
    assert_eq!(uploads(&bench.step(Event::Failed(RequestKind::Upload))), []);
    let effects = bench.pass_second();
    let second = uploads(&effects)[0];
    assert_eq!(second.end_offset, first.end_offset);
    assert_ne!(second.id, first.id);
    let effects = bench.pass(DELETE_DELAY);
    assert_eq!(deleted(&effects), [first.id.into()], "it may have taken effect");
}

#[test]
fn local_records_stay_until_every_later_leader_knows_the_manifest() {
    let (mut bench, effects) = Bench::led(local(0, 20), None);
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    let first = written(&effects).unwrap();
    assert_eq!(first.segments.len(), 1);
    assert_eq!(bench.log.remote_end(), Some(10));
    assert_eq!(bench.log.local_deletion_end(), 0, "the manifest is not written");
    bench.finish_write();
    assert_eq!(
        bench.log.local_deletion_end(),
        0,
        "another broker may already lead"
    );
    assert_eq!(bench.pass_unconfirmed(Duration::from_secs(1)), []);
    assert_eq!(bench.log.next_tick(), Some(bench.at.now + Duration::from_secs(1)));
    let range = StoredRange {
        log_start: 0,
        remote_end: 10,
        has_segments: true,
    };
    assert_eq!(bench.pass_second(), [Effect::RangeStored(range)]);
    assert_eq!(bench.log.local_deletion_end(), 10);
}

#[test]
fn a_failed_manifest_is_written_again_under_another_id() {
    let (mut bench, effects) = Bench::led(local(0, 20), None);
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    assert_eq!(written(&effects).unwrap().id, manifest_id(5, 0));
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    assert_eq!(written(&effects), None, "one at a time");
    assert_eq!(
        written(&bench.step(Event::Failed(RequestKind::WriteManifest))),
        None
    );
    let again = written(&bench.pass_second()).unwrap();
    assert_eq!((again.id, again.segments.len()), (manifest_id(5, 1), 2));
    assert_eq!(bench.stored_end(), None);
}

#[test]
fn records_without_timestamps_expire_by_the_time_of_their_upload() {
    let (mut bench, effects) = Bench::led(local(0, 10), None);
    let Event::Uploaded(mut result) = uploaded(&uploads(&effects)[0]) else {
        unreachable!()
    };
    result.segment.newest_ms = -1;
    bench.step(Event::Uploaded(result));
    assert_eq!(bench.log.segments()[0].newest_ms, NOW_MS);
}

#[test]
fn a_segment_that_was_deleted_during_its_upload_is_not_listed() {
    let (mut bench, effects) = Bench::led(local(0, 30), None);
    let upload = uploads(&effects)[0];
    bench.step(Event::RecordsDeleted(14));
    bench.step(Event::LogChanged(local(10, 30)));
    let effects = bench.step(uploaded(&upload));
    assert_eq!(bench.log.segments(), []);
    assert_eq!(upload_ranges(&effects), [(14, 20)]);
    assert_eq!(
        bench.log.deletion_lag(),
        Lag {
            bytes: 110,
            segments: 1
        }
    );
    assert_eq!(deleted(&bench.pass(DELETE_DELAY)), [upload.id.into()]);
}
