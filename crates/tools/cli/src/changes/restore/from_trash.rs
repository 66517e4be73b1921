//! Restores an entry of the trash, and reports how the new topic differs from the old one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use strom_operations::partition_names::named;
use strom_types::quantity;
use tokio::time::sleep;

use super::{CHECK_INTERVAL, RestoreTarget, RestoredTopic};
use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::kafka::admin::groups::{SHARE, list_groups};
use crate::kafka::admin::trash::{TrashItem, TrashItemGroup, TrashListing, describe_trash};
use crate::kafka::{Client, Deadline};
use crate::output::{Block, Output, View};

const OTHER_ENTRIES_MAX: usize = 5;
/// How long to wait for a coordinator that is not known to have groups of the topic.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(15);
const NO_COORDINATOR: &str = "A group coordinator is not available. Its groups get their offsets back if it returns while the trash has the topic.";
const LIST_GROUPS_TIMEOUT: Duration = Duration::from_secs(5);
const SHARE_GROUPS: &str = "share groups do not get their offsets back, and begin at share.auto.offset.reset. Run \
                            `strom group reset` for those that have read this topic";
const LIST_HINT: &str = "`strom trash list` shows what can be restored";
const STALLED: &str = "the brokers keep trying, and their logs name the cause; each partition needs the broker that has its \
                       records, so start all brokers; its disk needs room for a segment; \
                       if records are damaged, keep the new topic and restore again with --to, which prefers other \
                       brokers' copies; to accept the loss, repeat this command with --allow-missing";

#[derive(Serialize)]
struct RestoredEntry {
    #[serde(flatten)]
    topic: RestoredTopic,
    entry: String,
    /// The old topic's limits that the new one does not have, as `KEY=VALUE`.
    former_limits: Vec<String>,
    groups_restored: Vec<String>,
    groups_pending: Vec<String>,
    groups_without_offsets: Vec<String>,
    /// A coordinator is not available, so there may be more groups.
    lacks_groups: bool,
}

impl View for RestoredEntry {
    fn blocks(&self) -> Vec<Block> {
        let lists = [
            (
                "Retention is unlimited, so that the records do not expire again. It was",
                &self.former_limits,
            ),
            ("Groups that have their offsets again", &self.groups_restored),
            ("Groups that will get their offsets back", &self.groups_pending),
            (
                "Groups that do not get their offsets back",
                &self.groups_without_offsets,
            ),
        ];
        let lists = lists.into_iter().filter(|(_, items)| !items.is_empty());
        let lines = lists.map(|(title, items)| Block::Line(format!("{title}: {}", items.join(", "))));
        let missing = self.lacks_groups.then(|| Block::Line(NO_COORDINATOR.to_owned()));
        self.topic
            .blocks()
            .into_iter()
            .chain(lines)
            .chain(missing)
            .collect()
    }
}

/// Restores the entry with this id, or the first one. `listing` has the entries of the topic.
pub(crate) async fn restore_entry(
    target: &RestoreTarget<'_>,
    listing: &TrashListing,
    id: Option<&str>,
    client: &Client,
    output: &mut Output,
) -> Result<(), Error> {
    let running = running_entry(target, listing, id);
    let entry = match &running {
        Some(entry) => {
            output.note(&format!(
                "{} is already being restored, and keeps its configs",
                target.name()
            ));
            entry
        }
        None => select(target.topic, listing, id, output)?,
    };
    let created = target.create(&entry.restore_configs(), client).await;
    let created = created.map_err(|error| target.explain(error, LIST_HINT))?;
    note_unlisted_partitions(entry, created.num_partitions, output);
    let result = target
        .finish(created.num_partitions, STALLED, client, output)
        .await?;
    let losses = match target.dry_run {
        true => Some(entry.losses.clone()),
        false => target.losses(client).await,
    };
    if losses.is_none() {
        output.note(
            "the cluster has not reported whether records were left out; `strom cluster doctor` shows them",
        );
    }
    if entry.reason == "deleted" && target.name() == target.topic {
        Box::pin(note_share_groups(client, output)).await;
    }
    let (groups, lacks_groups) = groups(target, entry, listing, client).await;
    let names = |is_wanted: fn(&TrashItemGroup) -> bool| -> Vec<String> {
        let wanted = groups.iter().filter(|group| is_wanted(group));
        wanted.map(|group| group.group.clone()).collect()
    };
    let has_retention = target
        .configs
        .iter()
        .any(|config| config.parts().0.starts_with("retention."));
    output.show(&RestoredEntry {
        topic: RestoredTopic {
            name: target.name().to_owned(),
            source: "the trash".to_owned(),
            partitions: created.num_partitions,
            result,
            losses: losses.unwrap_or_else(|| entry.losses.clone()),
        },
        entry: entry.id.clone(),
        former_limits: if has_retention {
            Vec::new()
        } else {
            entry.former_limits.clone()
        },
        groups_restored: names(|group| group.is_restored),
        groups_pending: names(is_pending),
        groups_without_offsets: names(|group| !group.is_restored && !group.is_restorable),
        lacks_groups,
    })
}

