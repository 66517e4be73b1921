//! The writer deletes restore points that have expired, and then the objects that only they needed.

use std::collections::VecDeque;
use std::mem::{replace, take};
use std::time::Duration;

use strom_backup::{ExpiredPoints, Expiry, ExpiryTerms, RestorePoint, RestorePointId};
use strom_types::WallMs;

use super::requests::BucketRequests;
use super::{BackupParticipant, RETENTION};
use crate::message::{BucketAnswer, BucketRequest, ObjectName};

const CLEANUP_INTERVAL: Duration = Duration::from_millis(1_500);
/// No restore point arrives this late. Its writer sends it for 2 s, the network delays it by up to 1 s, and clocks
/// differ by up to 0.2 s. A paused object store keeps the order of its requests.
const EXPIRY_DELAY: Duration = Duration::from_secs(4);

enum CleanupStep {
    ListPoints,
    ReadOldest,
    OrderExpired(Expiry),
    DeletePoints(Expiry),
    DeleteObjects(Expiry),
    Done,
}

pub(super) struct Cleanup {
    newest: RestorePoint,
    former_oldest: Option<RestorePointId>,
    oldest: Option<RestorePoint>,
    expired: Option<ExpiredPoints>,
    first_expired: Option<RestorePoint>,
    step: CleanupStep,
    requests: BucketRequests,
    /// The answer to the last listing.
    listed: Vec<(ObjectName, WallMs)>,
    /// These restore points are read until one is found.
    candidates: VecDeque<RestorePointId>,
    found: Option<RestorePoint>,
}

impl Cleanup {
    fn new(newest: RestorePoint, former_oldest: Option<RestorePointId>) -> Self {
        Cleanup {
            newest,
            former_oldest,
            oldest: None,
            expired: None,
            first_expired: None,
            step: CleanupStep::ListPoints,
            requests: BucketRequests::default(),
            listed: Vec::new(),
            candidates: VecDeque::new(),
            found: None,
        }
    }

    pub(super) fn complete(&mut self, call: u64, answer: &BucketAnswer) {
        if !self.requests.complete(call) {
            return;
        }
        if let BucketAnswer::Listed(listed) = answer {
            self.listed.clone_from(listed);
        } else if let Some(point) = answer.restore_point() {
            self.candidates.clear();
            self.found = Some(point);
        }
    }

    /// Call this when all requests are answered. Returns whether the cleanup is over.
    fn advance(&mut self, now: WallMs) -> bool {
        if let Some(id) = self.candidates.pop_front() {
            self.requests
                .push(BucketRequest::Get(ObjectName::Backup(id.into())));
            return false;
        }
        self.step = match replace(&mut self.step, CleanupStep::Done) {
            CleanupStep::ListPoints => {
                self.requests.push(BucketRequest::List);
                CleanupStep::ReadOldest
            }
            CleanupStep::ReadOldest => {
                let Some(expiry) = self.expiry(now) else {
                    return true;
                };
                self.candidates = expiry.oldest_candidates().collect();
                CleanupStep::OrderExpired(expiry)
            }
            CleanupStep::OrderExpired(expiry) => {
                self.oldest = self.found.take();
                let order = |oldest| ExpiredPoints::new(&expiry, self.former_oldest, oldest);
                self.expired = self.oldest.as_ref().map(order);
                CleanupStep::DeletePoints(expiry)
            }
            CleanupStep::DeletePoints(expiry) if self.delete_next_point() => {
                CleanupStep::DeletePoints(expiry)
            }
            CleanupStep::DeletePoints(expiry) => {
                self.requests.push(BucketRequest::List);
                CleanupStep::DeleteObjects(expiry)
            }
            CleanupStep::DeleteObjects(expiry) => {
                let names = self.unneeded(&expiry);
                self.requests.push(BucketRequest::Delete(names));
                CleanupStep::Done
            }
            CleanupStep::Done => return true,
        };
        false
    }

    fn expiry(&mut self, now: WallMs) -> Option<Expiry> {
        let listed = take(&mut self.listed).into_iter();
        let points = listed.filter_map(|(name, modified)| Some((name.restore_point()?, modified)));
        let terms = ExpiryTerms {
            retention: RETENTION,
            delay: EXPIRY_DELAY,
            now,
            pinned: None,
        };
        Expiry::new(points.collect(), self.newest.id, terms)
    }

    /// Deletes the restore point that was just read, and chooses the next one. Returns whether there is one.
    fn delete_next_point(&mut self) -> bool {
        let Some(expired) = &mut self.expired else {
            return false;
        };
        if let Some(point) = self.found.take().filter(|point| !expired.postpone(point)) {
            let name = ObjectName::Backup(point.id.into());
            self.requests.push(BucketRequest::Delete(vec![name]));
            self.first_expired.get_or_insert(point);
        }
        self.candidates.extend(expired.pop());
        !self.candidates.is_empty()
    }

    fn unneeded(&self, expiry: &Expiry) -> Vec<ObjectName> {
        let needed = expiry.needed(self.oldest.as_ref(), &self.newest);
        let replaced = needed.with_unneeded_copies(self.first_expired.as_ref(), self.listed.len());
        let is_unneeded = |name: &ObjectName| match name {
            ObjectName::Backup(object) => !needed.contain(object),
            ObjectName::Copy(key, copy) => replaced.contains(key) && !needed.contain_copy(*key, *copy),
        };
        let names = self.listed.iter().map(|(name, _)| *name);
        names.filter(is_unneeded).collect()
    }
}

impl BackupParticipant<'_> {
    /// `newest` has just been written.
    pub(super) fn clean_up_if_due(&mut self, newest: RestorePoint) {
        let now = self.ctx.mono(self.node.addr());
        let Some(backup) = self.backup() else { return };
        let is_due = backup
            .cleanup_began_at
            .is_none_or(|at| now.since(at) >= CLEANUP_INTERVAL);
        if is_due && backup.cleanup.is_none() {
            backup.cleanup_began_at = Some(now);
            backup.cleanup = Some(Cleanup::new(newest, backup.needs.oldest()));
        }
    }

    pub(super) fn advance_cleanup(&mut self) {
        let own = self.node.addr();
        let Some(process) = &mut self.node.process else {
            return;
        };
        let backup = &mut process.backup;
        let Some(cleanup) = &mut backup.cleanup else {
            return;
        };
        if cleanup.requests.poll(self.ctx, own) && cleanup.advance(self.ctx.wall(own)) {
            if let Some(oldest) = &cleanup.oldest {
                backup.needs.advance(oldest);
            }
            backup.cleanup = None;
        }
    }
}
