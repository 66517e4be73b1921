//! Decides what happens to clients' writes to a partition of a mirror: whether they are appended, wait, go to the source or
//! are refused, and when a forwarded one may be acknowledged.
//!
//! The gate is under the partition's lock, like the log. So no write overtakes another when the partition's role changes.

#[cfg(test)]
mod tests;

use std::ops::Range;

use strom_types::{ErrorCode, LeaderEpoch, Mono, OUTCOME_UNKNOWN, Offset, ProducerEpoch, ProducerId};

use crate::MirrorRules;
use crate::source_write::{SourceWriteError, TRY_AGAIN};
use crate::write_queue::{ForwardId, QueuedWrite, WriteHeader, WriteQueue};

/// How a partition belongs to a mirror.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MirrorRole {
    /// Not at all.
    #[default]
    None,
    /// It follows its source, and clients can only read it.
    Copy,
    /// It follows its source, and the mirror forwards clients' writes there.
    Forwarding,
    /// An ordinary partition. Its records before this offset were copied.
    Promoted(Offset),
}

/// What to do with a write that is not refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteAdmission {
    Append,
    /// Pass it to [`WriteGate::push`].
    Wait,
}

/// `W` is a client's write, and `A` what the source has answered besides the offset. Call
/// [`take_refused`](Self::take_refused) after each change.
#[derive(Debug)]
pub struct WriteGate<W, A> {
    role: MirrorRole,
    /// The records after the promotion are copied back.
    copies_back: bool,
    /// The last [`kept_from`](Self::kept_from) of this replica's leader.
    kept_by_leader: Offset,
    last_id: ForwardId,
    /// Only while this replica leads a partition of a mirror that forwards writes.
    leadership: Option<Box<GateLeadership<W, A>>>,
    refused: Vec<(W, ErrorCode)>,
}

#[derive(Debug)]
struct GateLeadership<W, A> {
    epoch: LeaderEpoch,
    queue: WriteQueue<W>,
    /// Writes that the source has, and this log not yet.
    uncopied: Vec<(QueuedWrite<W>, Range<Offset>, A)>,
    /// The log of a promoted partition must not grow, because a revert is under way.
    is_held: bool,
    /// The source is known to have the records of a promoted partition before this offset.
    copied_back_end: Offset,
    /// The disk of a replica is full.
    lacks_room: bool,
    has_refused_transaction: bool,
}

impl MirrorRole {
    pub fn is_mirroring(self) -> bool {
        matches!(self, MirrorRole::Copy | MirrorRole::Forwarding)
    }

    /// Fails for a copy, which clients must not change.
    pub fn check_own(self) -> Result<(), ErrorCode> {
        match self.is_mirroring() {
            true => Err(ErrorCode::TopicAuthorizationFailed),
            false => Ok(()),
        }
    }

    /// The records below this offset come from the source.
    pub fn copied_end(self) -> Offset {
        match self {
            MirrorRole::None => 0,
            MirrorRole::Copy | MirrorRole::Forwarding => Offset::MAX,
            MirrorRole::Promoted(offset) => offset,
        }
    }
}

impl<W, A> Default for WriteGate<W, A> {
    fn default() -> Self {
        WriteGate {
            role: MirrorRole::None,
            copies_back: false,
            kept_by_leader: 0,
            last_id: ForwardId::default(),
            leadership: None,
            refused: Vec::new(),
        }
    }
}

impl<W, A: Copy> WriteGate<W, A> {
    pub fn role(&self) -> MirrorRole {
        self.role
    }

    /// The offsets up to this one mean the same in both clusters. Later ones of the source may belong to other records.
    pub fn shared_end(&self) -> Offset {
        let copied_back = self.leadership.as_ref().map_or(0, |led| led.copied_back_end);
        self.role.copied_end().max(copied_back)
    }

    /// Call this with [`ReverseCopy::confirmed_end`](crate::ReverseCopy::confirmed_end) after each reply.
    pub fn set_copied_back(&mut self, leader_epoch: LeaderEpoch, end: Offset) {
        if let Some(led) = self.led(leader_epoch) {
            led.copied_back_end = end;
        }
    }

    /// Sets whether the partition has a reverse copy once it is promoted. Call this before it can lead.
    pub fn set_copies_back(&mut self, copies_back: bool) {
        self.copies_back = copies_back;
    }

    /// Sets whether the disk of any replica is full.
    pub fn set_lacks_room(&mut self, leader_epoch: LeaderEpoch, lacks_room: bool) {
        if let Some(led) = self.led(leader_epoch) {
            led.lacks_room = lacks_room;
        }
    }

