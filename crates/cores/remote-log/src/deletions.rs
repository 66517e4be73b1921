//! Objects that are to be deleted.

use std::collections::VecDeque;

use strom_types::Mono;

use crate::event::LeaderTime;
use crate::names::ObjectId;
use crate::request::Request;

/// S3 deletes this many objects with one request.
const OBJECTS_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion {
    pub(crate) object: ObjectId,
    pub(crate) bytes: u64,
    /// When it was certain that no manifest names the object. The broker must still have led at this time. Otherwise, a
    /// manifest of a later leader may name it.
    pub(crate) unnamed_at: Mono,
    pub(crate) due: Mono,
}

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    queue: VecDeque<Deletion>,
    pub(crate) request: Request<Vec<Deletion>>,
}

impl Deletions {
    pub(crate) fn push(&mut self, deletion: Deletion) {
        self.queue.push_back(deletion);
    }

    /// The objects to delete now, if any.
    pub(crate) fn begin(&mut self, at: LeaderTime) -> Option<Vec<ObjectId>> {
        if !self.request.may_begin(at.now) {
            return None;
        }
        let is_due = |deletion: &&Deletion| deletion.due <= at.now && deletion.unnamed_at <= at.led_at;
        let count = self.queue.iter().take(OBJECTS_MAX).take_while(is_due).count();
        let batch: Vec<_> = self.queue.drain(..count).collect();
        let objects: Vec<_> = batch.iter().map(|deletion| deletion.object).collect();
        (!objects.is_empty()).then(|| {
            self.request.begin(batch);
            objects
        })
    }

    /// Some of the objects may still exist.
    pub(crate) fn fail(&mut self, now: Mono) {
        for deletion in self.request.fail(now).into_iter().flatten().rev() {
            self.queue.push_front(deletion);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.request.in_flight().is_none()
    }

    pub(crate) fn have_segments(&self) -> bool {
        self.pending()
            .any(|deletion| matches!(deletion.object, ObjectId::Segment(_)))
    }

    pub(crate) fn end_delays(&mut self, now: Mono) {
        for deletion in &mut self.queue {
            deletion.due = deletion.due.min(now);
        }
    }

    pub(crate) fn next_due(&self) -> Option<Mono> {
        self.queue.front().map(|deletion| deletion.due)
    }

    /// Whether an object is due, but the broker may no longer lead.
    pub(crate) fn are_unconfirmed(&self, at: LeaderTime) -> bool {
        self.request.may_begin(at.now) && self.next_due().is_some_and(|due| due <= at.now)
    }

    /// All objects that are not deleted yet.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &Deletion> {
        self.queue
            .iter()
            .chain(self.request.in_flight().into_iter().flatten())
    }
}
