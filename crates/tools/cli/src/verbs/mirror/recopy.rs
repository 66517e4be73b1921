//! `strom mirror recopy`: deletes failed copies, so that the mirror copies them again.

mod evidence;

use std::collections::BTreeSet;

use clap::Args;
use futures::{StreamExt, TryStreamExt};
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorTopic};
use strom_operations::mirror_status::state_of;

use self::evidence::check_source_has_records;
use super::names::TopicChoice;
use super::source::{CONCURRENT_MAX, SourceArgs};
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::admin::groups::list_groups;
use crate::kafka::admin::mirrors::{CopyState, MIRROR_CHECKS_LEVEL};
use crate::kafka::admin::share_groups::stored_offsets;
use crate::kafka::admin::topic_changes::delete_topic;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// Delete failed topics here, and copy them again from the start
///
/// The command first checks that the source cluster has each record of these topics, except those that its log
/// compaction has removed. It refuses if a group that runs here has offsets in them.
#[derive(Args, Clone, Debug)]
pub(crate) struct RecopyArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    topics: TopicChoice,
    #[command(flatten)]
    source: SourceArgs,
    /// Let groups that run here lose their offsets in the topics. They continue according to auto.offset.reset
    #[arg(long)]
    drop_offsets: bool,
    /// Delete the topics even if only this cluster may have some of their records. Implies --drop-offsets
    #[arg(long)]
    force: bool,
    /// Check the topics and show the groups, without deleting anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(
    args: &RecopyArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let (client, mirror) = (connect.client(), &args.mirror);
    let described = failed_topics(args, &client).await?;
    let names = names_of(&described);
    if !args.force {
        if !client.has_finalized_level(MIRROR_CHECKS_LEVEL).await? {
            return Err(Error::failed(
                format!(
                    "below strom.version {MIRROR_CHECKS_LEVEL}, a client could create an ordinary topic with the same name"
                ),
                "raise the level with strom features upgrade, or stop the topics' clients and add --force",
            ));
        }
        let source = args.source.cluster(mirror, connect).await?;
        for topic in &described.mirror_topics {
            let checked = check_source_has_records(topic, &source.client, &client).await;
            checked.map_err(|reason| {
                Error::failed(
                    format!(
                        "only this cluster may have some records of {}: {reason}",
                        topic.topic
                    ),
                    format!(
                        "strom mirror failover {mirror} --topics {} keeps them; --force deletes them",
                        topic.topic
                    ),
                )
            })?;
        }
    }
    let listed = names.join(", ");
    let plan = match check_groups(args, &described, &client).await?.as_slice() {
        [] => format!("to delete here and copy again: {listed}"),
        groups => format!(
            "to delete here and copy again: {listed}\nthese groups lose their offsets in them: {}",
            groups.join(", ")
        ),
    };
    if args.dry_run {
        output.note(&plan);
        return Ok(());
    }
    output.confirm(&plan, args.yes)?;
    // The comparison and the question take time, in which someone may have failed a topic over.
    let now = failed_topics(args, &client).await?;
    if !states_of(&now).eq(states_of(&described)) {
        return Err(Error::failed(
            "the topics have changed meanwhile",
            "run the command again",
        ));
    }
    check_groups(args, &now, &client).await?;
    for name in &names {
        delete_topic(&client, name).await?;
    }
    output.note(&format!(
        "copying {listed} again; strom mirror describe {mirror} shows the progress"
    ));
    Ok(())
}

/// The mirror with only the chosen topics that have failed. There is at least one.
async fn failed_topics(args: &RecopyArgs, client: &Client) -> Result<DescribedMirror, Error> {
    let (filter, mirror) = (args.topics.filter()?, &args.mirror);
    let described = client
        .describe_mirrors(Some(std::slice::from_ref(mirror)))
        .await?;
    let mut described = described.into_iter().next().unwrap_or_default();
    let has_failed = |topic: &MirrorTopic| {
        topic
            .partitions
            .iter()
            .any(|one| state_of(one) == CopyState::Failed)
    };
    described
        .mirror_topics
        .retain(|topic| filter.selects(&topic.topic) && has_failed(topic));
    match described.mirror_topics.is_empty() {
        true => Err(Error::failed(
            format!("no failed topic of the mirror {mirror} matches"),
            format!("strom mirror describe {mirror}"),
        )),
        false => Ok(described),
    }
}

fn names_of(mirror: &DescribedMirror) -> Vec<String> {
    let topics = mirror.mirror_topics.iter();
    topics.map(|topic| topic.topic.to_string()).collect()
}

fn states_of(mirror: &DescribedMirror) -> impl Iterator<Item = (&str, i8)> {
    let topics = mirror.mirror_topics.iter();
    topics.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|one| (topic.topic.as_str(), one.state))
    })
}

/// Returns the groups that lose their offsets, if the operator has allowed that.
async fn check_groups(
    args: &RecopyArgs,
    mirror: &DescribedMirror,
    client: &Client,
) -> Result<Vec<String>, Error> {
    let groups = affected_groups(mirror, client).await?;
    match groups.is_empty() || args.drop_offsets || args.force {
        true => Ok(groups),
        false => Err(Error::failed(
            format!(
                "these groups would lose their offsets, and repeat or skip records: {}",
                groups.join(", ")
            ),
            "stop them, write down their offsets, and add --drop-offsets. Reset the offsets when the copy has caught up",
        )),
    }
}

/// The groups with offsets in the mirror's topics. Those that still run in the source get their offsets from there again.
async fn affected_groups(mirror: &DescribedMirror, client: &Client) -> Result<Vec<String>, KafkaError> {
    let topics = BTreeSet::from_iter(names_of(mirror));
    let at_source = mirror.mirror_groups.iter().filter(|group| !group.is_here);
    let at_source: BTreeSet<&str> = at_source.map(|group| group.group_id.as_str()).collect();
    let mut groups = list_groups(client).await?;
    groups.retain(|listed| !at_source.contains(listed.group.as_str()));
    let offsets = groups.into_iter().map(|listed| async move {
        let offsets = stored_offsets(client, &listed.group, &listed.kind).await?;
        Ok::<_, KafkaError>((listed.group, offsets))
    });
    let offsets: Vec<_> = futures::stream::iter(offsets)
        .buffered(CONCURRENT_MAX)
        .try_collect()
        .await?;
    let affected = offsets
        .into_iter()
        .filter(|(_, offsets)| offsets.keys().any(|key| topics.contains(&*key.topic)));
    Ok(affected.map(|(group, _)| group).collect())
}
