//! Restores an entry of the trash, and reports how the new topic differs from the old one.

use std::time::Duration;

use serde::Serialize;
use strom_types::quantity;
use tokio::time::sleep;

use super::{CHECK_INTERVAL, RestoreTarget, RestoredTopic};
use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::kafka::admin::trash::{TrashItem, TrashItemGroup, TrashListing, describe_trash};
use crate::kafka::{Client, Deadline};
use crate::output::{Block, Output, View};

const OTHER_ENTRIES_MAX: usize = 5;
/// How long to wait until the coordinators have restored the committed offsets.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(15);
const LIST_HINT: &str = "`strom trash list` shows what can be restored";
const STALLED: &str = "the brokers keep trying, and their logs name the cause; each partition needs the broker that has its \
                       records, so start all brokers; if records are damaged, delete the new topic, and \
                       restore the entry with --allow-missing";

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
        self.topic.blocks().into_iter().chain(lines).collect()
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
    let entry = select(target.topic, listing, id, output)?;
    let created = target.create(&entry.restore_configs(), client).await;
    let created = created.map_err(|error| target.explain(error, LIST_HINT))?;
    let result = target
        .finish(created.num_partitions, STALLED, client, output)
        .await?;
    let losses = match target.dry_run {
        true => Some(entry.losses.clone()),
        false => target.losses(client).await,
    };
    if losses.is_none() {
        output.note("the cluster has not reported whether transactions were aborted; `strom cluster doctor` shows them");
    }
    let groups = groups(target, entry, client).await;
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
    })
}

fn select<'a>(topic: &str, listing: &'a TrashListing, id: Option<&str>, output: &mut Output) -> Result<&'a TrashItem, Error> {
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
    Ok(entry)
}

fn summary(entry: &TrashItem) -> String {
    let (records, time) = (quantity(entry.records, "record"), rfc3339(entry.deleted_at));
    format!("{} ({records}, {} at {time})", entry.id, entry.reason)
}

fn is_pending(group: &TrashItemGroup) -> bool {
    group.is_restorable && !group.is_restored
}

/// The groups of the old topic, and whether they have offsets of the new one.
async fn groups(target: &RestoreTarget<'_>, entry: &TrashItem, client: &Client) -> Vec<TrashItemGroup> {
    let mut groups = entry.groups.clone();
    for group in &mut groups {
        group.is_restorable &= target.name() == target.topic;
        group.is_restored = false;
    }
    let deadline = Deadline::after(OFFSETS_TIMEOUT);
    let waits = !target.dry_run && target.stall_timeout.is_some();
    while waits && groups.iter().any(is_pending) && !deadline.has_passed() {
        let listing = describe_trash(client, Some(target.topic))
            .await
            .unwrap_or_default();
        let Some(now) = listing.entries.iter().find(|other| other.id == entry.id) else {
            break;
        };
        for group in &mut groups {
            if let Some(state) = now.groups.iter().find(|other| other.group == group.group) {
                group.clone_from(state);
            }
        }
        if groups.iter().any(is_pending) {
            sleep(CHECK_INTERVAL).await;
        }
    }
    groups
}
