//! Copies a compacted log to the object store. It is read piece by piece, while compaction goes on.

use std::mem::take;

use strom_backup::{CopyJob, FullLogUpload};
use strom_types::{Offset, TopicIdPartition};
use uuid::Uuid;

use super::BackupParticipant;
use super::held_records::HeldRecords;
use super::requests::BucketRequests;
use crate::disk::Entries;
use crate::message::{BucketRequest, Object, ObjectName};

/// Average number of a broker's turns between two steps of a copy.
const STEP_EVERY: u64 = 4;
/// Batches that one step reads.
const PIECE_BATCHES: usize = 4;

pub(super) struct LogCopy {
    job: CopyJob,
    step: CopyStep,
    pub(super) requests: BucketRequests,
}

enum CopyStep {
    /// Nothing is held yet.
    Queued,
    Read {
        records: Box<HeldRecords>,
        next: Offset,
        entries: Entries,
    },
    Upload(FullLogUpload),
}

impl LogCopy {
    pub(super) fn new(job: CopyJob) -> Self {
        LogCopy {
            job,
            step: CopyStep::Queued,
            requests: BucketRequests::default(),
        }
    }

    /// Whether compaction of this partition must keep its tombstones.
    pub(super) fn is_reading(&self, key: TopicIdPartition) -> bool {
        self.job.partition == key && matches!(self.step, CopyStep::Read { .. })
    }
}

impl BackupParticipant<'_> {
    pub(super) fn advance_copies(&mut self) {
        let copies = self.backup().map(|backup| take(&mut backup.copies));
        for mut copy in copies.unwrap_or_default() {
            let advanced = self.advance_copy(&mut copy);
            let Some(backup) = self.backup() else { return };
            match advanced {
                Ok(None) => backup.copies.push(copy),
                ended => backup.participant.end_copy(&copy.job, ended.ok().flatten()),
            }
        }
    }

    /// Returns the copy once it is in the object store.
    fn advance_copy(&mut self, copy: &mut LogCopy) -> Result<Option<FullLogUpload>, &'static str> {
        let job = copy.job;
        if !copy.requests.poll(self.ctx, self.node.addr()) || !self.ctx.rng.one_in(STEP_EVERY) {
            return Ok(None);
        }
        match &mut copy.step {
            CopyStep::Queued => {
                if !self
                    .backup()
                    .is_some_and(|backup| backup.participant.awaits_copy(&job))
                {
                    return Err("the copy is no longer of use");
                }
                let (log, _) = self.led_log(job.partition, job.leader_epoch)?;
                copy.step = CopyStep::Read {
                    records: Box::new(HeldRecords(log.clone())),
                    next: log.start(),
                    entries: Vec::new(),
                };
            }
            CopyStep::Read {
                records,
                next,
                entries,
            } => {
                let (log, _) = self.led_log(job.partition, job.leader_epoch)?;
                let piece = records.read(log, *next..job.end, PIECE_BATCHES);
                if let Some((last, _)) = piece.last() {
                    *next = *last + 1;
                    entries.extend(piece);
                    return Ok(None);
                }
                let upload = FullLogUpload {
                    id: job.upload_id(Uuid::from_bytes(self.ctx.rng.bytes16())),
                    bytes: u64::try_from(entries.len()).unwrap_or(u64::MAX),
                    made_at: job.at.time,
                };
                let name = ObjectName::Copy(job.partition, upload.id);
                copy.requests
                    .push(BucketRequest::Put(name, Object::Copy(take(entries))));
                copy.step = CopyStep::Upload(upload);
            }
            CopyStep::Upload(upload) => return Ok(Some(*upload)),
        }
        Ok(None)
    }
}
