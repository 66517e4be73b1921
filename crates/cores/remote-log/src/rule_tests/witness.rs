//! The witness in the metadata, and manifests that are hidden, damaged or lost.

use super::*;

fn witnessed() -> Config {
    Config {
        has_witness: true,
        ..config(RemoteMode::Enabled)
    }
}

/// A leader whose metadata records this manifest.
fn leader(log: LocalLog, recorded: &Manifest) -> Bench {
    let mut bench = Bench::new(RemoteMode::Enabled, log);
    bench.at.witness = Some(ManifestWitness::of(recorded, bench.at.wall));
    bench.step(Event::ConfigChanged(witnessed()));
    bench
}

fn found(segment: RemoteSegment) -> UploadedSegment {
    UploadedSegment {
        segment,
        leader_epochs: vec![(LeaderEpoch(2), segment.id.base_offset)],
    }
}

/// The manifest 4-8 is unreadable. The one before it has the segments up to `previous_end`.
fn unreadable(previous_end: Option<Offset>, segments: &[RemoteSegment]) -> Event {
    let named = manifest(&[(0, previous_end.unwrap_or(0))]).segments;
    Event::ManifestUnreadable(Box::new(ManifestRemains {
        partition: PARTITION,
        unreadable: manifest_id(4, 8),
        previous: previous_end.map(|end| Manifest {
            id: manifest_id(4, 7),
            ..manifest(&[(0, end)])
        }),
        listed: named.iter().chain(segments).map(|segment| segment.id).collect(),
        unnamed: segments.iter().copied().map(found).collect(),
    }))
}

fn read_twice(bench: &mut Bench, answer: Event) -> Vec<Effect> {
    assert_eq!(bench.step(answer.clone()), []);
    assert_eq!(bench.pass_second(), [Effect::ReadManifest]);
    bench.step(answer)
}

#[test]
fn nothing_is_deleted_before_the_metadata_records_the_manifest() {
    let former = manifest(&[(0, 40)]);
    let mut bench = leader(local(20, 40), &former);
    bench.step(Event::ManifestRead(Some(former)));
    bench.finish_write();
    bench.step(Event::RecordsDeleted(10));
    bench.finish_write();
    assert_eq!(bench.pass(DELETE_DELAY), []);
    assert_eq!(bench.log.local_deletion_end(), 0);
    assert_eq!(bench.log.next_tick(), Some(bench.at.now + Duration::from_secs(1)));

    let own = bench.log.unrecorded();
    bench.at.witness = own.map(|own| ManifestWitness {
        id: manifest_id(6, 0),
        ..own
    });
    assert_eq!(
        bench.pass_second(),
        [],
        "a later leader's manifest proves nothing"
    );
    bench.at.witness = own;
    assert!(deleted(&bench.pass_second()).contains(&segment(0, 10).id.into()));
    assert_eq!(
        (bench.log.local_deletion_end(), bench.log.unrecorded()),
        (40, None)
    );
}

#[test]
fn the_newest_manifest_is_recorded_when_the_feature_level_rises() {
    let (mut bench, _) = Bench::led(local(20, 40), Some(manifest(&[(0, 40)])));
    bench.finish_write();
    assert_eq!(bench.log.unrecorded(), None);
    bench.step(Event::ConfigChanged(witnessed()));
    assert_eq!(
        bench.log.unrecorded().map(|witness| witness.id),
        Some(manifest_id(5, 0))
    );
}

#[test]
fn a_leader_waits_for_the_witnessed_manifest() {
    let stale = Manifest {
        id: manifest_id(4, 7),
        ..manifest(&[(0, 30)])
    };
    let recorded = manifest(&[(0, 40)]);
    let mut bench = leader(local(0, 40), &recorded);
    for listed in [None, Some(stale)] {
        let hidden = Alarm::HiddenManifest {
            manifest: recorded.id,
        };
        assert_eq!(bench.step(Event::ManifestRead(listed)), [Effect::Raise(hidden)]);
        assert_eq!(bench.pass(DAY), [Effect::ReadManifest]);
    }
    assert!(written(&bench.step(Event::ManifestRead(Some(recorded)))).is_some());
}

