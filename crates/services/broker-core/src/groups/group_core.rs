//! Implements a coordinator's [`Core`] with the state machine of `strom-groups`, and adds metrics and logging.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_groups::{
    Config, ConsumerGroupRecord, Coordinator as Groups, Effect as GroupEffect, EndTransaction, Event,
    GroupCounts, GroupState, Producer, Record, Reply, ShareGroupRecord, StreamsGroupRecord,
};
use strom_kafka_codec::{DecodeError, EncodeError};
use strom_records::{ControlMarker, MarkerKind};
use strom_types::{ExpiryHold, GROUP_METADATA_TOPIC, Mono, ProducerEpoch, ProducerId};
use tracing::{info, warn};

use super::metrics::GroupMetrics;
use super::records;
use crate::coordinator::{BatchKind, Core, CurrentTime, Effect, Input, KeyValue, earlier};
use crate::expiry_clock::CoordinatorRetention;
use crate::partition::TxnMarker;

/// Delay before a change appears in the metrics, since counting visits all groups.
const COUNT_AFTER: Duration = Duration::from_secs(1);

pub struct GroupCore {
    groups: Groups,
    effects: Vec<GroupEffect>,
    metrics: GroupMetrics,
    /// The counts of this coordinator that the metrics contain.
    counted: GroupCounts,
    /// When to count again. Set if there was an event since the last count.
    count_at: Option<Mono>,
}

impl GroupCore {
    pub fn new(config: Config, metrics: GroupMetrics) -> Self {
        GroupCore {
            groups: Groups::new(config),
            effects: Vec::new(),
            metrics,
            counted: GroupCounts::default(),
            count_at: None,
        }
    }

    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    fn count(&mut self, now: GroupCounts) {
        self.metrics.recount(&self.counted, &now);
        self.counted = now;
    }

    fn take_event(&mut self, now: CurrentTime, event: Event) {
        self.groups.step(now.mono, now.wall, event, &mut self.effects);
        self.count_at.get_or_insert(now.mono + COUNT_AFTER);
    }

    fn tick(&mut self, now: CurrentTime) {
        if self.groups.next_deadline().is_some_and(|due| due <= now.mono) {
            self.take_event(now, Event::Tick);
        }
        if self.count_at.is_some_and(|due| due <= now.mono) {
            self.count_at = None;
            self.count(self.groups.counts());
        }
    }

    fn pass_on(&mut self, effects: &mut Vec<Effect<Self>>) {
        for effect in self.effects.drain(..) {
            match effect {
                GroupEffect::Append { token, records } => {
                    if records.iter().any(begins_rebalance) {
                        self.metrics.consumer_group_rebalanced();
                    }
                    if records.iter().any(begins_streams_rebalance) {
                        self.metrics.streams_group_rebalanced();
                    }
                    if records.iter().any(begins_share_rebalance) {
                        self.metrics.share_group_rebalanced();
                    }
                    effects.push(Effect::Append { token, records });
                }
                GroupEffect::AppendInTransaction {
                    token,
                    producer,
                    records,
                } => effects.push(Effect::AppendAs {
                    token,
                    kind: BatchKind::Transactional(producer.id, producer.epoch),
                    records,
                }),
                GroupEffect::WriteMarker { token, marker } => effects.push(Effect::AppendAs {
                    token,
                    kind: BatchKind::Marker(txn_marker(marker)),
                    records: Arc::from([]),
                }),
                GroupEffect::Reply { request, reply } => {
                    if let Reply::OffsetCommit(errors) = &reply {
                        let committed = errors.iter().filter(|error| error.is_none());
                        self.metrics.committed(committed.count());
                    }
                    effects.push(Effect::Reply { request, reply });
                }
                GroupEffect::DeadLettersDropped {
                    group,
                    partition,
                    records,
                } => {
                    warn!(%group, topic_id = %partition.topic_id, partition = partition.partition, records, "a reset or a deletion has dropped records that waited for their dead letters");
                    self.metrics.figures().dead_letters_lost.inc_by(records);
                }
                GroupEffect::Transition {
                    group,
                    from,
                    to,
                    generation,
                    reason,
                } => {
                    if from == GroupState::CompletingRebalance && to == GroupState::Stable {
                        self.metrics.classic_group_rebalanced();
                    }
                    info!(%group, %from, %to, generation, reason, "a group has changed its state");
                }
            }
        }
    }
}

