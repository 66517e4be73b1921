//! The trash on a disk that lacks space, or has lost files.

use super::*;

#[test]
fn a_purge_waits_for_the_room_to_rewrite_a_segment() {
    let disk = FaultStorage::default();
    let (dir, _) = on(&disk, manual());
    fill(&dir, 0).set_log_start_offset(1).unwrap();
    dir.housekeep().unwrap();
    disk.set_capacity(disk.used_bytes() + 3_500);
    dir.set_disk_reserve(2_000);
    dir.trash().follow(purge(false, 1));
    for _ in 0..3 {
        dir.housekeep().unwrap();
        write_and_flush(&dir);
    }
    assert_eq!(dir.trash().logs_without_room(), [id(0)]);
    disk.set_capacity(1 << 20);
    complete_purges(&dir);
    assert!(dir.trash().logs_without_room().is_empty() && !grep(&disk, &root(), 0));
}