#[test]
fn a_rebuilt_manifest_has_the_same_segments_and_log_start() {
    let mut recorded = manifest(&[(0, 40)]);
    recorded.set_log_start(15, WallMs(NOW_MS));
    let mut failed = segment(30, 40);
    failed.id.uuid = Uuid::nil();
    let mut deposed = segment(20, 27);
    deposed.id.leader_epoch = LeaderEpoch(3);
    let all = [0, 10, 20, 30, 40].map(|base| segment(base, base + 10));
    for (previous_end, unnamed) in [(Some(20), &all[2..]), (None, &all[..])] {
        let mut bench = leader(local(40, 40), &recorded);
        let remains = unreadable(previous_end, &[unnamed, &[failed, deposed]].concat());
        let effects = read_twice(&mut bench, remains);
        assert_eq!(
            alarms(&effects),
            [Alarm::Rebuilt {
                manifest: recorded.id
            }]
        );
        let rebuilt = written(&effects).unwrap();
        assert_eq!((rebuilt.log_start, &rebuilt.segments), (15, &recorded.segments));
        assert_eq!(bench.log.epoch_at(15), LeaderEpoch(2));
    }
}

#[test]
fn without_a_witness_an_operator_decides_whether_deleted_records_may_return() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(30, 40));
    bench.step(Event::Tick);
    let remains = unreadable(Some(20), &[segment(20, 30), segment(30, 40)]);
    let unknown = Alarm::UnknownLogStart {
        manifest: manifest_id(4, 8),
        end: 30,
    };
    assert_eq!(read_twice(&mut bench, remains.clone()), [Effect::Raise(unknown)]);
    let accepted = Config {
        lost_before: WallMs(NOW_MS),
        ..config(RemoteMode::Enabled)
    };
    assert_eq!(bench.step(Event::ConfigChanged(accepted)), [Effect::ReadManifest]);
    let effects = bench.step(remains);
    assert_eq!(
        (bench.log.log_start(30), upload_ranges(&effects)),
        (0, vec![(30, 40)])
    );
}

#[test]
fn missing_segments_stop_a_leader_until_an_operator_gives_them_up() {
    let mut bench = leader(local(20, 40), &manifest(&[(0, 40)]));
    let remains = unreadable(Some(20), &[segment(30, 40)]);
    let missing = Alarm::MissingSegments {
        manifest: manifest_id(4, 8),
        written_at: WallMs(NOW_MS),
    };
    assert_eq!(
        read_twice(&mut bench, remains.clone()),
        [Effect::Raise(missing.clone())]
    );
    for (lost_before, is_waiting) in [(NOW_MS, true), (NOW_MS + 1, false)] {
        let config = Config {
            lost_before: WallMs(lost_before),
            ..witnessed()
        };
        assert_eq!(bench.step(Event::ConfigChanged(config)), [Effect::ReadManifest]);
        let effects = bench.step(remains.clone());
        assert_eq!(bench.log.is_waiting(), is_waiting);
        assert_eq!(
            upload_ranges(&effects) == [(20, 30)],
            !is_waiting,
            "the disk has them"
        );
    }
}

#[test]
fn segments_that_only_restore_points_need_must_be_found_too() {
    let mut recorded = manifest(&[(0, 40)]);
    recorded.set_log_start(20, WallMs(NOW_MS));
    let mut bench = leader(local(20, 40), &recorded);
    let remains = unreadable(None, &[segment(10, 20), segment(20, 30), segment(30, 40)]);
    let effects = read_twice(&mut bench, remains);
    assert!(matches!(alarms(&effects)[..], [Alarm::MissingSegments { .. }]));
}

