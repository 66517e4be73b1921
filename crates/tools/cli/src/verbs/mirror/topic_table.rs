//! The table with the progress of a mirror's topics.

use strom_operations::mirror_status::TopicStatus;

use crate::output::{Block, or_dash};

pub(super) fn topic_table(topics: &[TopicStatus]) -> Block {
    let row = |topic: &TopicStatus| {
        vec![
            topic.topic.clone(),
            topic.state.to_owned(),
            topic.partitions.to_string(),
            or_dash(topic.lag_records),
            or_dash(topic.lag_seconds.map(|seconds| format!("{seconds} s"))),
            or_dash(topic.copied_percent.map(|percent| format!("{percent} %"))),
        ]
    };
    Block::table(
        &["TOPIC", "STATE", "PARTITIONS", "LAG", "BEHIND", "COPIED"],
        topics.iter().map(row).collect(),
    )
}
