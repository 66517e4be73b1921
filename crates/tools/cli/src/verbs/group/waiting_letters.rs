//! Warns before a change of offsets drops records that wait for a share group's dead-letter topic.

use std::collections::BTreeSet;

use crate::kafka::admin::share_groups::share_progress;
use crate::kafka::{Client, TopicPartition};
use crate::output::Output;

/// Errors are ignored: groups of other types have no such records, and the change itself reports any other cause.
pub(super) async fn warn_of_waiting_letters(
    client: &Client,
    group: &str,
    is_changed: impl Fn(&TopicPartition) -> bool,
    output: &mut Output,
) {
    let progress = Box::pin(share_progress(client, group)).await.unwrap_or_default();
    let changed = progress.into_iter().filter(|(key, _)| is_changed(key));
    let failures = BTreeSet::from_iter(changed.filter_map(|(_, progress)| progress.dead_letter_failure));
    for failure in failures {
        output.note(&format!(
            "{failure}. This change drops them from group {group} without a dead letter. To keep them, repair the topic first."
        ));
    }
}