/// The entry from which the new topic is already being restored. The trash may have evicted what was copied, so its
/// losses are not those of the restore.
fn running_entry(target: &RestoreTarget<'_>, listing: &TrashListing, id: Option<&str>) -> Option<TrashItem> {
    let running = listing.restores.get(target.name())?;
    let listed = listing.entries.iter().find(|entry| entry.id == *running);
    id.is_none_or(|id| id == running).then(|| TrashItem {
        id: running.clone(),
        topic: target.topic.to_owned(),
        losses: Vec::new(),
        ..listed.cloned().unwrap_or_default()
    })
}

fn select<'a>(
    topic: &str,
    listing: &'a TrashListing,
    id: Option<&str>,
    output: &mut Output,
) -> Result<&'a TrashItem, Error> {
    for problem in &listing.problems {
        output.note(&format!("the trash may have more: {problem}"));
    }
    let Some(entry) = listing
        .entries
        .iter()
        .find(|entry| id.is_none_or(|id| entry.id == id))
    else {
        let wanted = id.map_or_else(|| "records".to_owned(), |id| format!("entry {id}"));
        return Err(Error::failed(
            format!("the trash has no {wanted} of {topic}"),
            LIST_HINT,
        ));
    };
    if id.is_none() && listing.entries.len() > 1 {
        let others: Vec<String> = listing
            .entries
            .iter()
            .skip(1)
            .take(OTHER_ENTRIES_MAX)
            .map(summary)
            .collect();
        output.note(&format!(
            "the default is entry {}. `strom trash restore {topic} --entry ID` restores another one: {}",
            summary(entry),
            others.join(", ")
        ));
    }
    let late = entry.partitions.iter().find(|source| source.start_offset > 0);
    if let Some(source) = late.filter(|_| entry.reason == "expired") {
        output.note(&format!(
            "older records have left the trash: for example, partition {} begins at offset {}",
            source.partition, source.start_offset
        ));
    }
    Ok(entry)
}

/// A partition whose entries have expired looks like one that has lost nothing.
fn note_unlisted_partitions(entry: &TrashItem, partitions: i32, output: &mut Output) {
    let listed = entry.partitions.len();
    if entry.reason == "expired" && usize::try_from(partitions).is_ok_and(|all| listed < all) {
        output.note(&format!(
            "the trash has records of {listed} of {partitions} partitions. The others get no older records back"
        ));
    }
}

/// Share groups lose their offsets with the topic, so nothing shows which of them have read it.
async fn note_share_groups(client: &Client, output: &mut Output) {
    let Ok(mut groups) = list_groups(&client.with_own_connections(LIST_GROUPS_TIMEOUT)).await else {
        return output.note(SHARE_GROUPS);
    };
    groups.retain(|group| group.group_type() == SHARE);
    if !groups.is_empty() {
        let names = Vec::from_iter(groups.into_iter().map(|group| group.group));
        output.note(&format!("{SHARE_GROUPS}: {}", named(&names)));
    }
}

fn summary(entry: &TrashItem) -> String {
    let (offsets, time) = (quantity(entry.records, "offset"), rfc3339(entry.deleted_at));
    format!("{} ({offsets}, {} at {time})", entry.id, entry.reason)
}

/// Whether a restore under the topic's own name has yet to return the group's offsets.
pub(crate) fn is_pending(group: &TrashItemGroup) -> bool {
    group.is_restorable && !group.is_restored
}

/// Waits until the groups of the old topic have offsets of the new one. Also returns whether a coordinator is missing.
async fn groups(
    target: &RestoreTarget<'_>,
    entry: &TrashItem,
    listing: &TrashListing,
    client: &Client,
) -> (Vec<TrashItemGroup>, bool) {
    let (mut groups, has_same_name) = (BTreeMap::new(), target.name() == target.topic);
    for mut group in entry.groups.iter().cloned() {
        group.is_restorable &= has_same_name;
        group.is_restored = false;
        groups.insert(group.group.clone(), group);
    }
    let mut lacks_groups = has_same_name && listing.lacks_groups;
    let Some(limit) = target.stall_timeout.filter(|_| !target.dry_run) else {
        return (groups.into_values().collect(), lacks_groups);
    };
    let [for_offsets, for_coordinators] = [limit, limit.min(COORDINATOR_TIMEOUT)].map(Deadline::after);
    let mut pause = Duration::ZERO;
    while (groups.values().any(is_pending) && !for_offsets.has_passed())
        || (lacks_groups && !for_coordinators.has_passed())
    {
        sleep(std::mem::replace(&mut pause, CHECK_INTERVAL)).await;
        let Ok(listing) = describe_trash(client, Some(target.topic)).await else {
            continue;
        };
        lacks_groups = listing.lacks_groups;
        // The groups are listed only as long as their entry.
        let Some(now) = listing.entries.into_iter().find(|other| other.id == entry.id) else {
            break;
        };
        // Groups may have been deleted.
        groups.retain(|_, _| lacks_groups);
        groups.extend(now.groups.into_iter().map(|group| (group.group.clone(), group)));
    }
    (groups.into_values().collect(), lacks_groups)
}
