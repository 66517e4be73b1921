//! A simple model of a share partition: one entry for each offset.

use std::collections::BTreeMap;

use strom_share_partitions::{
    AcknowledgeRequest, AcquiredRecords, Config, DeliveryState, PartitionState, SessionEnd, SessionId,
};
use strom_types::{ErrorCode, Mono, Offset};

use super::log::Log;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Entry {
    Waiting(Mono),
    Held(SessionId, Mono),
    /// The state that is being written, and the lock for the case that this fails.
    Pending(DeliveryState, SessionId, Mono),
    Ended(DeliveryState),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ModelRecord {
    pub(crate) entry: Entry,
    pub(crate) deliveries: u16,
    /// Failures of Strom that were not counted.
    losses: u8,
    /// The current delivery was accepted, but that was not stored.
    was_accepted: bool,
}

const NEW: ModelRecord = ModelRecord {
    entry: Entry::Waiting(Mono(0)),
    deliveries: 0,
    losses: 0,
    was_accepted: false,
};

/// Offsets without an entry were never delivered.
#[derive(Default)]
pub(crate) struct Model {
    pub(crate) records: BTreeMap<Offset, ModelRecord>,
    /// Everything below is finished.
    pub(crate) start: Offset,
}

impl Model {
    pub(crate) fn load(state: &PartitionState, start: Offset) -> Model {
        let mut records = BTreeMap::new();
        for batch in &state.batches {
            for offset in batch.first_offset.max(start)..=batch.last_offset {
                let entry = match batch.delivery_state {
                    DeliveryState::Available => Entry::Waiting(Mono(0)),
                    state => Entry::Ended(state),
                };
                let deliveries = batch.delivery_count;
                records.insert(
                    offset,
                    ModelRecord {
                        entry,
                        deliveries,
                        ..NEW
                    },
                );
            }
        }
        Model { records, start }
    }

    pub(crate) fn get(&self, offset: Offset) -> ModelRecord {
        self.records.get(&offset).copied().unwrap_or(NEW)
    }

    pub(crate) fn held(&self, session: SessionId) -> Vec<Offset> {
        let held = self
            .records
            .iter()
            .filter(|(_, record)| matches!(record.entry, Entry::Held(owner, _) if owner == session));
        held.map(|(offset, _)| *offset).collect()
    }

    /// What counts against the limit of record locks.
    pub(crate) fn locks(&self) -> u32 {
        let records = self.records.values();
        let held = records.filter(|record| matches!(record.entry, Entry::Held(..) | Entry::Pending(..)));
        u32::try_from(held.count()).expect("small")
    }

    /// Checks that the member may get these records.
    pub(crate) fn acquire(
        &mut self,
        acquired: &[AcquiredRecords],
        session: SessionId,
        config: &Config,
        now: Mono,
        log: &Log,
    ) {
        let mut next = self.start;
        for range in acquired {
            assert!(next <= range.first_offset && range.first_offset <= range.last_offset);
            next = range.last_offset + 1;
            for offset in range.first_offset..=range.last_offset {
                let record = self.get(offset);
                let has_record = log.record(offset).is_some();
                match record.entry {
                    Entry::Waiting(from) if from <= now => {}
                    Entry::Ended(DeliveryState::Archived) if !has_record => {}
                    _ => panic!("{offset} was delivered to {session:?} although it is {record:?}"),
                }
                assert_eq!(range.delivery_count, record.deliveries + 1, "count of {offset}");
                assert!(
                    range.delivery_count <= config.delivery_count_limit,
                    "{offset} was delivered too often"
                );
                let entry = Entry::Held(session, now + config.lock_duration);
                let deliveries = range.delivery_count;
                self.records.insert(
                    offset,
                    ModelRecord {
                        entry,
                        deliveries,
                        was_accepted: false,
                        ..record
                    },
                );
            }
        }
    }

    /// Returns the immediate reply, or `None` if it has to wait for a write.
    pub(crate) fn acknowledge(
        &mut self,
        request: &AcknowledgeRequest,
        config: &Config,
        now: Mono,
    ) -> Option<ErrorCode> {
        let mut changes = Vec::new();
        let mut next = 0;
        for batch in &request.batches {
            let types = &batch.acknowledge_types;
            let records = usize::try_from(batch.last_offset - batch.first_offset + 1).unwrap_or(0);
            let are_valid = types
                .iter()
                .all(|id| (0..=3).contains(id) || *id == 4 && request.is_renew);
            if records == 0
                || batch.first_offset < next
                || !(types.len() == 1 || types.len() == records)
                || !are_valid
            {
                return Some(ErrorCode::InvalidRequest);
            }
            next = batch.last_offset + 1;
            let offsets = batch.first_offset..=batch.last_offset;
            changes.extend(offsets.zip((0..).map(|index: usize| types[index.min(types.len() - 1)])));
        }
        changes.retain(|(offset, _)| *offset >= self.start);
        for (offset, id) in &changes {
            let is_held =
                matches!(self.get(*offset).entry, Entry::Held(owner, _) if owner == request.session);
            if !is_held || *id == 4 && !config.renew_enabled {
                return Some(ErrorCode::InvalidRecordState);
            }
        }
        let has_changes = changes.iter().any(|(_, id)| *id != 4);
        for (offset, id) in changes {
            let record = self.records.get_mut(&offset).expect("a held record");
            let Entry::Held(session, until) = record.entry else {
                panic!("{offset} is not held");
            };
            let archived = match config.dead_letters_enabled {
                true => DeliveryState::Archiving,
                false => DeliveryState::Archived,
            };
            let state = match id {
                0 | 1 => DeliveryState::Acknowledged,
                2 if record.deliveries < config.delivery_count_limit => DeliveryState::Available,
                2 | 3 => archived,
                _ => {
                    record.entry = Entry::Held(session, now + config.lock_duration);
                    continue;
                }
            };
            record.entry = Entry::Pending(state, session, until);
        }
        (!has_changes).then_some(ErrorCode::None)
    }

    /// The records of `pending` are stored, or not.
    pub(crate) fn written(&mut self, pending: &[Offset], is_stored: bool, config: &Config, now: Mono) {
        for offset in pending {
            let Some(record) = self.records.get_mut(offset) else {
                continue;
            };
            let Entry::Pending(state, session, until) = record.entry else {
                panic!("{offset} is {record:?}");
            };
            record.was_accepted |= !is_stored && state == DeliveryState::Acknowledged;
            record.entry = match state {
                _ if !is_stored => Entry::Held(session, until),
                DeliveryState::Available => {
                    let factor = 1 << (record.deliveries - 1).min(20);
                    let backoff = (config.redelivery_backoff * factor).min(config.redelivery_backoff_max);
                    Entry::Waiting(now + backoff)
                }
                state => Entry::Ended(state),
            };
        }
        self.expire(config, now);
    }

    pub(crate) fn expire(&mut self, config: &Config, now: Mono) {
        self.release(config, SessionEnd::Consumer, |_, until| until <= now);
    }

    pub(crate) fn end_session(&mut self, session: SessionId, end: SessionEnd, config: &Config) {
        self.release(config, end, |owner, _| owner == session);
        for record in self.records.values_mut() {
            if let Entry::Pending(_, owner, until) = &mut record.entry
                && *owner == session
            {
                *until = Mono(0);
            }
        }
    }

    fn release(&mut self, config: &Config, end: SessionEnd, applies: impl Fn(SessionId, Mono) -> bool) {
        for record in self.records.values_mut() {
            if let Entry::Held(session, until) = record.entry
                && applies(session, until)
            {
                let is_lost = end == SessionEnd::Failure && record.losses < 5;
                record.losses += u8::from(is_lost);
                record.deliveries -= u16::from(is_lost || end == SessionEnd::Restart || record.was_accepted);
                record.entry = match record.deliveries < config.delivery_count_limit {
                    true => Entry::Waiting(Mono(0)),
                    false if config.dead_letters_enabled => Entry::Ended(DeliveryState::Archiving),
                    false => Entry::Ended(DeliveryState::Archived),
                };
            }
        }
    }

    /// Checks the state that is about to be written.
    pub(crate) fn check_state(&self, state: &PartitionState, log: &Log) {
        let stored = Model::load(state, self.start);
        let start = state.start_offset.expect("a start offset");
        for (offset, _) in log.records().filter(|(offset, _)| *offset >= self.start) {
            let record = self.get(offset);
            let (expected, deliveries) = match record.entry {
                Entry::Waiting(_) => (DeliveryState::Available, record.deliveries),
                Entry::Held(..) => (DeliveryState::Available, record.deliveries - 1),
                Entry::Pending(state, ..) | Entry::Ended(state) => (state, record.deliveries),
            };
            let is_finished = matches!(expected, DeliveryState::Acknowledged | DeliveryState::Archived);
            if offset < start {
                assert!(
                    is_finished,
                    "{offset} is {record:?}, below the start offset {start}"
                );
                continue;
            }
            let found = stored.get(offset);
            let state = match found.entry {
                Entry::Ended(state) => state,
                _ => DeliveryState::Available,
            };
            let expected = match is_finished {
                true => DeliveryState::Acknowledged,
                false => expected,
            };
            assert_eq!(state, expected, "state of {offset}");
            assert!(
                is_finished || found.deliveries == deliveries,
                "count of {offset}: {found:?}, {record:?}"
            );
        }
    }

    pub(crate) fn forget_below(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.records = self.records.split_off(&self.start);
    }
}
