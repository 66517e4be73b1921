//! The production code that may remove or shorten files and objects. `clippy.toml` forbids it everywhere else.

use std::collections::BTreeSet;

use crate::sources::{production, root, sources};

/// Only `destruction.rs` and `deletion.rs` destroy records.
const EXCEPTIONS: &[&str] = &[
    "crates/base/transport/src/grpc_server.rs",
    "crates/io/log/src/log/shared/reclaiming_file.rs",
    "crates/io/log/src/log/shared/retrying_storage.rs",
    "crates/io/log/src/storage/auxiliary.rs",
    "crates/io/log/src/storage/disk.rs",
    "crates/io/log/src/storage/disk_file.rs",
    "crates/io/log/src/trash/destruction.rs",
    "crates/io/object-store/src/cache/folder.rs",
    "crates/io/object-store/src/deletion.rs",
    "crates/io/raft-node/src/store/lock.rs",
    "crates/io/raft-node/src/store/wal_tail.rs",
    "crates/services/controller/src/recovery.rs",
    "crates/testing/testkit/src/cluster.rs",
    "crates/tools/cli/src/profiles.rs",
    "crates/tools/cli/src/verbs/support_bundle.rs",
];

#[test]
fn only_listed_files_remove_files_and_objects() {
    let mut found = BTreeSet::new();
    for file in sources() {
        let text: String = production(&file.text).split_whitespace().collect();
        let text = text.replace("cfg_attr(test,allow(clippy::disallowed_methods", "");
        if text.contains("clippy::disallowed_methods") {
            found.insert(file.path);
        }
    }
    let listed: BTreeSet<_> = EXCEPTIONS.iter().map(|path| root().join(path)).collect();
    let differing = Vec::from_iter(found.symmetric_difference(&listed));
    assert!(
        differing.is_empty(),
        "unlisted or unused exceptions: {differing:?}"
    );
}
