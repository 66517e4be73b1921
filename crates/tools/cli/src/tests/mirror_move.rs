//! `strom mirror move` finds the topics of an application, and switches them only after it has stopped.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::describe_producers_response::ProducerState;

use super::mirror_clusters::{COPYING, MirrorCluster, PROMOTED};
use crate::ExitCode;

const STREAMS_ID: &str = "billing-0a1b2c3d-0000-4000-8000-0123456789ab-1";

/// The source and this cluster. The group `billing` reads `orders`, and writes to it in transactions.
fn clusters(state: i8) -> (MirrorCluster, MirrorCluster) {
    let (mut source, mut here) = (MirrorCluster::new("old"), MirrorCluster::new("new"));
    source.transactional_ids = vec![(STREAMS_ID, 7)];
    source.producers.push(ProducerState {
        producer_id: 7,
        ..Default::default()
    });
    (here.levels, here.forwards_writes) = ((10, 10), true);
    (here.copy.state, here.copy.lag_ms, here.copy.observed_ms) = (state, 0, 60_000);
    here.selected_groups = vec![".*"];
    (source, here)
}

#[tokio::test]
async fn a_stopped_application_moves_there_and_back() {
    for (state, option, wanted, text) in [
        (COPYING, "", vec!["action 10 orders"], "address of this cluster"),
        (COPYING, " --dry-run", vec![], "promote: orders"),
        (PROMOTED, " -o json", vec![], r#""step": "ready""#),
        (
            PROMOTED,
            " --back",
            vec!["action 6 orders"],
            "address of the source cluster",
        ),
    ] {
        let (source, here) = clusters(state);
        let line = format!("move old --group billing --yes{option}");
        let (ran, changes) = here.changed_by(&line, source).await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
        assert_eq!(changes, wanted);
        assert!(
            ran.out.contains(text) && ran.out.contains(STREAMS_ID),
            "{}",
            ran.out
        );
    }
}

#[tokio::test]
async fn a_command_that_comes_too_early_changes_nothing() {
    type ClusterChange = fn(&mut MirrorCluster, &mut MirrorCluster);
    let cases: [(ClusterChange, &str, &str); 6] = [
        (|source, _| source.has_members = true, "", "stop the application"),
        (|_, here| here.copy.lag_ms = -1, "", "orders is COPYING"),
        (|_, here| here.copy.written_ms = 0, "", "without direct writes"),
        (
            |source, _| source.hides = Some(ApiKey::DescribeTransactions),
            "",
            "all transactional ids",
        ),
        (|source, _| source.committed = 49, " --back", "has its offsets"),
        (
            |_, here| here.selected_groups = vec!["other"],
            "",
            "does not copy the group",
        ),
    ];
    for (change, option, text) in cases {
        let (mut source, mut here) = clusters(COPYING);
        change(&mut source, &mut here);
        let line = format!("move old --group billing --yes --wait 1ms{option}");
        let (ran, changes) = here.changed_by(&line, source).await;
        assert_eq!((ran.code, changes.len()), (ExitCode::Failed, 0), "{}", ran.err);
        assert!(ran.err.contains(text), "{}", ran.err);
    }
}
