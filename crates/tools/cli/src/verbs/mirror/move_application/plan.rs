//! Decides which topics and transactional ids belong to an application, and what remains unknown.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_codec::messages::describe_mirrors_response::DescribedMirror;
use strom_operations::mirror_status::has_switched;
use strom_operations::partition_names::named;
use strom_types::coordinator_partition;

pub(super) type NameSet = BTreeSet<String>;

/// Kafka Streams names its internal topics `APPLICATION-NAME-SUFFIX`. The last two are those of foreign key joins.
const STREAMS_SUFFIXES: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

/// What the operator asks for.
#[derive(Debug, Default)]
pub(super) struct MoveOptions {
    pub(super) group: String,
    pub(super) is_back: bool,
    pub(super) topics: NameSet,
    pub(super) transactional_ids: NameSet,
    /// Whether the operator has named transactional ids. The cluster may hide them.
    pub(super) is_transactional: bool,
    pub(super) has_no_others: bool,
    /// The topics that the mirror copies, or is about to copy.
    pub(super) copied: NameSet,
}

/// What one cluster shows about a group and about producers.
#[derive(Debug, Default)]
pub(super) struct ClusterSurvey {
    pub(super) groups: NameSet,
    /// Whether the group has had members here.
    pub(super) has_joined: bool,
    pub(super) topics: NameSet,
    /// The topics of the group's offsets and assignments.
    pub(super) reads: NameSet,
    /// All transactional ids.
    pub(super) writers: BTreeMap<String, TransactionalWriter>,
    /// The names and topics of idempotent producers that do not write through the mirror.
    pub(super) idempotent: BTreeMap<String, String>,
    /// The number of partitions of `__consumer_offsets`.
    pub(super) offsets_partitions: i32,
    /// The lists that may be incomplete, such as `groups`.
    pub(super) hidden: Vec<&'static str>,
}

/// Where the producer of a transactional id has written, as far as the partitions remember.
#[derive(Debug, Default)]
pub(super) struct TransactionalWriter {
    pub(super) topics: NameSet,
    pub(super) offsets_partitions: BTreeSet<i32>,
}

#[derive(Debug, Default)]
pub(super) struct ApplicationPlan {
    pub(super) request: MoveOptions,
    pub(super) forwards_writes: bool,
    /// Why the group cannot move at all, and what to do.
    pub(super) obstacle: Option<(String, &'static str)>,
    pub(super) reads: NameSet,
    pub(super) writes: NameSet,
    pub(super) transactional_ids: NameSet,
    /// Other transactional ids that write to the topics to switch.
    pub(super) other_ids: NameSet,
    /// Idempotent producers of the topics to promote. They may be a part of the application.
    pub(super) other_producers: NameSet,
    /// What only the operator can decide.
    pub(super) doubts: Vec<String>,
}

impl ClusterSurvey {
    /// The topics of `app-v2` also begin with `app-`, so a topic belongs to the longest group that fits.
    fn internal_topics(&self, group: &str) -> NameSet {
        let fits = |topic: &str, owner: &str| {
            topic
                .strip_prefix(owner)
                .is_some_and(|rest| rest.starts_with('-'))
        };
        let mut topics = self.topics.clone();
        topics.retain(|topic| {
            fits(topic, group)
                && STREAMS_SUFFIXES.iter().any(|suffix| topic.ends_with(suffix))
                && !self
                    .groups
                    .iter()
                    .any(|other| other.len() > group.len() && fits(topic, other))
        });
        topics
    }

    /// Whether each transactional id belongs to the application. `None` = unknown.
    fn ownership(&self, request: &MoveOptions) -> Vec<(&String, &TransactionalWriter, Option<bool>)> {
        let (group, internal) = (request.group.as_str(), self.internal_topics(&request.group));
        let is_own = |id: &str, writer: &TransactionalWriter| {
            if request.transactional_ids.contains(id) {
                Some(true)
            } else if let Some(application) = streams_application(id) {
                // Other clients use such names, too, so the name counts only if it is that of a group.
                match application == group || self.groups.contains(application) {
                    true => Some(application == group),
                    false => self.commits_for(group, writer),
                }
            } else if !writer.topics.is_disjoint(&internal) {
                Some(true)
            } else {
                self.commits_for(group, writer)
            }
        };
        self.writers
            .iter()
            .map(|(id, writer)| (id, writer, is_own(id, writer)))
            .collect()
    }

