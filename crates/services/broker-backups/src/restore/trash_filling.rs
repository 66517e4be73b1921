//! Fills the log of one partition with records from the trash.

use std::ops::Range;
use std::sync::Arc;

use strom_proto::v1;
use strom_tasks::join;
use strom_trash::Reason;
use strom_trash::copies::{MissingOriginals, continues_in_log};
use strom_types::{Offset, TopicIdPartition};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

use super::Restores;
use super::filling::LogFilling;
use super::open_transactions::open_transactions;
use super::sources::RestoreError;
use super::trash_reader::{TrashCursor, TrashRead, TrashReader};
use super::trash_sources::SourceDisks;
use super::trash_space::{POLL, QUIET_POLLS, wait_for_room};

pub(super) struct TrashFilling<'a> {
    restores: &'a Restores,
    filling: &'a LogFilling,
    reader: Arc<TrashReader<SourceDisks>>,
}

impl<'a> TrashFilling<'a> {
    pub(super) fn new(
        restores: &'a Restores,
        filling: &'a LogFilling,
        original: TopicIdPartition,
        reason: Reason,
        source: v1::TrashSource,
    ) -> Self {
        let disks = SourceDisks {
            broker: restores.broker.clone(),
            key: original,
            reads_live_log: continues_in_log(reason),
        };
        let reader = Arc::new(TrashReader {
            disks,
            reason,
            source,
        });
        TrashFilling {
            restores,
            filling,
            reader,
        }
    }

    /// Continues where an earlier attempt has stopped, and returns once all records are durable.
    pub(super) async fn fill(&self) -> Result<(), RestoreError> {
        let (filling, source) = (self.filling, &self.reader.source);
        let key = filling.log.id();
        if source.broker_id != self.restores.broker.id().get() {
            let problem = format!("only broker {} has the records in its trash", source.broker_id);
            return Err(RestoreError::Waiting(problem));
        }
        if filling.log.log_end_offset() < source.remote_end_offset {
            Box::pin(
                self.restores
                    .restore_objects(key, self.reader.disks.key, source, filling),
            )
            .await?;
        }
        self.append_records().await?;
        filling.extend_to(source.end_offset).await?;
        self.abort_transactions(Offset::MAX).await?;
        filling.finish().await?;
        self.restores.pins.advance(key, Offset::MAX);
        Ok(())
    }

    async fn append_records(&self) -> Result<(), RestoreError> {
        let (log, source) = (&self.filling.log, &self.reader.source);
        let extent = log.extent();
        let epoch = (extent.end > extent.start.max(source.start_offset)).then(|| log.latest_epoch());
        let mut at = TrashCursor::new(extent.end.max(source.start_offset), epoch);
        if extent.end == extent.start {
            self.wait_for_segment_room(at.offset..source.end_offset).await?;
        }
        let (mut reading, mut polls, mut reported) = (self.begin_read(at), 0, None);
        while let Some(task) = reading {
            let read = join(task).await;
            if self.may_be_moving(&read) && polls < QUIET_POLLS {
                polls += 1;
                sleep(POLL).await;
                reading = self.begin_read(at);
                continue;
            }
            if matches!(read, Err(RestoreError::SourceReplaced(_))) && self.filling.skips_damage {
                let cause = "an unclean leader election has replaced them";
                return self.skip(at.offset..source.end_offset, cause).await;
            }
            let read = read?;
            // The next read overlaps this append.
            (reading, polls) = (self.begin_read(read.next), 0);
            if let Some(missing) = read.missing_originals
                && reported != Some(missing)
            {
                reported = Some(missing);
                let detail = format!(
                    "records from offset {} on may be compacted, because the trash lacks their originals",
                    at.offset
                );
                match missing {
                    MissingOriginals::Unlisted => self.filling.losses.report(detail).await?,
                    MissingOriginals::Lost => self.accept_loss(detail).await?,
                }
            }
            if let Some(cause) = read.loss {
                self.skip(at.offset..read.next.offset, cause).await?;
            }
            if let Some(records) = read.records {
                let bytes = records.records.len() as u64;
                wait_for_room(self.restores, log, bytes, || self.release_copied()).await?;
                self.filling.append_parts(&mut vec![records]).await?;
                self.restores.progress().add_bytes(bytes);
            }
            at = read.next;
        }
        Ok(())
    }

    /// A copy that stops inside a segment holds the space of both. Other writes would then evict the segment.
    async fn wait_for_segment_room(&self, offsets: Range<Offset>) -> Result<(), RestoreError> {
        let (broker, key) = (self.restores.broker.clone(), self.reader.disks.key);
        let measure = move || {
            let dirs = broker.dirs().all().iter();
            dirs.map(|dir| dir.trash().restore_step_bytes(key, &offsets))
                .max()
        };
        let bytes = join(spawn_blocking(measure)).await.unwrap_or(0);
        wait_for_room(self.restores, &self.filling.log, bytes, || {}).await
    }

    /// `None` at the end.
    fn begin_read(&self, at: TrashCursor) -> Option<JoinHandle<Result<TrashRead, RestoreError>>> {
        let reader = self.reader.clone();
        (at.offset < reader.source.end_offset).then(|| spawn_blocking(move || reader.read(at)))
    }

    /// Whether the read may have failed only because its records are on their way from the live log to the trash.
    fn may_be_moving(&self, read: &Result<TrashRead, RestoreError>) -> bool {
        self.reader.disks.reads_live_log && !read.as_ref().is_ok_and(|read| read.loss.is_none())
    }

    async fn accept_loss(&self, detail: String) -> Result<(), RestoreError> {
        match self.filling.skips_damage {
            true => self.filling.losses.report(detail).await,
            false => Err(RestoreError::IncompleteTrash(detail)),
        }
    }

    /// The offsets may have held an abort marker, so the producer's next commit must not include its earlier records.
    async fn skip(&self, offsets: Range<Offset>, cause: &str) -> Result<(), RestoreError> {
        let (first, last) = (offsets.start, offsets.end - 1);
        self.accept_loss(format!(
            "the offsets {first} to {last} are missing, because {cause}"
        ))
        .await?;
        self.abort_transactions(offsets.end).await
    }

    /// Further records begin at `next_offset`. No coordinator knows the copy's producers, so none would end their
    /// transactions.
    async fn abort_transactions(&self, next_offset: Offset) -> Result<(), RestoreError> {
        // Reports can fail, so they come before the first marker.
        for producer in open_transactions(self.filling.log.clone()).await? {
            self.filling.losses.report_aborted(&producer).await?;
        }
        self.filling
            .abort_transactions_before(Offset::MAX, next_offset)
            .await
    }

    /// The last durable batch stays, because a resumed attempt compares it.
    fn release_copied(&self) {
        let log = &self.filling.log;
        self.restores.pins.advance(log.id(), log.durable_offset() - 1);
    }
}
