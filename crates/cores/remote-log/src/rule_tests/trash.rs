//! The trash: deadlines, purges, orphans, and what can be restored.

use strom_types::ExpiryHold;

use super::*;
use crate::trash::CUTS_MAX;

const GRACE: Duration = Duration::from_secs(600);
const TERMS: TrashTerms = TrashTerms {
    retention_ms: 600_000,
    is_restoring: false,
    purge: MetadataOffset(0),
};

fn configure(bench: &mut Bench, mode: RemoteMode, trash: TrashTerms) -> Vec<Effect> {
    bench.step(Event::ConfigChanged(Config {
        trash,
        ..config(mode)
    }))
}

fn led(mode: RemoteMode, former: Manifest, log: LocalLog) -> Bench {
    let mut bench = Bench::new(mode, log);
    configure(&mut bench, mode, TERMS);
    bench.step(Event::ManifestRead(Some(former)));
    bench.step(Event::ManifestWritten);
    bench.pass_second();
    bench
}

/// Offsets 0 to 39 are in the object store, and those below 25 are deleted.
fn with_cut() -> Bench {
    let mut bench = led(RemoteMode::Enabled, manifest(&[(0, 40)]), local(40, 40));
    bench.step(Event::RecordsDeleted(25));
    bench.step(Event::ManifestWritten);
    bench
}

/// The start, the end of the deleted records, and the end.
fn restorable(bench: &Bench) -> Vec<(Offset, Offset, Offset)> {
    let ranges = bench.log.trashed_ranges(bench.log.local.start).into_iter();
    ranges
        .map(|one| (one.offsets.start, one.deleted_end, one.offsets.end))
        .collect()
}

fn retired(bench: &Bench) -> usize {
    bench.log.part.manifest().retired.len()
}

fn listing(id: SegmentId, modified: WallMs) -> Event {
    Event::Listed {
        objects: vec![ListedObject {
            id: id.into(),
            bytes: 110,
            modified,
        }],
        is_last: true,
    }
}

#[test]
fn deleted_records_keep_their_deadline_with_another_leader_and_setting() {
    let stored = with_cut().log.part.manifest().encode();
    let former = Manifest::decode(&stored.into()).unwrap();
    let mut bench = led(RemoteMode::Enabled, former, local(40, 40));
    configure(&mut bench, RemoteMode::Enabled, TrashTerms::default());
    bench.pass(GRACE);
    assert_eq!((restorable(&bench), retired(&bench)), (vec![(0, 25, 40)], 2));
    assert_eq!(
        bench.log.next_tick(),
        Some(bench.at.now + Duration::from_millis(1))
    );
    bench.pass_second();
    assert_eq!((restorable(&bench), retired(&bench)), (vec![], 0));
}

#[test]
fn the_trash_outlasts_a_jump_of_the_clocks_and_a_restore() {
    let mut bench = with_cut();
    let (from, length_ms) = (bench.at.wall, 1_000_000_000);
    bench.at.wall.0 += length_ms;
    bench.at.hold = ExpiryHold::Jump { from, length_ms };
    let restoring = TrashTerms {
        is_restoring: true,
        ..TrashTerms::default()
    };
    bench.pass_second();
    configure(&mut bench, RemoteMode::Enabled, restoring);
    bench.at.hold = ExpiryHold::None;
    bench.step(Event::RecordsDeleted(40));
    bench.pass(DAY);
    assert_eq!(restorable(&bench), [(0, 40, 40)]);
    configure(&mut bench, RemoteMode::Enabled, TERMS);
    assert_eq!(retired(&bench), 0);
}

#[test]
fn only_records_of_a_tiered_log_enter_the_trash() {
    for mode in [RemoteMode::Disabled, RemoteMode::BackedUp] {
        for (is_backup_only, expected) in [(false, vec![(0, 30, 40)]), (true, vec![])] {
            let former = Manifest {
                is_backup_only,
                ..manifest(&[(0, 40)])
            };
            assert_eq!(
                restorable(&led(mode, former, local(30, 40))),
                expected,
                "{mode:?}"
            );
        }
    }
}

