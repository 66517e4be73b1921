//! The disk space that a restore from the trash may use without making other writes fail.

use strom_broker_core::broker::Broker;
use strom_config::Effective;
use strom_log::{LogDir, disk_reserve};

/// A partition frees space only after it has copied a whole segment, which usually has at most this size.
const SEGMENT_BYTES: u64 = 1 << 30;
const PARTITIONS_MAX: u64 = 8;

/// Includes what the trash can evict. If the disk cannot be measured, only the log's own check applies.
pub(super) fn room_bytes(broker: &Broker, dir: &LogDir) -> u64 {
    let queued = dir.queued_bytes() as u64;
    let Ok(disk) = rustix::fs::statvfs(dir.path()) else {
        return u64::MAX;
    };
    let [total, available] = [disk.f_blocks, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    let configured = broker.partitions().with_layers(&broker.metadata().image(), |layers| {
        Effective::broker(layers).int("strom.disk.reserve.bytes")
    });
    let free = available.saturating_add(dir.trash().free_bytes()).saturating_sub(queued);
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