#[test]
fn a_segment_that_an_unclean_election_has_replaced_does_not_complete_a_manifest() {
    let mut recorded = manifest(&[(0, 40)]);
    recorded.leader_epochs.push((LeaderEpoch(3), 35));
    let mut bench = leader(local(40, 40), &recorded);
    let effects = read_twice(&mut bench, unreadable(Some(30), &[segment(30, 40)]));
    assert!(matches!(alarms(&effects)[..], [Alarm::MissingSegments { .. }]));
}

#[test]
fn segments_before_a_new_manifest_stay_until_the_log_and_the_backup_have_passed_them() {
    let mut bench = Bench::new(RemoteMode::Enabled, local(50, 60));
    bench.step(Event::Tick);
    let upload = uploads(&read_twice(&mut bench, Event::ManifestRead(None)))[0];
    bench.step(uploaded(&upload));
    bench.finish_write();
    let is_deleted = |bench: &mut Bench| {
        assert!(bench.pass(DAY).contains(&Effect::List));
        let (id, modified) = (segment(0, 10).id.into(), WallMs(0));
        let objects = vec![ListedObject {
            id,
            bytes: 110,
            modified,
        }];
        bench.step(Event::Listed {
            objects,
            is_last: true,
        });
        deleted(&bench.pass(DELETE_DELAY)).contains(&id)
    };
    let with_oldest_start = |oldest_start| {
        let needed = NeededSegments {
            oldest: MetadataOffset(1),
            oldest_start,
            end: Offset::MAX,
        };
        Event::ConfigChanged(Config {
            needed,
            ..config(RemoteMode::Enabled)
        })
    };
    assert!(!is_deleted(&mut bench));
    bench.step(with_oldest_start(0));
    bench.step(Event::RecordsDeleted(50));
    bench.finish_write();
    assert!(!is_deleted(&mut bench));
    bench.step(with_oldest_start(50));
    assert!(is_deleted(&mut bench));
}

#[test]
fn local_records_replace_those_of_a_run_that_a_recovery_gave_up() {
    let first_upload = |local_start, metadata| {
        let mut found = manifest(&[(0, 40)]);
        found.provenance.position = Some(strom_types::MetadataPosition {
            leadership: 1,
            index: MetadataOffset(60),
        });
        let mut bench = Bench::new(RemoteMode::Enabled, local(local_start, 50));
        bench.at.metadata = metadata;
        bench.at.witness = Some(ManifestWitness::of(&manifest(&[(0, 20)]), WallMs(NOW_MS)));
        bench.step(Event::Tick);
        let mut effects = bench.step(Event::ManifestRead(Some(found)));
        effects.extend(bench.step(Event::ManifestWritten));
        effects.extend(bench.pass_second());
        upload_ranges(&effects)[0]
    };
    let recovered = MetadataOffset(50).in_next_timeline();
    assert_eq!(first_upload(10, MetadataOffset(70)), (40, 50));
    assert_eq!(first_upload(10, recovered), (20, 30));
    assert_eq!(first_upload(30, recovered), (30, 40));
}

#[test]
fn the_former_manifest_stays_until_its_records_are_replaced() {
    let lead = |mode, compacted_end| {
        let mut found = manifest(&[(0, 40)]);
        found.provenance.compacted_end = compacted_end;
        found.provenance.position = Some(strom_types::MetadataPosition {
            leadership: 1,
            index: MetadataOffset(60),
        });
        let mut bench = Bench::new(mode, local(30, 40));
        bench.at.metadata = MetadataOffset(50).in_next_timeline();
        bench.step(Event::Tick);
        let effects = bench.step(Event::ManifestRead(Some(found)));
        (bench, effects)
    };
    let (mut bench, effects) = lead(RemoteMode::Enabled, 0);
    assert_eq!(
        (upload_ranges(&effects), written(&effects)),
        (vec![(30, 40)], None)
    );
    let effects = bench.step(uploaded(&uploads(&effects)[0]));
    assert_eq!(written(&effects).unwrap().end(), 40);
    for (mode, compacted_end) in [(RemoteMode::CopyDisabled, 0), (RemoteMode::Enabled, 40)] {
        assert_eq!(written(&lead(mode, compacted_end).1).unwrap().end(), 40);
    }
}
