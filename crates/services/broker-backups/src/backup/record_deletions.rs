//! DeleteRecords waits until a restore point has the records. It causes no restore point, because Kafka Streams sends
//! it all the time.

use std::time::Duration;

use strom_broker_core::partition::Partition;
use strom_metadata::needs_restore_point;
use strom_types::{ErrorCode, Offset};
use tokio::time::{Instant, sleep_until};

use super::Backup;

/// Java clients close the connection after 30 s, even if their request has a longer timeout. Nothing would be deleted then.
const WAIT_MAX: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The offset before which a request may delete records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeletableEnd {
    pub offset: Offset,
    /// The request has timed out, and wanted more. It still deletes this much. Otherwise, a client that always asks for
    /// its newest offset would never free any space.
    pub is_partial: bool,
}

impl DeletableEnd {
    pub const fn whole(offset: Offset) -> Self {
        DeletableEnd {
            offset,
            is_partial: false,
        }
    }
}

impl Backup {
    /// Waits until the backup has the records before `offset`, or does not need them. `-1` = the current high watermark.
    pub async fn await_deletable(
        &self,
        partition: &Partition,
        offset: Offset,
        deadline: Instant,
    ) -> Result<DeletableEnd, ErrorCode> {
        if !self.delays_deletion(partition) {
            return Ok(DeletableEnd::whole(offset));
        }
        let led = || {
            partition
                .led_high_watermark()
                .ok_or(ErrorCode::NotLeaderOrFollower)
        };
        let (_, high_watermark) = led()?;
        let offset = if offset == -1 { high_watermark } else { offset };
        if offset > high_watermark {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let deadline = deadline.min(Instant::now() + WAIT_MAX);
        loop {
            let (epoch, _) = led()?;
            let start = partition.unified_log().log_start_offset().unwrap_or(0);
            let end = self
                .inner
                .state
                .lock()
                .participant
                .backed_up_end(partition.key(), epoch);
            if offset <= end.max(start) || !self.delays_deletion(partition) {
                return Ok(DeletableEnd::whole(offset));
            }
            if Instant::now() >= deadline {
                return Ok(DeletableEnd {
                    offset: end,
                    is_partial: true,
                });
            }
            sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
        }
    }

    fn delays_deletion(&self, partition: &Partition) -> bool {
        let (image, has_backups) = ((self.inner.images)(), partition.config().backup.has_backups);
        let topic = image.topic(partition.key().topic_id);
        // After a rollback of the cluster, no restore point will ever follow.
        image.safeguards().other_run.is_none()
            && topic.map_or(has_backups, |topic| {
                needs_restore_point(&image, has_backups, topic)
            })
    }
}
