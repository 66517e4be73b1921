//! Says before a deletion how long the trash keeps the records.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::Client;
use crate::kafka::admin::trash::{TrashRetention, trash_retentions};
use crate::output::human_duration;

/// The notice must not delay the deletion, or its error, for long.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct TrashNotice {
    /// Lines to append to the plan. Empty if the server has no trash, or has not answered.
    pub(super) text: String,
    pub(super) keeps_all: bool,
}

impl TrashNotice {
    pub(super) async fn of(topics: &[String], client: &Client) -> Self {
        let client = client.with_own_connections(NOTICE_TIMEOUT);
        let mut groups: BTreeMap<TrashRetention, Vec<String>> = BTreeMap::new();
        for (topic, retention) in trash_retentions(&client, topics).await.unwrap_or_default() {
            groups.entry(retention).or_default().push(topic);
        }
        let lines = groups
            .iter()
            .map(|(retention, topics)| line(*retention, &topics.join(", ")));
        TrashNotice {
            text: lines.collect(),
            keeps_all: !groups.is_empty()
                && groups
                    .keys()
                    .all(|kept| matches!(kept, TrashRetention::Millis(_))),
        }
    }
}

fn line(retention: TrashRetention, topics: &str) -> String {
    match retention {
        TrashRetention::Millis(millis) => format!(
            "\nThe trash keeps the records of {topics} for up to {}, while the disks have spare space. \
             `strom trash restore` restores them, and `strom trash purge` destroys them.",
            human_duration(millis)
        ),
        TrashRetention::LacksRoom => {
            format!("\nThe trash may not keep the records of {topics}, because the disks are too full.")
        }
        TrashRetention::Disabled => format!(
            "\nThe trash does not keep the records of {topics} (strom.trash.retention.ms=0, or an internal topic). \
             Deleting such a topic also purges its earlier entries."
        ),
        TrashRetention::BelowLevel => format!(
            "\nThe trash does not keep the records of {topics}. It needs feature level 10 (`strom features upgrade`)."
        ),
    }
}
