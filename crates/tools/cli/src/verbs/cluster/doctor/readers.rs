//! Checks consumers: groups that lost records to retention, and hanging transactions that block read_committed
//! consumers.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::Offset;

use super::{Findings, Verdict};
use crate::exit::Error;
use crate::kafka::groups::list_groups_at;
use crate::kafka::offsets::{EARLIEST, OffsetSpecs, Offsets};
use crate::kafka::partition_names::{counted, named};
use crate::kafka::{Client, KafkaError, TopicPartition, TopicView};
use crate::verbs::txn::hanging;

/// Groups to check, since each needs two requests.
const GROUPS_MAX: usize = 200;
/// The default of `strom txn find-hanging`.
const HANGING_MINUTES: i64 = 15;

const LOST: &str = "`strom group describe GROUP` shows its lag; increase retention.ms, or add consumers";
const ABORT: &str = "read_committed consumers wait for it; `strom txn find-hanging` shows how to abort it";

impl Findings {
    pub(super) async fn groups(&mut self, client: &Client, topics: &[TopicView], brokers: &BTreeSet<i32>) {
        match lost_records(client, topics, brokers).await {
            Err(error) => self.request_failed("groups", "consumer groups", &error),
            Ok((checked, all, lost)) => {
                for (group, keys) in &lost {
                    let keys: Vec<String> = keys.iter().map(TopicPartition::to_string).collect();
                    let detail = format!(
                        "records were deleted before the group read them, in {}",
                        named(&keys)
                    );
                    self.add(Verdict::Warning, "groups", group, detail);
                    self.advise(LOST);
                }
                if checked < all {
                    let detail = format!("only {checked} of {all} groups were checked");
                    self.add(Verdict::Skipped, "groups", "consumer groups", detail);
                } else if lost.is_empty() {
                    let detail = format!("no group lost records to retention ({all} checked)");
                    self.add(Verdict::Ok, "groups", "consumer groups", detail);
                }
            }
        }
    }

    pub(super) async fn transactions(&mut self, client: &Client, topics: &[TopicView]) {
        match hanging(client, topics, HANGING_MINUTES).await {
            Ok(found) if found.is_empty() => {
                self.add(Verdict::Ok, "transactions", "all", "no hanging transactions");
            }
            Ok(found) => {
                let keys: BTreeSet<&TopicPartition> = found.iter().map(|open| &open.key).collect();
                let names: Vec<String> = keys.iter().map(ToString::to_string).collect();
                let detail = format!("{} with a hanging transaction", counted(names.len()));
                self.add(Verdict::Failed, "transactions", &named(&names), detail);
                self.advise(ABORT);
            }
            Err(Error::Kafka(error)) => self.request_failed("transactions", "all", &error),
            Err(error) => self.add(Verdict::Skipped, "transactions", "all", error.to_string()),
        }
    }
}

type LostRecords = BTreeMap<String, Vec<TopicPartition>>;

/// The number of groups that were checked, the number of all groups, and the partitions where a group lost records.
async fn lost_records(
    client: &Client,
    topics: &[TopicView],
    brokers: &BTreeSet<i32>,
) -> Result<(usize, usize, LostRecords), KafkaError> {
    let mut groups = BTreeSet::new();
    for &broker in brokers {
        let listed = list_groups_at(client, broker).await?;
        groups.extend(listed.into_iter().map(|group| group.group));
    }
    let mut committed: BTreeMap<&String, Offsets> = BTreeMap::new();
    for group in groups.iter().take(GROUPS_MAX) {
        committed.insert(group, client.committed(group).await?);
    }
    let led: BTreeSet<TopicPartition> = topics.iter().flat_map(TopicView::led_keys).collect();
    let keys = committed.values().flat_map(BTreeMap::keys);
    let wanted: OffsetSpecs = keys
        .filter(|key| led.contains(*key))
        .map(|key| (key.clone(), EARLIEST))
        .collect();
    let starts = match wanted.is_empty() {
        true => Offsets::new(),
        false => client.list_offsets(&wanted, false).await?,
    };
    let lost = committed.iter().filter_map(|(group, offsets)| {
        let behind = behind(offsets, &starts);
        (!behind.is_empty()).then(|| ((*group).clone(), behind))
    });
    Ok((committed.len(), groups.len(), lost.collect()))
}

/// The partitions where the next record of the group was deleted. A group that has read nothing of a partition has
/// lost nothing.
fn behind(committed: &Offsets, starts: &Offsets) -> Vec<TopicPartition> {
    let is_gone = |key: &TopicPartition, at: Offset| starts.get(key).is_some_and(|start| at < *start);
    let committed = committed.iter();
    committed
        .filter(|(key, at)| is_gone(key, **at))
        .map(|(key, _)| key.clone())
        .collect()
}
