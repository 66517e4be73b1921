//! The commands of a mirror rely only on the cluster that the brokers copy.

use super::mirror_clusters::{COPYING, MirrorCluster};
use crate::ExitCode;

const FAILED: i8 = 4;

#[tokio::test]
async fn a_wrong_address_of_the_source_changes_nothing() {
    for (id, message) in [
        ("new", "this same cluster"),
        ("third", "another cluster than old"),
    ] {
        for (line, state) in [
            ("recopy old --all --yes", FAILED),
            ("move old --group billing --yes", COPYING),
            ("move-registry old --yes", COPYING),
            ("promote old --topics _schemas --yes", COPYING),
        ] {
            let mut here = MirrorCluster::with_registry("new", &[]);
            (here.copy.state, here.copy.observed_ms) = (state, 60_000);
            let (ran, changes) = here.changed_by(line, MirrorCluster::with_registry(id, &[])).await;
            assert_eq!((ran.code, changes.len()), (ExitCode::Failed, 0), "{line}");
            assert!(ran.err.contains(message), "{line}: {}", ran.err);
        }
    }
}