/// Whether the record begins a new epoch of a consumer group.
fn begins_rebalance(record: &Record) -> bool {
    let Record::ConsumerGroup { record, .. } = record else {
        return false;
    };
    matches!(record, ConsumerGroupRecord::Metadata(Some(_)))
}

/// Whether the record begins a new epoch of a share group.
fn begins_share_rebalance(record: &Record) -> bool {
    let Record::ShareGroup { record, .. } = record else {
        return false;
    };
    matches!(record, ShareGroupRecord::Metadata(Some(_)))
}

/// Whether the record begins a new epoch of a Streams group.
fn begins_streams_rebalance(record: &Record) -> bool {
    let Record::StreamsGroup { record, .. } = record else {
        return false;
    };
    matches!(record, StreamsGroupRecord::Metadata(Some(_)))
}

fn txn_marker(end: EndTransaction) -> TxnMarker {
    TxnMarker {
        producer_id: end.producer.id,
        producer_epoch: end.producer.epoch,
        token: None,
        marker: ControlMarker {
            kind: match end.committed {
                true => MarkerKind::Commit,
                false => MarkerKind::Abort,
            },
            coordinator_epoch: end.coordinator_epoch,
        },
        transaction_version: end.transaction_version,
    }
}

impl Core for GroupCore {
    const TOPIC: &'static str = GROUP_METADATA_TOPIC;
    const NAME: &'static str = "group coordinator";

    type Event = Event;
    type Reply = Reply;
    type Record = Record;

    fn encode(record: &Record) -> Result<KeyValue, EncodeError> {
        records::encode(record)
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        records::decode(key, value)
    }

    fn replay(&mut self, record: &Record) {
        self.groups.replay(record);
    }

    fn replay_in_transaction(&mut self, id: ProducerId, epoch: ProducerEpoch, record: &Record) {
        self.groups.replay_in_transaction(Producer { id, epoch }, record);
    }

    fn replay_marker(&mut self, id: ProducerId, epoch: ProducerEpoch, committed: bool) {
        self.groups.replay_marker(Producer { id, epoch }, committed);
    }

    fn loaded(&mut self, now: CurrentTime, effects: &mut Vec<Effect<Self>>) {
        self.groups.loaded(now.mono, now.wall, &mut self.effects);
        self.count(self.groups.counts());
        self.pass_on(effects);
    }

    fn step(&mut self, now: CurrentTime, input: Input<Event>, effects: &mut Vec<Effect<Self>>) {
        match input {
            Input::Event(event) => self.take_event(now, event),
            Input::Appended(token) => self.take_event(now, Event::Appended { token }),
            Input::AppendFailed(token, error) => self.take_event(now, Event::AppendFailed { token, error }),
            Input::Tick => self.tick(now),
        }
        self.pass_on(effects);
    }

    fn hold_expiry(&mut self, hold: ExpiryHold) {
        self.groups.hold_expiry(hold);
    }

    fn set_retention(&mut self, retention: CoordinatorRetention) {
        self.groups.set_offsets_retention(retention.offsets_ms);
    }

    fn next_deadline(&self) -> Option<Mono> {
        earlier(self.groups.next_deadline(), self.count_at)
    }

    fn unload(&mut self, effects: &mut Vec<Effect<Self>>) {
        self.groups.unload(&mut self.effects);
        self.pass_on(effects);
        self.count(GroupCounts::default());
    }
}

#[cfg(test)]
mod tests {
    use strom_groups::{ConsumerGroupHeartbeat, Topics};
    use strom_types::{RequestId, WallMs};

    use super::*;

    #[test]
    fn rebalances_of_both_protocols_are_counted() {
        let metrics = GroupMetrics::default();
        let mut core = GroupCore::new(Config::default(), metrics.clone());
        let now = CurrentTime {
            mono: Mono(0),
            wall: WallMs(0),
        };
        let mut effects = Vec::new();
        core.loaded(now, &mut effects);
        let (topics, changed) = (Topics::default(), Vec::new());
        let heartbeat = ConsumerGroupHeartbeat {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 1_000,
            subscribed_topic_names: Some(vec!["t".into()]),
            owned_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeat::default()
        };
        for event in [
            Event::TopicsChanged { topics, changed },
            Event::ConsumerGroupHeartbeat(RequestId(0), heartbeat),
        ] {
            core.step(now, Input::Event(event), &mut effects);
        }
        let figures = metrics.figures();
        assert_eq!(
            (
                figures.classic_rebalances.get(),
                figures.consumer_rebalances.get()
            ),
            (0, 1)
        );
    }
}