#[test]
fn diverged_records_are_restored_alone_until_a_purge() {
    let mut bench = led(RemoteMode::Enabled, manifest(&[(0, 40)]), local(20, 20));
    assert_eq!(restorable(&bench), [(25, 40, 40)]);
    let manifest = bench.log.part.manifest();
    assert_eq!(
        (
            manifest.diverged_slices(25..40).len(),
            manifest.slices(25..40).len()
        ),
        (2, 0)
    );
    let purge = MetadataOffset(51);
    configure(&mut bench, RemoteMode::Enabled, TrashTerms { purge, ..TERMS });
    assert_eq!(retired(&bench), 0);
}

#[test]
fn a_purge_ends_once_its_segments_and_all_orphans_are_deleted() {
    let (mut bench, purge, orphan) = (with_cut(), MetadataOffset(51), segment(7, 9).id);
    bench.at.metadata = purge;
    let effects = configure(&mut bench, RemoteMode::Enabled, TrashTerms { purge, ..TERMS });
    assert!(effects.contains(&Effect::List));
    bench.step(Event::ManifestWritten);
    bench.step(listing(orphan, bench.at.wall));
    let objects = deleted(&bench.step(Event::Deleted));
    for id in [segment(0, 10).id, segment(10, 20).id, orphan] {
        assert!(objects.contains(&id.into()), "{id:?}");
    }
    assert!(!bench.log.has_purged(purge));
    bench.step(Event::Deleted);
    assert!(bench.log.has_purged(purge));
    bench.step(Event::RecordsDeleted(28));
    assert_eq!(restorable(&bench), [(25, 28, 40)], "purged records do not return");
}

#[test]
fn the_time_of_an_orphan_begins_when_it_is_found() {
    let mut bench = led(RemoteMode::Enabled, manifest(&[(0, 40)]), local(40, 40));
    let orphan = segment(7, 9).id;
    for is_deleted in [false, true] {
        assert_eq!(bench.pass(DAY), [Effect::List]);
        let recorded = written(&bench.step(listing(orphan, WallMs(0)))).unwrap();
        assert_eq!(Manifest::decode(&recorded.encode().into()).unwrap(), *recorded);
        bench.step(Event::ManifestWritten);
        assert_eq!(
            deleted(&bench.pass(DELETE_DELAY)).contains(&orphan.into()),
            is_deleted
        );
        bench.step(Event::Deleted);
    }
}

#[test]
fn many_small_cuts_are_joined() {
    let mut bench = led(RemoteMode::Enabled, manifest(&[(0, 400)]), local(400, 400));
    for offset in 1..=300 {
        bench.step(Event::RecordsDeleted(offset));
        bench.pass_second();
    }
    assert_eq!(bench.log.part.manifest().trash.cuts.len(), CUTS_MAX);
    assert_eq!(restorable(&bench), [(0, 300, 400)]);
}

#[test]
fn a_deleted_topic_returns_without_its_earlier_deletions() {
    let log = with_cut()
        .log
        .part
        .manifest()
        .deleted_log(WallMs(1), WallMs(2))
        .unwrap();
    assert_eq!((log.offsets, log.bytes), (25..40, 200));
}

#[test]
fn purged_records_are_reported_while_their_segment_stays() {
    let (mut bench, purge) = (with_cut(), MetadataOffset(51));
    assert_eq!(bench.log.unerased_offsets(), None);
    bench.at.metadata = purge;
    configure(&mut bench, RemoteMode::Enabled, TrashTerms { purge, ..TERMS });
    assert_eq!(bench.log.unerased_offsets(), Some(20..25));
    bench.step(Event::RecordsDeleted(30));
    assert_eq!(bench.log.unerased_offsets(), Some(20..25));
    let purge = MetadataOffset(52);
    configure(&mut bench, RemoteMode::Enabled, TrashTerms { purge, ..TERMS });
    assert_eq!(bench.log.unerased_offsets(), None);
}

#[test]
fn a_log_without_cuts_is_restored_up_to_any_offset() {
    let slices = manifest(&[(0, 40)]).slices(5..25);
    let offsets: Vec<_> = slices.into_iter().map(|slice| slice.offsets).collect();
    assert_eq!(offsets, [5..10, 10..20, 20..25]);
}
