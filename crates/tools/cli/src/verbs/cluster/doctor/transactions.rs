//! Finds hanging transactions, which block read_committed consumers until somebody aborts them.

use std::collections::BTreeSet;

use strom_operations::partition_names::{counted, named};

use super::{Findings, Verdict};
use crate::exit::Error;
use crate::kafka::{Client, TopicPartition, TopicView};
use crate::verbs::txn::hanging;

/// The default of `strom txn find-hanging`.
const HANGING_MINUTES: i64 = 15;

const ABORT: &str = "read_committed consumers wait for it; `strom txn find-hanging` shows how to abort it";

impl Findings {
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
