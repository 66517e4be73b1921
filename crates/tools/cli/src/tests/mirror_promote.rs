//! `strom mirror promote` needs evidence that no producer writes to the source cluster directly.

use strom_kafka_codec::messages::describe_producers_response::ProducerState;

use super::mirror_clusters::{COPYING, MirrorCluster, PROMOTING};
use crate::ExitCode;

fn copying(levels: (i16, i16), observed_ms: i64) -> MirrorCluster {
    let mut here = MirrorCluster::new("new");
    (here.levels, here.copy.state, here.copy.observed_ms) = (levels, COPYING, observed_ms);
    here
}

#[tokio::test]
async fn a_source_that_was_not_observed_is_not_quiet() {
    for (here, option, text) in [
        (copying((10, 10), 5_000), "--dry-run", "not known yet"),
        (copying((10, 10), 5_000), "--wait 1ms", "not known yet"),
        (copying((10, 9), -1), "--wait 1ms", "not known yet"),
        (copying((9, 9), -1), "--wait 1h", "cannot confirm"),
    ] {
        let line = format!("promote old --all --yes {option}");
        let (ran, changes) = here.changed_by(&line, MirrorCluster::new("old")).await;
        assert_eq!((ran.code, changes.len()), (ExitCode::Failed, 0), "{}", ran.err);
        assert!(ran.err.contains(text), "{}", ran.err);
    }
}

#[tokio::test]
async fn the_promotion_waits_for_the_minute_and_names_known_producers() {
    for (level, option, change) in [
        (10, "", "action 10 orders"),
        (9, "", "action 3 orders"),
        (10, " --force", "action 3 orders"),
    ] {
        let (mut source, mut here) = (MirrorCluster::new("old"), copying((10, level), 0));
        source.producers.push(ProducerState {
            producer_id: 7,
            ..Default::default()
        });
        here.progress = |copy| copy.observed_ms += 15_000;
        let line = format!("promote old --all --yes{option}");
        let (ran, changes) = here.changed_by(&line, source).await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert_eq!(changes, [change]);
        for text in [
            "waiting until the leaders",
            "still knows them: producer 7 in orders",
        ] {
            assert_eq!(ran.err.contains(text), option.is_empty(), "{}", ran.err);
        }
    }
}

#[tokio::test]
async fn below_level_10_a_direct_write_cancels_a_promotion_that_waits() {
    let mut here = copying((10, 9), 60_000);
    here.is_slow = true;
    here.progress = |copy| {
        if copy.state == PROMOTING {
            copy.written_ms = 0;
        }
    };
    let source = MirrorCluster::new("old");
    let (ran, changes) = here.changed_by("promote old --all --yes", source).await;
    assert!(ran.err.contains("directly in the last minute"), "{}", ran.err);
    assert_eq!(changes, ["action 3 orders", "action 5 orders"]);
}

#[tokio::test]
async fn the_topic_of_a_registry_is_promoted_only_by_its_name() {
    for (choice, change) in [
        ("--all", "action 3 orders"),
        ("--topics .*", "action 3 orders"),
        ("--topics _schemas,orders", "action 3 _schemas,orders"),
    ] {
        let mut here = copying((10, 10), 0);
        here.mirrored = vec!["_schemas", "orders"];
        let line = format!("promote old {choice} --yes --force");
        let (ran, changes) = here.changed_by(&line, MirrorCluster::new("old")).await;
        assert_eq!(changes, [change], "{}", ran.err);
        let is_left_out = ran.err.contains("_schemas is left out");
        assert_eq!(is_left_out, !change.contains("_schemas"), "{}", ran.err);
    }
}