    /// Call this on a follower with each offset that its leader sends.
    pub fn set_kept_by_leader(&mut self, offset: Offset) {
        self.kept_by_leader = offset;
    }

    /// The first offset that this replica keeps for the reverse copy. `None` if there is no such copy. The live cluster
    /// comes first, so nothing is kept while a disk is full.
    pub fn kept_from(&self) -> Option<Offset> {
        let is_copied_back = self.copies_back && matches!(self.role, MirrorRole::Promoted(_));
        is_copied_back.then(
            || match self.leadership.as_ref().is_some_and(|led| led.lacks_room) {
                true => Offset::MAX,
                false => self.shared_end().max(self.kept_by_leader),
            },
        )
    }

    /// Whether a transactional write had to wait for the promotion since the last call. Its client retries silently.
    pub fn take_refused_transaction(&mut self, leader_epoch: LeaderEpoch) -> bool {
        let led = self.led(leader_epoch);
        led.is_some_and(|led| std::mem::take(&mut led.has_refused_transaction))
    }

    /// Ends a hold. Returns the waiting writes if they belong into the log now. Pass each one to [`admit`](Self::admit)
    /// again, before any new write, and call [`record_failure`](Self::record_failure) if it is not appended.
    pub fn set_role(&mut self, role: MirrorRole, leader_epoch: LeaderEpoch) -> Vec<W> {
        match std::mem::replace(&mut self.role, role) == role {
            true => Vec::new(),
            false => self.release(leader_epoch),
        }
    }

    /// Sets whether a promoted partition makes writes wait. Returns the same as [`set_role`](Self::set_role).
    pub fn hold(&mut self, leader_epoch: LeaderEpoch, holds: bool) -> Vec<W> {
        let is_promoted = matches!(self.role, MirrorRole::Promoted(_));
        match self.led(leader_epoch) {
            Some(led) if holds => led.is_held = is_promoted,
            Some(led) if led.is_held => return self.release(leader_epoch),
            _ => {}
        }
        Vec::new()
    }

    fn release(&mut self, leader_epoch: LeaderEpoch) -> Vec<W> {
        let Some(led) = &mut self.leadership else {
            return Vec::new();
        };
        led.is_held = false;
        if self.role.is_mirroring() {
            return Vec::new();
        }
        if led.epoch != leader_epoch {
            led.refuse_all();
        }
        led.fail_uncopied();
        Vec::from_iter(led.queue.take_all().into_iter().map(|queued| queued.write))
    }

    /// Lets writes wait in this leadership.
    pub fn open(&mut self, epoch: LeaderEpoch, rules: MirrorRules) {
        if self.led(epoch).is_some() {
            return;
        }
        self.kept_by_leader = 0;
        let new = GateLeadership {
            epoch,
            queue: WriteQueue::new(rules),
            uncopied: Vec::new(),
            is_held: false,
            copied_back_end: 0,
            lacks_room: false,
            has_refused_transaction: false,
        };
        if let Some(mut earlier) = self.leadership.replace(Box::new(new)) {
            earlier.refuse_all();
            self.refused.append(&mut earlier.queue.refused);
        }
    }

    /// Refuses the writes that wait. A hold stays, because the controllers may still commit its revert.
    pub fn close(&mut self, leader_epoch: LeaderEpoch) {
        if let Some(led) = self.leadership.as_mut().filter(|led| led.epoch == leader_epoch) {
            led.refuse_all();
            self.refused.append(&mut led.queue.refused);
            self.leadership.take_if(|led| !led.is_held);
        }
    }

    fn led(&mut self, leader_epoch: LeaderEpoch) -> Option<&mut GateLeadership<W, A>> {
        self.leadership
            .as_deref_mut()
            .filter(|led| led.epoch == leader_epoch)
    }

    fn is_held(&self, leader_epoch: LeaderEpoch) -> bool {
        let led = self.leadership.as_ref();
        led.is_some_and(|led| led.is_held && led.epoch == leader_epoch)
    }

    /// Whether clients' writes go straight into the log. Otherwise they wait or are refused.
    pub fn appends_writes(&self, leader_epoch: LeaderEpoch) -> bool {
        !self.role.is_mirroring() && !self.is_held(leader_epoch)
    }

