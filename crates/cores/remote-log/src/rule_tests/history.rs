//! Topics whose tiering or compaction was switched, and metadata that has lost such a change.

use super::*;

fn with_history(mode: RemoteMode, tiering_changed_at: MetadataOffset, compaction_ended_at: u64) -> Config {
    let history = TopicHistory {
        tiering_changed_at,
        compaction_ended_at: MetadataOffset(compaction_ended_at),
    };
    Config {
        history,
        ..config(mode)
    }
}

fn leader(config: Config, log: LocalLog) -> Bench {
    let mut bench = Bench::new(config.mode, log);
    bench.log.config = config;
    bench.step(Event::Tick);
    bench
}

fn tiered_since(index: u64) -> Event {
    let mut manifest = manifest(&[(0, 40)]);
    manifest.provenance.tiered_since = MetadataOffset(index);
    Event::ManifestRead(Some(manifest))
}

#[test]
fn segments_stay_if_the_controllers_have_lost_that_the_topic_is_tiered() {
    let enabled_again = with_history(RemoteMode::Enabled, MetadataOffset(9).in_next_timeline(), 0);
    for mode in [RemoteMode::BackedUp, RemoteMode::Disabled] {
        let mut bench = leader(config(mode), local(40, 40));
        assert_eq!(bench.step(tiered_since(20)), [Effect::Raise(Alarm::TieringLost)]);
        assert_eq!(bench.pass(DAY), []);
        assert!(bench.log.is_waiting());
        let effects = bench.step(Event::ConfigChanged(enabled_again.clone()));
        assert_eq!(written(&effects).unwrap().segments.len(), 4);
        assert_eq!(bench.log.log_start(40), 0);

        // The manifest is read only afterwards.
        let mut bench = leader(config(mode), local(40, 40));
        bench.step(Event::ConfigChanged(enabled_again.clone()));
        bench.step(tiered_since(20));
        assert_eq!(bench.log.log_start(40), 0);
    }
}

#[test]
fn a_leader_that_outlives_the_loss_of_the_setting_writes_nothing() {
    let mut bench = leader(
        with_history(RemoteMode::Enabled, MetadataOffset(20), 0),
        local(40, 40),
    );
    bench.step(tiered_since(20));
    bench.finish_write();
    let effects = bench.step(Event::ConfigChanged(config(RemoteMode::BackedUp)));
    assert_eq!(effects, [Effect::Raise(Alarm::TieringLost)]);
}

#[test]
fn a_later_disabling_gives_up_the_segments() {
    let mut bench = leader(
        with_history(RemoteMode::Disabled, MetadataOffset(30), 0),
        local(40, 40),
    );
    assert_eq!(written(&bench.step(tiered_since(20))).unwrap().segments, []);
}

#[test]
fn a_manifest_of_an_old_release_brings_no_deleted_records_back() {
    let log_start = |enabled_at| {
        let mut bench = leader(with_history(RemoteMode::Enabled, enabled_at, 0), local(30, 40));
        bench.step(tiered_since(0));
        bench.log.log_start(30)
    };
    assert_eq!(log_start(MetadataOffset(20)), 30);
    assert_eq!(log_start(MetadataOffset(0)), 0, "it may always have been tiered");
    assert_eq!(
        log_start(MetadataOffset(20).in_next_timeline()),
        0,
        "after a recovery"
    );
}

#[test]
fn one_leader_uploads_all_records_that_were_compacted() {
    let config = with_history(RemoteMode::Enabled, MetadataOffset(20), 19);
    let mut first = leader(config.clone(), local(0, 20));
    let upload = uploads(&first.step(Event::ManifestRead(None)))[0];
    let partial = written(&first.step(uploaded(&upload))).unwrap();
    first.finish_write();
    first.pass_second();
    assert_eq!(partial.segments.len(), 1);
    assert_eq!(
        (first.log.local_deletion_end(), first.log.confirmed_end()),
        (0, Some(0))
    );

    let mut partial = Manifest::clone(&partial);
    partial.id = manifest_id(4, 0);
    let mut next = leader(config.clone(), local(0, 20));
    let mut effects = next.step(Event::ManifestRead(Some(partial)));
    for expected in [(0, 10), (10, 20), (20, 25)] {
        assert_eq!(upload_ranges(&effects), [expected]);
        effects = next.step(uploaded(&uploads(&effects)[0]));
    }
    let whole = written(&next.step(Event::ManifestWritten)).unwrap();
    next.finish_write();
    next.pass_second();
    assert_eq!(next.log.local_deletion_end(), 25);

    let mut whole = Manifest::clone(&whole);
    whole.id = manifest_id(4, 1);
    let effects = leader(config, local(0, 40)).step(Event::ManifestRead(Some(whole)));
    assert_eq!(upload_ranges(&effects), [(25, 30)]);
}
