//! `strom mirror check`: compares both clusters, and decides whether the source cluster can be switched off.

mod comparison;
mod groups;
mod obstacles;
mod producers;
mod records;
mod registry;
mod settings;
mod topics;

use clap::Args;
use serde::Serialize;
use strom_http_clients::registry::SchemaRegistry;
use strom_kafka_codec::messages::describe_mirrors_response::DescribedMirror;
use strom_operations::partition_names::named;
use strom_security::acl::ResourceType;
use strom_types::quantity;

use self::obstacles::{CheckScope, Obstacle, ObstacleKind, Obstacles};
use self::records::{CheckedTopic, compare_topics};
use super::acl_plan::surplus_warning;
use super::names::{NameFilter, TopicFilter};
use super::source::{SourceArgs, SourceCluster, check_identity, foreign_internal_topics, is_internal};
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::{Client, KafkaError};
use crate::output::{Block, Output, View};

const UNSEEN_CONSUMERS: &str =
    "note: consumers that do not join a group, such as those that use assign(), are not detected";
const UNCOMPARED_SETTINGS: &str = "note: passwords, quotas and group configs are not compared; `strom mirror plan` lists missing users and quotas";

/// Compare both clusters, and show whether the source cluster can be switched off
///
/// This machine reads from both clusters. It compares samples of the records, committed offsets, topic configs and
/// ACLs, and looks for groups and producers that still use the source. It reads compacted topics completely, and
/// compares the last committed value of each key. Without --require-ready, the exit code depends only on the records.
#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    topics: TopicFilter,
    /// Compare all records, and all keys of large compacted partitions
    #[arg(long)]
    full: bool,
    /// Exit with 3 if the source cluster is still needed
    #[arg(long)]
    require_ready: bool,
    /// URL of the source cluster's schema registry [default: schema.registry.url in the properties of the source]
    #[arg(long, value_name = "URL")]
    source_registry: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
}

#[derive(Serialize)]
struct Report {
    topics: Vec<CheckedTopic>,
    /// Partitions that differ or could not be read.
    problems: Vec<String>,
    /// Other reasons why the source cluster is still needed.
    obstacles: Vec<Obstacle>,
    #[serde(flatten)]
    unchecked: CheckLimits,
    /// Whether nothing that was checked needs the source cluster.
    is_ready: bool,
    verdict: String,
}

/// What the verdict does not cover.
#[derive(Default, Serialize)]
struct CheckLimits {
    /// Internal topics of other products, which no mirror copies.
    internal_topics: Vec<String>,
    /// Number of topics of the source that --topics leaves out.
    unchecked_topics: usize,
    /// Groups of the source whose consumers only commit offsets.
    simple_groups: Vec<String>,
    /// ACLs of the mirror's resources that only this cluster has.
    surplus_acls: Vec<String>,
}

impl View for Report {
    fn blocks(&self) -> Vec<Block> {
        let rows = self.topics.iter().map(|topic| {
            vec![
                topic.topic.clone(),
                topic.partitions.to_string(),
                topic.records.to_string(),
                topic.differing.to_string(),
            ]
        });
        let table = Block::table(
            &["TOPIC", "PARTITIONS", "COMPARED RECORDS", "DIFFERENT"],
            rows.collect(),
        );
        let mut lines = self.problems.clone();
        lines.extend(
            self.obstacles
                .iter()
                .map(|one| format!("- {}: {}", one.message, named(&one.names))),
        );
        if !self.unchecked.internal_topics.is_empty() {
            lines.push(format!(
                "note: internal topics are not copied: {}",
                named(&self.unchecked.internal_topics)
            ));
        }
        if !self.unchecked.simple_groups.is_empty() {
            let groups = named(&self.unchecked.simple_groups);
            lines.push(format!("note: check by hand where the consumers of these groups run, because they do not join: {groups}"));
        }
        lines.extend(surplus_warning(&self.unchecked.surplus_acls));
        if self.is_ready {
            lines.extend([UNSEEN_CONSUMERS, UNCOMPARED_SETTINGS].map(str::to_owned));
        }
        lines.push(self.verdict.clone());
        std::iter::once(table)
            .chain(lines.into_iter().map(Block::Line))
            .collect()
    }
}

