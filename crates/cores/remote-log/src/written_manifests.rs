//! The manifests in the object store, as far as this leader knows them.

use std::collections::VecDeque;

use strom_types::{Mono, WallMs};

use crate::effect::StoredRange;
use crate::names::{ManifestId, ObjectId};
use crate::request::Request;
use crate::segment::RemoteSegment;
use crate::witness::ManifestWitness;

/// A manifest that is being written.
#[derive(Debug)]
pub(crate) struct ManifestWrite {
    pub(crate) witness: ManifestWitness,
    pub(crate) range: StoredRange,
    /// Segments that it no longer names.
    pub(crate) removed: Vec<RemoteSegment>,
    /// How many of the newest objects are older than it.
    pub(crate) earlier_objects: usize,
}

#[derive(Debug)]
pub(crate) struct WrittenManifests {
    next: ManifestId,
    pub(crate) request: Request<ManifestWrite>,
    /// The newest written manifest, also of a former leader.
    newest: Option<ManifestId>,
    /// The one before it. It is kept in case the newest one is damaged.
    previous: Option<ManifestId>,
    /// Own manifests that a later leader may not know, and when they were written.
    unconfirmed: VecDeque<(Mono, StoredRange)>,
    /// Of the newest confirmed manifest.
    stored: Option<StoredRange>,
    /// Older manifests are never confirmed.
    first_confirmable: ManifestId,
    /// Own manifests that the metadata does not record yet, and when they were written.
    unrecorded: VecDeque<(Mono, ManifestWitness)>,
    /// The newest manifest that was read or written, and the segments that were uploaded since.
    newest_objects: Vec<ObjectId>,
    /// When the newest manifest was written or taken over.
    written_at: WallMs,
}

impl WrittenManifests {
    pub(crate) fn new(first: ManifestId) -> Self {
        WrittenManifests {
            next: first,
            request: Request::default(),
            newest: None,
            previous: None,
            unconfirmed: VecDeque::new(),
            stored: None,
            first_confirmable: first,
            unrecorded: VecDeque::new(),
            newest_objects: Vec::new(),
            written_at: WallMs(0),
        }
    }

    /// Continues after the newest manifest of the former leaders.
    pub(crate) fn take_over(&mut self, newest: ManifestId, now: WallMs) {
        (self.newest, self.written_at) = (Some(newest), now);
        if newest.leader_epoch == self.next.leader_epoch {
            self.next.sequence = newest.sequence.saturating_add(1);
        }
    }

    /// The id of the next attempt. Each one has its own, because a failed one may still take effect.
    pub(crate) fn next_id(&mut self) -> ManifestId {
        let id = self.next;
        self.next.sequence = id.sequence.saturating_add(1);
        id
    }

    /// The manifest in flight is written. Returns it, and an older one that is no longer needed.
    pub(crate) fn succeed(&mut self, now: Mono) -> Option<(ManifestWrite, Option<ManifestId>)> {
        let write = self.request.succeed()?;
        let earlier = write.earlier_objects.min(self.newest_objects.len());
        self.newest_objects.drain(..earlier);
        self.newest_objects.insert(0, write.witness.id.into());
        self.written_at = write.witness.written_at;
        self.unrecorded.push_back((now, write.witness));
        if write.witness.id >= self.first_confirmable {
            self.unconfirmed.push_back((now, write.range));
        }
        let previous = self.newest.replace(write.witness.id);
        let superseded = std::mem::replace(&mut self.previous, previous);
        Some((write, superseded))
    }

    /// Every leader that is elected after `led_at` reads at least the manifests that were written before. Returns what
    /// the newest of them contains, if it was not known yet.
    pub(crate) fn confirm(&mut self, led_at: Mono) -> Option<StoredRange> {
        let confirmed = self
            .unconfirmed
            .partition_point(|(written_at, _)| *written_at <= led_at);
        let (_, range) = self.unconfirmed.drain(..confirmed).next_back()?;
        self.stored = Some(range);
        self.stored
    }

    /// The metadata records the manifests up to `witness`. Returns when the first later one was written.
    pub(crate) fn record(&mut self, witness: Option<ManifestId>) -> Option<Mono> {
        // A later leader may have taken over an older manifest than these.
        let witness = witness.filter(|id| id.leader_epoch == self.next.leader_epoch);
        self.unrecorded.retain(|(_, written)| Some(written.id) > witness);
        self.unrecorded.front().map(|(written_at, _)| *written_at)
    }

    /// The metadata cannot record manifests. Once it can, the newest one is enough.
    pub(crate) fn skip_recording(&mut self) {
        self.unrecorded.drain(..self.unrecorded.len().saturating_sub(1));
    }

    pub(crate) fn newest_unrecorded(&self) -> Option<ManifestWitness> {
        self.unrecorded.back().map(|(_, witness)| *witness)
    }

    /// Nothing follows any more from the manifests that are written or in flight.
    pub(crate) fn forget_stored(&mut self) {
        self.first_confirmable = self.next;
        self.unconfirmed.clear();
        self.stored = None;
    }

    pub(crate) fn newest_objects(&self) -> &[ObjectId] {
        &self.newest_objects
    }

    pub(crate) fn add_object(&mut self, object: ObjectId) {
        self.newest_objects.push(object);
    }

    /// A listing has shown which of them exist.
    pub(crate) fn forget_objects(&mut self) {
        self.newest_objects.clear();
    }

    pub(crate) fn written_at(&self) -> WallMs {
        self.written_at
    }

    pub(crate) fn are_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    pub(crate) fn stored(&self) -> Option<StoredRange> {
        self.stored
    }

    /// Whether there is any manifest.
    pub(crate) fn exist(&self) -> bool {
        self.newest.is_some()
    }

    /// Whether this leader has written a manifest.
    pub(crate) fn has_own(&self) -> bool {
        self.newest
            .is_some_and(|newest| newest.leader_epoch == self.next.leader_epoch)
    }

    /// Whether nobody needs the manifest any more. Manifests above the newest known one may be in flight, or belong to a
    /// later leader.
    pub(crate) fn is_superseded(&self, id: ManifestId) -> bool {
        self.newest.is_some_and(|newest| id < newest) && self.previous != Some(id)
    }
}
