//! Warns before a change of offsets drops records that wait for a share group's dead-letter topic.

use std::collections::BTreeSet;

use strom_types::{DEAD_LETTERS_WAITING, ErrorCode};

use crate::kafka::admin::share_groups::share_progress;
use crate::kafka::{Client, KafkaError, TopicPartition};
use crate::output::Output;

/// Call it before the question that confirms the change.
pub(super) async fn warn_of_waiting_letters(
    client: &Client,
    group: &str,
    is_changed: impl Fn(&TopicPartition) -> bool,
    output: &mut Output,
) {
    let mut progress = match Box::pin(share_progress(client, group)).await {
        Ok(progress) => progress,
        // It is not a share group.
        Err(
            KafkaError::Unsupported { .. }
            | KafkaError::Server {
                code: ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion,
                ..
            },
        ) => return,
        Err(error) => {
            return output.note(&format!(
                "cannot check whether this change drops records that wait for their dead letters: {error}"
            ));
        }
    };
    progress.retain(|key, progress| is_changed(key) && progress.has_waiting_letters);
    for failure in BTreeSet::from_iter(
        progress
            .into_values()
            .map(|progress| progress.dead_letter_failure),
    ) {
        let (reason, remedy) = match &failure {
            Some(failure) => (failure.as_str(), "repair the topic"),
            None => (DEAD_LETTERS_WAITING, "run a consumer of the group"),
        };
        output.note(&format!(
            "{reason}. This change drops them from group {group} without a dead letter. To keep them, {remedy} first."
        ));
    }
}
