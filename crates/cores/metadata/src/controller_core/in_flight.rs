//! The batch in flight: its raft entries, and the replies that wait for the last of them.

use std::collections::{BTreeSet, VecDeque};

use prost::Message;
use strom_proto::convert::{service_error, topic_id_partition};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode};

use super::RequestId;
use crate::commands::Reply;
use crate::image::Image;

/// Bytes of the tag and the length before each record of a batch.
const FRAMING_BYTES: usize = 6;

pub(super) type Records = Vec<v1::MetadataRecord>;

/// Replies that wait for a commit, and their requests. Changes by the controller itself have no request.
pub(super) type Waiting = Vec<(Option<RequestId>, Result<Reply, v1::ServiceError>)>;

/// Groups changes into raft entries of limited size. A change is split only if it is larger than an entry.
pub(super) struct Entries {
    bytes_max: usize,
    done: VecDeque<Records>,
    open: Records,
    open_bytes: usize,
    bytes: usize,
}

impl Entries {
    pub(super) fn new(bytes_max: usize) -> Self {
        Entries {
            bytes_max,
            done: VecDeque::new(),
            open: Records::new(),
            open_bytes: 0,
            bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.done.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a change of the image `before`. Returns an error if the change is too large and must not be split.
    pub(super) fn add(&mut self, records: Records, before: &Image) -> Result<(), v1::ServiceError> {
        let bytes = encoded_len(&records);
        let parts = if bytes <= self.bytes_max {
            vec![records]
        } else {
            split(records, self.bytes_max, before).ok_or_else(|| {
                let text = format!(
                    "The change has {bytes} bytes, and an entry of the metadata log can have at most {}.",
                    self.bytes_max
                );
                service_error(ErrorCode::PolicyViolation, text)
            })?
        };
        for part in parts {
            let bytes = encoded_len(&part);
            if self.open_bytes + bytes > self.bytes_max {
                self.done.push_back(std::mem::take(&mut self.open));
                self.open_bytes = 0;
            }
            self.open_bytes += bytes;
            self.bytes += bytes;
            self.open.extend(part);
        }
        Ok(())
    }

    fn close(mut self) -> VecDeque<Records> {
        self.done.push_back(self.open);
        self.done
    }
}

fn encoded_len(records: &[v1::MetadataRecord]) -> usize {
    records
        .iter()
        .map(|record| record.encoded_len() + FRAMING_BYTES)
        .sum()
}

/// Splits a change of existing partitions into records that are valid by themselves. If the leadership is lost in
/// between, the caller gets INDETERMINATE and retries.
///
/// Partitions come before the broker state or config that changed them. So a broker never appears as fenced or
/// registered again while it still leads or is in an ISR. Only when a broker is unfenced, its state comes first. A new
/// controller completes missing elections.
fn split(records: Records, bytes_max: usize, before: &Image) -> Option<Vec<Records>> {
    let of_partitions = |record: &v1::MetadataRecord| {
        matches!(record.record, Some(Record::Partition(_) | Record::Partitions(_)))
    };
    let (partitions, causes): (Records, Records) = records.into_iter().partition(of_partitions);
    let grows = partitions.iter().any(|record| creates_partitions(record, before));
    let self_contained = |record: &v1::MetadataRecord| {
        matches!(
            record.record,
            Some(Record::Broker(_) | Record::BrokerState(_) | Record::RemoveBroker(_) | Record::Config(_))
        )
    };
    if grows || causes.len() > 1 || !causes.iter().all(self_contained) {
        return None;
    }
    let returns = causes.iter().any(|record| brings_into_service(record, before));
    let ordered: Records = if returns {
        causes.into_iter().chain(partitions).collect()
    } else {
        partitions.into_iter().chain(causes).collect()
    };
    let fits = |record: &v1::MetadataRecord| record.encoded_len() + FRAMING_BYTES <= bytes_max;
    ordered
        .iter()
        .all(fits)
        .then(|| ordered.into_iter().map(|record| vec![record]).collect())
}

fn creates_partitions(record: &v1::MetadataRecord, before: &Image) -> bool {
    let is_new = |partition: &v1::PartitionRecord| {
        topic_id_partition(&partition.topic_id, partition.partition)
            .map_or(true, |key| before.partition(key).is_none())
    };
    match &record.record {
        Some(Record::Partition(partition)) => is_new(partition),
        Some(Record::Partitions(pack)) => pack.partitions.iter().any(is_new),
        _ => false,
    }
}

fn brings_into_service(record: &v1::MetadataRecord, before: &Image) -> bool {
    match &record.record {
        Some(Record::BrokerState(state)) => {
            let served = before
                .broker(BrokerId(state.broker_id))
                .is_some_and(|broker| broker.is_active());
            !served && !state.fenced && !state.in_controlled_shutdown
        }
        _ => false,
    }
}

/// Entries and replies of a batch. Raft has one entry at a time.
pub(super) struct InFlight {
    waiting: Waiting,
    rest: VecDeque<Records>,
    proposed: bool,
    /// Some entries are already committed.
    begun: bool,
}

impl InFlight {
    /// Returns `None` if there is nothing to propose.
    pub(super) fn begin(entries: Entries, waiting: Waiting) -> Option<Self> {
        (!entries.is_empty()).then(|| InFlight {
            waiting,
            rest: entries.close(),
            proposed: false,
            begun: false,
        })
    }

    /// A change by the controller itself, which nobody waits for.
    pub(super) fn of_record(record: Record) -> Self {
        InFlight {
            waiting: Waiting::new(),
            rest: VecDeque::from([vec![v1::MetadataRecord { record: Some(record) }]]),
            proposed: false,
            begun: false,
        }
    }

    /// The next entry, unless raft still has one.
    pub(super) fn next_entry(&mut self) -> Option<Records> {
        if self.proposed {
            return None;
        }
        self.proposed = true;
        self.rest.pop_front()
    }

    /// Records a commit. Returns whether it was the last entry.
    pub(super) fn committed(&mut self) -> bool {
        self.proposed = false;
        self.begun = true;
        self.rest.is_empty()
    }

    pub(super) fn begun(&self) -> bool {
        self.begun
    }

    pub(super) fn into_waiting(self) -> Waiting {
        self.waiting
    }
}

/// Brokers whose registration is in service in `before`, but not in `after`.
pub(super) fn leaving(before: &Image, after: &Image) -> BTreeSet<BrokerId> {
    let stays = |id: BrokerId, epoch: BrokerEpoch| {
        after
            .broker(id)
            .is_some_and(|broker| broker.epoch == epoch && !broker.fenced)
    };
    let leavers = before
        .live_brokers()
        .filter(|broker| !stays(broker.id, broker.epoch));
    leavers.map(|broker| broker.id).collect()
}