pub(super) async fn run(
    args: &CheckArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let (here, source) = (
        connect.client(),
        args.source.unverified_cluster(&args.mirror, connect)?,
    );
    let filter = args.topics.filter()?;
    let old_registry = SchemaRegistry::of(args.source_registry.as_deref(), &source.properties);
    let old_registry = old_registry.map_err(Error::Usage)?;
    let names = [args.mirror.clone()];
    let mut mirror = here
        .describe_mirrors(Some(&names))
        .await?
        .pop()
        .unwrap_or_default();
    mirror.mirror_topics.retain(|topic| filter.selects(&topic.topic));
    let (topics, problems) =
        compare_topics(&mirror.mirror_topics, args.full, &source.client, &here, output).await?;
    let mut obstacles = Obstacles::default();
    let old_registry = old_registry.as_ref();
    let examined = Box::pin(examine(
        &mirror,
        &filter,
        &source,
        old_registry,
        &here,
        &mut obstacles,
    ))
    .await;
    let unchecked = obstacles.checked("topics", examined).unwrap_or_default();
    let obstacles = obstacles.into_list();
    let is_ready = problems.is_empty() && obstacles.is_empty();
    let report = Report {
        topics,
        problems,
        obstacles,
        is_ready,
        verdict: verdict(is_ready, unchecked.unchecked_topics),
        unchecked,
    };
    output.show(&report)?;
    match report.problems.len() {
        0 if args.require_ready && !is_ready => {
            Err(Error::Unhealthy("the source cluster is still needed".to_owned()))
        }
        0 => Ok(()),
        count => Err(Error::failed(
            format!(
                "{} differ, or could not be compared",
                quantity(count, "partition")
            ),
            format!(
                "keep the source cluster; strom mirror recopy {} copies failed topics again",
                args.mirror
            ),
        )),
    }
}

/// Compares everything but the records.
async fn examine(
    mirror: &DescribedMirror,
    filter: &NameFilter,
    source: &SourceCluster,
    old_registry: Option<&SchemaRegistry>,
    here: &Client,
    obstacles: &mut Obstacles,
) -> Result<CheckLimits, KafkaError> {
    obstacles.checked("the source", check_identity(mirror, &source.client, here).await);
    for (kind, what) in [
        (ResourceType::Topic, "topics"),
        (ResourceType::Group, "groups"),
        (ResourceType::TransactionalId, "transactional ids"),
    ] {
        if obstacles.checked(what, source.hides(kind).await) == Some(true) {
            let hidden = format!("{what} that the user may not describe at the source");
            obstacles.add(ObstacleKind::NotChecked, hidden);
        }
    }
    let mut views = source.client.all_topics().await?;
    let internal_topics = foreign_internal_topics(&views);
    views.retain(|topic| !is_internal(topic));
    let count = views.len();
    views.retain(|topic| filter.selects(&topic.name));
    let scope = CheckScope {
        source,
        here,
        old_registry,
        mirror,
        views: &views,
        is_complete: views.len() == count,
    };
    let appended = Box::pin(topics::appended_ends(&scope, obstacles)).await;
    topics::check_states(&scope, &appended, obstacles);
    let outcome = topics::check_ends(&scope, &appended, obstacles).await;
    obstacles.checked("end offsets", outcome);
    let outcome = producers::check(&scope, obstacles).await;
    obstacles.checked("producers", outcome);
    let outcome = groups::check(&scope, obstacles).await;
    let simple_groups = obstacles.checked("groups", outcome).unwrap_or_default();
    let outcome = settings::check_configs(&scope, obstacles).await;
    obstacles.checked("topic configs", outcome);
    let outcome = settings::check_durability(&scope, obstacles).await;
    obstacles.checked("replicas", outcome);
    let outcome = registry::check(&scope, obstacles).await;
    obstacles.checked("the schema registry", outcome);
    let outcome = settings::check_acls(&scope, obstacles).await;
    let surplus_acls = obstacles.checked("ACLs", outcome).unwrap_or_default();
    Ok(CheckLimits {
        internal_topics,
        unchecked_topics: count - views.len(),
        simple_groups,
        surplus_acls,
    })
}

fn verdict(is_ready: bool, unchecked_topics: usize) -> String {
    match (is_ready, unchecked_topics) {
        (false, _) => "not ready: do not switch off the source cluster yet".to_owned(),
        (true, 0) => "ready: the source cluster can be switched off".to_owned(),
        (true, count) => format!(
            "partly ready: the selected topics no longer need the source cluster, but --topics leaves out {}",
            quantity(count, "topic")
        ),
    }
}
