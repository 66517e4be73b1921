//! The summary of a run of `strom produce`.

use std::collections::BTreeMap;

use serde::Serialize;
use strom_types::quantity;

use crate::kafka::produce::producer::DeliveredBatch;
use crate::output::{Block, View, human_bytes};

#[derive(Debug, Default, Serialize)]
pub(super) struct Summary {
    pub(super) topic: String,
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) elapsed_ms: u64,
    pub(super) partitions: Vec<PartitionSummary>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct PartitionSummary {
    partition: i32,
    records: u64,
    /// Null with acks=0, where the broker returns no offsets.
    first_offset: Option<i64>,
    last_offset: Option<i64>,
}

impl View for Summary {
    fn blocks(&self) -> Vec<Block> {
        vec![Block::Line(format!(
            "{} ({}) written to {} in {} ms",
            quantity(self.records, "record"),
            human_bytes(self.bytes),
            self.position().unwrap_or_else(|| self.topic.clone()),
            self.elapsed_ms
        ))]
    }
}

impl Summary {
    /// The position of the record, if there is only one.
    fn position(&self) -> Option<String> {
        let written = self.partitions.first().filter(|_| self.records == 1)?;
        let offset = written.first_offset?;
        Some(format!("{}-{} at offset {offset}", self.topic, written.partition))
    }
}

#[derive(Default)]
pub(super) struct Tally {
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) partitions: BTreeMap<i32, PartitionSummary>,
}

impl Tally {
    pub(super) fn add(&mut self, batch: &DeliveredBatch) -> (u64, u64) {
        let (records, bytes) = (batch.stamps.len() as u64, batch.payload_bytes as u64);
        self.records += records;
        self.bytes += bytes;
        let partition = batch.partition;
        let none = PartitionSummary {
            partition,
            records: 0,
            first_offset: None,
            last_offset: None,
        };
        let written = self.partitions.entry(partition).or_insert(none);
        written.records += records;
        if batch.base_offset >= 0 {
            let last = batch
                .base_offset
                .saturating_add_unsigned(records)
                .saturating_sub(1);
            written.first_offset = Some(
                written
                    .first_offset
                    .map_or(batch.base_offset, |o| o.min(batch.base_offset)),
            );
            written.last_offset = Some(written.last_offset.map_or(last, |o| o.max(last)));
        }
        (records, bytes)
    }
}
