//! What a check examines, and the reasons that it finds for keeping the source cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde::Serialize;
use strom_http_clients::registry::SchemaRegistry;
use strom_kafka_codec::messages::describe_mirrors_response::DescribedMirror;

use crate::kafka::{Client, TopicView};
use crate::verbs::mirror::source::SourceCluster;

pub(super) struct CheckScope<'a> {
    pub(super) source: &'a SourceCluster,
    pub(super) here: &'a Client,
    pub(super) old_registry: Option<&'a SchemaRegistry>,
    /// Has only the selected topics.
    pub(super) mirror: &'a DescribedMirror,
    /// The selected topics of the source, sorted by name. The mirror may lack some.
    pub(super) views: &'a [TopicView],
    /// Whether all topics of the source are selected.
    pub(super) is_complete: bool,
}

impl CheckScope<'_> {
    pub(super) fn selects(&self, topic: &str) -> bool {
        self.views
            .binary_search_by(|view| view.name.as_str().cmp(topic))
            .is_ok()
    }

    /// The names of the mirror's topics.
    pub(super) fn mirrored(&self) -> BTreeSet<String> {
        self.mirror
            .mirror_topics
            .iter()
            .map(|topic| topic.topic.to_string())
            .collect()
    }
}

/// In the order of the output. Scripts rely on the names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ObstacleKind {
    TopicsNotCopied,
    TopicsNotPromoted,
    TopicsDiverged,
    RecordsMissing,
    DirectWrites,
    ActiveProducers,
    OpenTransactions,
    ActiveGroups,
    GroupsNotCopied,
    OffsetsBehind,
    ConfigsDiffer,
    LessDurable,
    AclsMissing,
    RegistryNotMoved,
    SchemaIdsConflict,
    NotChecked,
}

impl ObstacleKind {
    fn message(self) -> &'static str {
        match self {
            Self::TopicsNotCopied => "topics that the mirror does not copy",
            Self::TopicsNotPromoted => "topics that are not promoted",
            Self::TopicsDiverged => {
                "diverged topics, which may have other records at the source (`strom mirror append-late`)"
            }
            Self::RecordsMissing => {
                "promoted partitions with more records at the source (`strom mirror append-late`)"
            }
            Self::DirectWrites => "topics that were written directly at the source in the last minute",
            Self::ActiveProducers => "producers that wrote to the source in the last minute",
            Self::OpenTransactions => "open transactions at the source",
            Self::ActiveGroups => "groups with members at the source",
            Self::GroupsNotCopied => "groups that have offsets only at the source",
            Self::OffsetsBehind => "groups whose offsets here are behind the source",
            Self::ConfigsDiffer => "topic configs that differ",
            Self::AclsMissing => "ACLs that exist only at the source",
            Self::LessDurable => "topics that tolerate fewer failures here",
            Self::RegistryNotMoved => "schema registries that wait for `strom mirror move-registry`",
            Self::SchemaIdsConflict => "schema ids that cannot be served",
            Self::NotChecked => "could not be checked",
        }
    }
}

#[derive(Serialize)]
pub(super) struct Obstacle {
    kind: ObstacleKind,
    pub(super) message: &'static str,
    pub(super) names: Vec<String>,
}

#[derive(Default)]
pub(super) struct Obstacles(BTreeMap<ObstacleKind, BTreeSet<String>>);

impl Obstacles {
    pub(super) fn add(&mut self, kind: ObstacleKind, name: String) {
        self.0.entry(kind).or_default().insert(name);
    }

    /// An error is an obstacle, because the source may still be needed for `what`.
    pub(super) fn checked<T>(&mut self, what: &str, outcome: Result<T, impl Display>) -> Option<T> {
        if let Err(error) = &outcome {
            self.add(ObstacleKind::NotChecked, format!("{what} ({error})"));
        }
        outcome.ok()
    }

    pub(super) fn into_list(self) -> Vec<Obstacle> {
        let obstacles = self.0.into_iter().map(|(kind, names)| Obstacle {
            kind,
            message: kind.message(),
            names: names.into_iter().collect(),
        });
        obstacles.collect()
    }
}