    /// Call this for each batch of a client. `last_batch_of` returns a producer's epoch and last offset in the log.
    pub fn admit(
        &mut self,
        leader_epoch: LeaderEpoch,
        header: &WriteHeader,
        last_batch_of: impl FnOnce(ProducerId) -> Result<Option<(ProducerEpoch, Offset)>, ErrorCode>,
    ) -> Result<WriteAdmission, ErrorCode> {
        if self.role == MirrorRole::Forwarding || self.is_held(leader_epoch) {
            return self.admit_waiting(leader_epoch, header);
        }
        self.role.check_own()?;
        if (self.leadership.as_mut()).is_some_and(|led| led.queue.follows_failed(header.producer)) {
            return Err(TRY_AGAIN);
        }
        let colliding = header.producer.filter(|batch| batch.id.may_collide());
        if let (MirrorRole::Promoted(promoted), Some(batch)) = (self.role, colliding)
            && last_batch_of(batch.id)?.is_some_and(|(epoch, last)| epoch == batch.epoch && last < promoted)
        {
            // A producer of the source cluster had the same id. The log could mistake this batch for a duplicate. With
            // this error, the producer continues with a new epoch.
            return Err(ErrorCode::UnknownProducerId);
        }
        Ok(WriteAdmission::Append)
    }

    fn admit_waiting(
        &mut self,
        leader_epoch: LeaderEpoch,
        header: &WriteHeader,
    ) -> Result<WriteAdmission, ErrorCode> {
        let is_mirroring = self.role.is_mirroring();
        if header.is_transactional {
            if let Some(led) = self.led(leader_epoch) {
                led.has_refused_transaction |= is_mirroring;
            }
            // Its records, markers and offsets must all be in one cluster.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if is_mirroring {
            check_producer_id(header)?;
        }
        match self.led(leader_epoch) {
            Some(led) if !led.queue.is_full() => Ok(WriteAdmission::Wait),
            _ => Err(TRY_AGAIN),
        }
    }

    /// Returns whether a transaction marker is needed. A transaction of this cluster cannot have written to a copy.
    pub fn admit_marker(
        &self,
        leader_epoch: LeaderEpoch,
        is_of_coordinator: bool,
    ) -> Result<bool, ErrorCode> {
        match is_of_coordinator {
            // The coordinator sends it again.
            _ if self.is_held(leader_epoch) => Err(TRY_AGAIN),
            true => Ok(!self.role.is_mirroring()),
            false => self.role.check_own().map(|()| true),
        }
    }

    /// Adds a write that has to wait.
    pub fn push(&mut self, header: WriteHeader, write: W) {
        match &mut self.leadership {
            Some(led) => led.queue.push(header, write),
            None => self.refused.push((write, TRY_AGAIN)),
        }
    }

    /// Call this when a released write is not appended.
    pub fn record_failure(&mut self, header: &WriteHeader, code: ErrorCode) {
        if let Some(led) = &mut self.leadership {
            led.queue.record_failure(header.producer, code);
        }
    }

    /// Refuses the writes that have waited too long. Call this before writes can be forwarded or released.
    pub fn expire(&mut self, now: Mono) {
        if let Some(led) = &mut self.leadership {
            let is_expired = |header: &WriteHeader| header.expires_at.is_some_and(|at| now >= at);
            // The source may have lost such a write in an unclean election, so later ones stop waiting for its copy.
            for (write, ..) in led
                .uncopied
                .iter_mut()
                .filter(|(write, ..)| is_expired(&write.header))
            {
                write.header.expires_at = None;
            }
            (led.queue).check_waiting(|header| {
                if is_expired(header) {
                    Err(TRY_AGAIN)
                } else {
                    Ok(())
                }
            });
        }
    }

    /// Makes the clients of the writes that wait to be forwarded try again.
    pub fn refuse_waiting(&mut self, leader_epoch: LeaderEpoch, code: ErrorCode) {
        let forwards = self.role == MirrorRole::Forwarding;
        if let Some(led) = self.led(leader_epoch).filter(|_| forwards) {
            led.queue.check_waiting(|_| Err(code));
        }
    }

