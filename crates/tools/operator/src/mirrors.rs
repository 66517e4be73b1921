//! Decides which topics the operator leaves to a mirror.

use std::collections::BTreeMap;

use strom_java_regex::NameFilter;
use strom_kafka_client::admin::mirrors::CopyState;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorTopic};
use strom_operations::mirror_status::state_of;

use crate::status::{Failure, Reason};

/// The topics that the mirrors of a cluster copy, or may copy later.
#[derive(Debug, Default)]
pub(crate) struct MirroredTopics {
    /// The mirror of each topic that is not promoted yet.
    copied: BTreeMap<String, String>,
    /// The selection of each mirror, until all its topics are promoted. `None` if it has an unknown syntax.
    selections: BTreeMap<String, Option<NameFilter>>,
}

impl MirroredTopics {
    pub(crate) fn of(mirrors: &[DescribedMirror]) -> Self {
        let texts = |texts: &[ByteStr]| -> Vec<String> { texts.iter().map(ToString::to_string).collect() };
        let mut topics = MirroredTopics::default();
        for mirror in mirrors {
            let copies = &mirror.mirror_topics;
            for copy in copies.iter().filter(|copy| follows_source(copy)) {
                topics
                    .copied
                    .insert(copy.topic.to_string(), mirror.name.to_string());
            }
            if copies.is_empty() || copies.iter().any(follows_source) {
                let filter = NameFilter::new(&texts(&mirror.topics), &texts(&mirror.excluded_topics));
                topics.selections.insert(mirror.name.to_string(), filter.ok());
            }
        }
        topics
    }

    /// The mirror sets the partitions and configs of its topics.
    pub(crate) fn check_change(&self, topic: &str) -> Result<(), Failure> {
        self.copied.get(topic).map_or(Ok(()), |mirror| {
            Err(Reason::Mirrored.because(format!(
                "the mirror {mirror} copies topic {topic}; the operator waits for its promotion"
            )))
        })
    }

    /// A mirror never copies a topic whose name is taken. The source may lack the topic only for a moment, because
    /// another operator applies the same resource there.
    pub(crate) fn check_creation(&self, topic: &str) -> Result<(), Failure> {
        let mut selections = self.selections.iter();
        let selecting =
            selections.find(|(_, filter)| filter.as_ref().is_none_or(|filter| filter.selects_topic(topic)));
        selecting.map_or(Ok(()), |(mirror, _)| {
            Err(Reason::Mirrored.because(format!(
                "the mirror {mirror} selects topic {topic} and has not copied it yet; if the source cluster will never \
                 have this topic, create it with `strom topic create`"
            )))
        })
    }
}

fn follows_source(topic: &MirrorTopic) -> bool {
    let mut states = topic.partitions.iter().map(state_of);
    states.any(|state| !matches!(state, CopyState::Promoted | CopyState::Diverged))
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::messages::describe_mirrors_response::MirrorPartition;

    use super::*;

    const COPYING: i8 = 0;
    const PROMOTED: i8 = 3;

    fn mirror(pattern: &'static str, states: &[i8]) -> MirroredTopics {
        let copy = |&state: &i8| MirrorTopic {
            topic: "shop-orders".into(),
            partitions: vec![MirrorPartition {
                state,
                ..Default::default()
            }],
        };
        MirroredTopics::of(&[DescribedMirror {
            name: "old".into(),
            topics: vec![pattern.into()],
            excluded_topics: vec![".*-tmp".into()],
            mirror_topics: states.iter().map(copy).collect(),
            ..Default::default()
        }])
    }

    #[test]
    fn a_selected_topic_is_not_created_until_all_copies_are_promoted() {
        for states in [&[][..], &[COPYING]] {
            let topics = mirror("shop-.*", states);
            assert_eq!(
                topics.check_creation("shop-carts").unwrap_err().reason,
                Reason::Mirrored
            );
            assert!(topics.check_creation("shop-tmp").is_ok() && topics.check_creation("other").is_ok());
            assert!(topics.check_change("shop-carts").is_ok());
            assert_eq!(topics.check_change("shop-orders").is_ok(), states.is_empty());
        }
        assert!(
            mirror("shop-.*", &[PROMOTED])
                .check_creation("shop-carts")
                .is_ok()
        );
    }

    #[test]
    fn an_unknown_selection_counts_as_all_topics() {
        assert!(mirror("shop[", &[]).check_creation("other").is_err());
    }
}
