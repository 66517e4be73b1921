//! `strom mirror recopy` deletes a failed topic only if the source has its records.

use strom_config::FORMER_TOPIC_IDS;
use strom_mirror::MirrorFailure;

use super::mirror_clusters::{COPYING, MirrorCluster, OF_TOPIC, StoredRecord};
use crate::ExitCode;

const FAILED: i8 = 4;
/// The id of every scripted topic.
const TOPIC_ID: &str = "00000000-0000-0000-0000-000000000007";
const OTHER_ID: &str = "00000000-0000-0000-0000-000000000008";
const FIRST: StoredRecord = (0, "a", Some("first"));
const SECOND: StoredRecord = (1, "a", Some("second"));
const OTHER: StoredRecord = (1, "b", Some("other"));

/// A source with these records, and a failed copy of `FIRST` and `SECOND` in which no group has an offset.
fn clusters(records: &[StoredRecord]) -> (MirrorCluster, MirrorCluster) {
    let (mut source, mut here) = (MirrorCluster::new("old"), MirrorCluster::new("new"));
    (source.records, here.records) = (records.to_vec(), vec![FIRST, SECOND]);
    (here.levels, here.copy.state, here.groups) = ((10, 10), FAILED, Vec::new());
    (source, here)
}

/// Both outcomes contain a part of the message.
async fn assert_recopy(
    (source, here): (MirrorCluster, MirrorCluster),
    options: &str,
    outcome: Result<&str, &str>,
) {
    let line = format!("recopy old --topics orders {options}");
    let (ran, changes) = here.changed_by(line.trim_end(), source).await;
    assert_eq!(changes.len(), usize::from(outcome.is_ok()), "{line}: {}", ran.err);
    assert_eq!(ran.code == ExitCode::Ok, outcome.is_ok(), "{line}: {}", ran.err);
    let (Ok(message) | Err(message)) = outcome;
    assert!(ran.err.contains(message), "{line}: {}", ran.err);
}

#[tokio::test]
async fn records_that_only_this_cluster_has_are_deleted_only_by_force() {
    for (state, last, options, outcome) in [
        (FAILED, SECOND, "--yes", Ok("copying orders")),
        (FAILED, OTHER, "--yes", Err("failover")),
        (FAILED, OTHER, "--yes --force", Ok("copying orders")),
        (FAILED, SECOND, "", Err("--yes")),
        (COPYING, SECOND, "--yes --force", Err("no failed topic")),
    ] {
        let (source, mut here) = clusters(&[FIRST, last]);
        here.copy.state = state;
        assert_recopy((source, here), options, outcome).await;
    }
}

#[tokio::test]
async fn a_compaction_gap_needs_no_force_while_the_source_has_the_same_log() {
    for (record, id, outcome) in [
        (SECOND, TOPIC_ID, Ok("copying orders")),
        (SECOND, OTHER_ID, Err("at offset 0")),
        (FIRST, TOPIC_ID, Err("at offset 1")),
        (OTHER, TOPIC_ID, Err("at offset 1")),
    ] {
        let (source, mut here) = clusters(&[record]);
        here.copy.detail = MirrorFailure::Compacted { offset: 2 }.to_string().into();
        here.configs.push((FORMER_TOPIC_IDS, id, OF_TOPIC));
        assert_recopy((source, here), "--yes", outcome).await;
    }
}

#[tokio::test]
async fn offsets_are_dropped_only_on_request() {
    for (last, options, outcome) in [
        (SECOND, "--yes", Err("billing")),
        (SECOND, "--yes --drop-offsets", Ok("billing")),
        (OTHER, "--yes --drop-offsets", Err("failover")),
        (OTHER, "--yes --force", Ok("billing")),
    ] {
        let (source, mut here) = clusters(&[FIRST, last]);
        here.groups.clone_from(&source.groups);
        assert_recopy((source, here), options, outcome).await;
    }
}
