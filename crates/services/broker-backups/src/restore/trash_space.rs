//! The disk space that a restore from the trash may use without making other writes fail.

use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_config::Effective;
use strom_log::{Log, LogDir, LogError, disk_reserve};
use tokio::time::sleep;
use tracing::warn;

use super::Restores;
use super::sources::RestoreError;

pub(super) const POLL: Duration = Duration::from_millis(50);
/// Shorter waits are normal: records are on their way to the trash, or copied ones are not durable yet.
pub(super) const QUIET_POLLS: u32 = 40;

/// A partition frees space only after it has copied a whole segment, which usually has at most this size.
const SEGMENT_BYTES: u64 = 1 << 30;
const PARTITIONS_MAX: u64 = 8;

/// Waits instead of failing, so that no further partition begins and competes for the space.
pub(super) async fn wait_for_room(
    restores: &Restores,
    log: &Log,
    bytes: u64,
    release_copied: impl Fn(),
) -> Result<(), RestoreError> {
    let (name, mut polls) = (restores.name_of(log.id()), 0_u32);
    loop {
        release_copied();
        let dir = restores.broker.dirs().by_path(log.data_dir());
        let dir = dir
            .filter(|_| log.is_in_service())
            .ok_or(LogError::Deleted(log.id()))?;
        // The trash needs time to count its bytes if many partitions are pinned.
        let fits = |evictable| room_bytes(&restores.broker, dir, evictable) >= bytes;
        if fits(0) || fits(dir.trash().free_bytes()) {
            restores.progress().solved(&name);
            return Ok(());
        }
        polls = polls.saturating_add(1);
        if polls == QUIET_POLLS {
            let problem = format!(
                "{} has too little free space. The restore continues when you free some or enlarge the disk",
                dir.path().display()
            );
            warn!(partition = %name, %problem, "cannot restore a partition yet");
            restores.progress().failed(&name, problem);
        }
        log.flush_soon();
        sleep(POLL).await;
    }
}

/// If the disk cannot be measured, only the log's own check applies.
pub(super) fn room_bytes(broker: &Broker, dir: &LogDir, evictable_bytes: u64) -> u64 {
    let queued = dir.queued_bytes() as u64;
    let Ok(disk) = rustix::fs::statvfs(dir.path()) else {
        return u64::MAX;
    };
    let [total, available] =
        [disk.f_blocks, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    let configured = broker
        .partitions()
        .with_layers(&broker.metadata().image(), |layers| {
            Effective::broker(layers).int("strom.disk.reserve.bytes")
        });
    let free = available.saturating_add(evictable_bytes).saturating_sub(queued);
    room_above(free, disk_reserve(u64::try_from(configured).unwrap_or(0), total))
}

/// Writes fail at the reserve. A restore leaves as much again to other topics.
fn room_above(free: u64, reserve: u64) -> u64 {
    free.saturating_sub(reserve.saturating_mul(2))
}

/// With little room, partitions that are filled together would all stop before the end of their first segments.
pub(super) fn partitions_at_once(room_bytes: u64) -> u64 {
    (room_bytes / (2 * SEGMENT_BYTES)).clamp(1, PARTITIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_slows_down_and_stops_before_the_reserve() {
        let rooms = [2, 5, 100].map(|free| room_above(free << 30, 1 << 30));
        assert_eq!(rooms, [0, 3 << 30, 98 << 30]);
        assert_eq!(rooms.map(partitions_at_once), [1, 1, 8]);
    }
}
