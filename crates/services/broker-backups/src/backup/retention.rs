//! How long restore points stay. A lower `strom.backup.retention.ms` applies only after the trash's retention.

use std::time::Duration;

use strom_backup::RestorePointId;
use strom_config::Effective;
use strom_metadata::{Image, TRASH_LEVEL};
use strom_types::WallMs;

use super::error::BackupError;
use super::{Backup, BackupStore};

const RETENTION: &str = "strom.backup.retention.ms";

impl Backup {
    /// `strom.backup.retention.ms`.
    pub(super) fn retention(&self) -> Duration {
        self.period(&(self.inner.images)(), RETENTION)
    }

    /// The higher one of the current value and the one before the delay. Restore points have the settings of their time,
    /// so a restart or another writer does not shorten the delay.
    pub(super) async fn delayed_retention(
        &self,
        store: &BackupStore,
        points: &[(RestorePointId, WallMs)],
        now: WallMs,
    ) -> Result<Duration, BackupError> {
        let (image, reader) = ((self.inner.images)(), store.reader());
        let (current, delay) = (
            self.period(&image, RETENTION),
            self.period(&image, "strom.trash.retention.ms"),
        );
        if image.feature_level() < TRASH_LEVEL || delay.is_zero() {
            return Ok(current);
        }
        for id in points_before(points, now, delay) {
            let metadata = match reader.restore_point(id).await {
                Ok(point) => reader.metadata(point.metadata).await,
                Err(error) => Err(error),
            };
            match metadata {
                Ok((_, earlier)) => return Ok(current.max(self.period(&earlier, RETENTION))),
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(current.saturating_add(delay))
    }

    fn period(&self, image: &Image, key: &'static str) -> Duration {
        let partitions = self.inner.broker.partitions();
        let ms = partitions.with_layers(image, |layers| Effective::broker(layers).int(key));
        Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX))
    }
}

/// The last restore point that is older than `delay`. The oldest one follows, in case that one is missing or damaged.
fn points_before(points: &[(RestorePointId, WallMs)], now: WallMs, delay: Duration) -> Vec<RestorePointId> {
    let ids = points.iter().map(|(id, _)| *id);
    let last = ids.clone().filter(|id| now.since(id.time) > delay).max();
    last.into_iter().chain(ids.min()).collect()
}

#[cfg(test)]
mod tests {
    use strom_types::MetadataOffset;

    use super::*;

    #[test]
    fn the_settings_of_a_restore_point_apply_until_the_next_one_is_older_than_the_delay() {
        let points = [1_u8, 2, 3].map(|number| {
            let id = RestorePointId {
                index: MetadataOffset(number.into()),
                time: WallMs(i64::from(number) * 100),
                previous_until: None,
            };
            (id, id.time)
        });
        for (now, expected) in [(300, 1), (1_300, 2), (1_301, 3)] {
            let found = points_before(&points, WallMs(now), Duration::from_secs(1));
            assert_eq!(found[0].index, MetadataOffset(expected));
        }
    }
}
