//! Warns before a change of offsets drops records that wait for a share group's dead-letter topic.

use std::collections::BTreeSet;

use strom_kafka_client::admin::share_groups::share_progress;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_types::{DEAD_LETTERS_WAITING, ErrorCode};

/// Show these before the question that confirms the change.
pub async fn waiting_letter_warnings(
    client: &Client,
    group: &str,
    is_changed: impl Fn(&TopicPartition) -> bool,
) -> Vec<String> {
    let mut progress = match Box::pin(share_progress(client, group)).await {
        Ok(progress) => progress,
        // It is not a share group.
        Err(
            KafkaError::Unsupported { .. }
            | KafkaError::Server {
                code: ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion,
                ..
            },
        ) => return Vec::new(),
        Err(error) => {
            return vec![format!(
                "cannot check whether this change drops records that wait for their dead letters: {error}"
            )];
        }
    };
    progress.retain(|key, progress| is_changed(key) && progress.has_waiting_letters);
    let failures = BTreeSet::from_iter(
        progress
            .into_values()
            .map(|progress| progress.dead_letter_failure),
    );
    let warnings = failures.iter().map(|failure| {
        let (reason, remedy) = match failure {
            Some(failure) => (failure.as_str(), "repair the topic"),
            None => (DEAD_LETTERS_WAITING, "run a consumer of the group"),
        };
        format!("{reason}. This change drops them from group {group} without a dead letter. To keep them, {remedy} first.")
    });
    warnings.collect()
}