    /// Several groups can share a partition of `__consumer_offsets`. A producer that commits no offsets can belong to
    /// any application.
    fn commits_for(&self, group: &str, writer: &TransactionalWriter) -> Option<bool> {
        if writer.offsets_partitions.is_empty() {
            return None;
        }
        let partition_of = |name: &str| coordinator_partition(name, self.offsets_partitions);
        let own = partition_of(group);
        if !writer.offsets_partitions.contains(&own) {
            return Some(false);
        }
        let is_shared = self
            .groups
            .iter()
            .any(|other| other != group && partition_of(other) == own);
        (!is_shared && self.hidden.is_empty()).then_some(true)
    }
}

/// With `exactly_once_v2`, Kafka Streams uses the transactional ids `APPLICATION-UUID-THREAD`.
fn streams_application(id: &str) -> Option<&str> {
    let (mut rest, thread) = id.rsplit_once('-')?;
    thread.parse::<u32>().ok()?;
    for length in [12, 4, 4, 4, 8] {
        let (before, digits) = rest.rsplit_once('-')?;
        if digits.len() != length || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        rest = before;
    }
    Some(rest)
}

pub(super) fn listed(names: &NameSet) -> String {
    named(&Vec::from_iter(names.iter().cloned()))
}

impl ApplicationPlan {
    /// `origin` is the cluster that the application leaves. The other one may remember an earlier run.
    pub(super) fn new(
        request: MoveOptions,
        mirror: &DescribedMirror,
        origin: &ClusterSurvey,
        destination: &ClusterSurvey,
    ) -> Self {
        let (mut writes, mut transactional_ids) = (request.topics.clone(), NameSet::new());
        for survey in [origin, destination] {
            for (id, writer, is_own) in survey.ownership(&request) {
                if is_own == Some(true) {
                    transactional_ids.insert(id.clone());
                    writes.extend(writer.topics.iter().cloned());
                }
            }
        }
        let has_output = !writes.is_empty();
        writes.extend(origin.internal_topics(&request.group));
        let mut plan = ApplicationPlan {
            forwards_writes: mirror.forward_writes,
            obstacle: obstacle(&request.group, origin, destination),
            reads: &origin.reads & &request.copied,
            writes: &writes & &request.copied,
            transactional_ids,
            request,
            ..ApplicationPlan::default()
        };
        plan.find_other_writers(mirror, origin);
        if !plan.request.has_no_others {
            let used = &(&origin.reads | &writes) & &origin.topics;
            plan.doubts = plan.find_doubts(mirror, origin, &used, has_output);
        }
        plan
    }

    fn find_other_writers(&mut self, mirror: &DescribedMirror, origin: &ClusterSurvey) {
        let topics = self.topics_to_switch(mirror);
        for (id, writer) in &origin.writers {
            if !self.transactional_ids.contains(id) && !writer.topics.is_disjoint(&topics) {
                self.other_ids.insert(id.clone());
            }
        }
        // A revert does not disturb producers without transactions.
        for (name, topic) in &origin.idempotent {
            if !self.request.is_back && topics.contains(topic) {
                self.other_producers.insert(name.clone());
            }
        }
    }

    fn find_doubts(
        &self,
        mirror: &DescribedMirror,
        origin: &ClusterSurvey,
        used: &NameSet,
        has_output: bool,
    ) -> Vec<String> {
        let pending = self.pending_topics(mirror);
        let mut unknown_ids = NameSet::new();
        for (id, writer, is_own) in origin.ownership(&self.request) {
            if is_own.is_none()
                && !self.transactional_ids.contains(id)
                && !writer.topics.is_disjoint(&pending)
            {
                unknown_ids.insert(id.clone());
            }
        }
        // Nothing shows where a producer without transactions writes. Only forwarding makes that harmless.
        let unknown_topics = match self.request.is_back || !self.forwards_writes {
            true => &pending - &self.writes,
            false => NameSet::new(),
        };
        let mut doubts = Vec::new();
        for (text, names) in [
            ("these transactional ids may belong to it", unknown_ids),
            ("it may also write to these topics", unknown_topics),
            (
                "the mirror does not copy these topics of it",
                used - &self.request.copied,
            ),
        ] {
            if !names.is_empty() {
                doubts.push(format!("{text}: {}", listed(&names)));
            }
        }
        if self.is_transactional() && !has_output && !self.request.is_back {
            doubts.push("no partition remembers its transactions".to_owned());
        }
        doubts.extend(
            origin
                .hidden
                .iter()
                .map(|kind| format!("the cluster does not show all {kind}")),
        );
        doubts
    }

    fn is_transactional(&self) -> bool {
        self.request.is_transactional || !self.transactional_ids.is_empty()
    }

    /// Whether the application can write in its new cluster only after its topics have switched.
    pub(super) fn needs_switch(&self) -> bool {
        self.request.is_back || self.is_transactional() || !self.forwards_writes
    }

    pub(super) fn verb(&self) -> &'static str {
        if self.request.is_back { "revert" } else { "promote" }
    }

    /// The topics whose records are still written first in the cluster that the application leaves.
    fn pending_topics(&self, mirror: &DescribedMirror) -> NameSet {
        let mut pending = self.request.copied.clone();
        for topic in &mirror.mirror_topics {
            if topic
                .partitions
                .iter()
                .all(|one| has_switched(one, self.request.is_back))
            {
                pending.remove(topic.topic.as_str());
            }
        }
        pending
    }

    pub(super) fn topics_to_switch(&self, mirror: &DescribedMirror) -> NameSet {
        match self.needs_switch() {
            true => &self.pending_topics(mirror) & &self.writes,
            false => NameSet::new(),
        }
    }
}

fn obstacle(
    group: &str,
    origin: &ClusterSurvey,
    destination: &ClusterSurvey,
) -> Option<(String, &'static str)> {
    if !origin.groups.contains(group) && !destination.groups.contains(group) {
        return Some((
            format!("neither cluster shows the group {group}"),
            "check its name with strom group list",
        ));
    }
    (!origin.has_joined && !destination.has_joined).then(|| {
        (
            format!("the group {group} has never had members, so nothing shows whether its consumers run"),
            "move consumers that use assign() by hand (docs/from-kafka/moving-a-cluster.md)",
        )
    })
}