    /// The batches to send to the source now, in this order. Writes without a producer id are merged into batches of up to
    /// `merged_bytes_max`. Pass each outcome to [`complete`](Self::complete).
    pub fn forward(
        &mut self,
        leader_epoch: LeaderEpoch,
        merged_bytes_max: usize,
    ) -> Vec<(ForwardId, Vec<&W>)> {
        let led = self.leadership.as_mut();
        let Some(led) = led.filter(|led| led.epoch == leader_epoch && self.role == MirrorRole::Forwarding)
        else {
            return Vec::new();
        };
        // A write may have waited since before a revert.
        led.queue.check_waiting(check_producer_id);
        let before = self.last_id;
        // While the copy is slow, further writes would time out after the source has them, and their clients would repeat
        // them. The source recognizes only repeated batches of idempotent producers.
        let may_be_repeated = |header: &WriteHeader| header.producer.is_none() && header.expires_at.is_some();
        let awaits_copy = led
            .uncopied
            .iter()
            .any(|(write, ..)| may_be_repeated(&write.header));
        led.queue
            .forward(&mut self.last_id, merged_bytes_max, awaits_copy);
        let batches = led.queue.forwarded_after(before);
        Vec::from_iter(batches.map(|(id, writes)| (id, Vec::from_iter(writes.iter().map(|one| &one.write)))))
    }

    /// Takes the first offset of a forwarded batch, or why it has none. `copy_of` finds the batch of an idempotent
    /// producer in the log, and returns its last offset and what the source would answer.
    pub fn complete(
        &mut self,
        id: ForwardId,
        written: Result<(Offset, A), SourceWriteError>,
        copy_of: impl Fn(&W) -> Option<(Offset, A)>,
    ) {
        let Some(led) = &mut self.leadership else {
            return;
        };
        let written = written.or_else(|error| {
            // After a restart, Kafka recognizes only the last batch of each producer. It refuses retries of earlier ones.
            let may_be_retry = [SourceWriteError::OUT_OF_ORDER, SourceWriteError::Unchecked].contains(&error);
            let retry = led.queue.idempotent_write(id).filter(|_| may_be_retry);
            let copied = retry.and_then(|retry| {
                copy_of(&retry.write).map(|(last, answer)| (last + 1 - retry.header.records, answer))
            });
            copied.ok_or(error)
        });
        let (mut offset, answer) = match written {
            Ok(written) => written,
            Err(SourceWriteError::Unchecked) => return,
            Err(error) => return led.queue.reject(id, &error),
        };
        for write in led.queue.accept(id) {
            let offsets = offset..offset + write.header.records;
            offset = offsets.end;
            led.uncopied.push((write, offsets, answer));
        }
    }

    /// The forwarded writes that the log has now. Acknowledge them like any other: when all in-sync replicas have them. So
    /// they survive the loss of the source, and a deposed leader cannot acknowledge them.
    ///
    /// `last_offset_of` finds the batch of an idempotent producer in the log. After an unclean leader election at the
    /// source, the copy may have other records at its offsets.
    pub fn take_copied(
        &mut self,
        leader_epoch: LeaderEpoch,
        log_end: Offset,
        last_offset_of: impl Fn(&W) -> Option<Offset>,
    ) -> Vec<(W, Range<Offset>, A)> {
        let (Some(led), mut found) = (self.led(leader_epoch), Vec::new()) else {
            return Vec::new();
        };
        for (queued, offsets, answer) in led.uncopied.extract_if(.., |(_, at, _)| at.end <= log_end) {
            match queued.header.producer.is_none() || last_offset_of(&queued.write) == Some(offsets.end - 1) {
                true => found.push((queued.write, offsets, answer)),
                false => led.queue.refuse(queued, OUTCOME_UNKNOWN),
            }
        }
        found
    }

    /// Fails the forwarded writes that are not copied yet. Call this before other records can get their offsets.
    pub fn fail_uncopied(&mut self, leader_epoch: LeaderEpoch) {
        if let Some(led) = self.led(leader_epoch) {
            led.fail_uncopied();
        }
    }

    /// The writes whose clients get an error.
    pub fn take_refused(&mut self) -> Vec<(W, ErrorCode)> {
        if let Some(led) = &mut self.leadership {
            self.refused.append(&mut led.queue.refused);
        }
        std::mem::take(&mut self.refused)
    }
}

impl<W, A> GateLeadership<W, A> {
    fn fail_uncopied(&mut self) {
        for (write, ..) in std::mem::take(&mut self.uncopied) {
            self.queue.refuse(write, OUTCOME_UNKNOWN);
        }
    }

    fn refuse_all(&mut self) {
        self.fail_uncopied();
        for write in self.queue.take_all() {
            self.queue.refuse(write, ErrorCode::NotLeaderOrFollower);
        }
    }
}

/// The source could take the batch of a colliding id for a duplicate of another producer's.
fn check_producer_id(header: &WriteHeader) -> Result<(), ErrorCode> {
    match header.producer.is_some_and(|batch| batch.id.may_collide()) {
        true => Err(ErrorCode::InvalidProducerIdMapping),
        false => Ok(()),
    }
}
