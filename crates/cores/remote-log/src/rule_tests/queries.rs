//! What readers find.

use super::*;

#[test]
fn readers_find_segments_by_offset_and_time() {
    let mut former = manifest(&[(0, 30)]);
    former.log_start = 5;
    for (segment, age) in former.segments.iter_mut().zip([300, 100, 200]) {
        segment.newest_ms = NOW_MS - age;
    }
    let (bench, _) = Bench::led(local(20, 30), Some(former));
    let log = &bench.log;
    let base = |segment: Option<RemoteSegment>| segment.map(|segment| segment.id.base_offset);
    assert_eq!(base(log.find(5)), Some(0));
    assert_eq!(base(log.find(9)), Some(0));
    assert_eq!(base(log.find(10)), Some(10));
    assert_eq!(base(log.find(30)), None);
    assert_eq!(base(log.find_timestamp(NOW_MS - 300, 5)), Some(0));
    assert_eq!(base(log.find_timestamp(NOW_MS - 299, 5)), Some(10));
    assert_eq!(base(log.find_timestamp(NOW_MS - 150, 20)), None);
    assert_eq!(log.size_bytes(), 330);
    assert_eq!(
        (log.log_start(20), log.log_start(30), log.log_start(40)),
        (5, 5, 40)
    );
}

#[test]
fn the_remote_history_continues_in_the_local_one() {
    let mut former = manifest(&[(0, 30)]);
    former.leader_epochs = vec![(LeaderEpoch(0), 0), (LeaderEpoch(2), 12)];
    let mut log = local(20, 40);
    log.epochs.push((LeaderEpoch(5), 38));
    let (bench, _) = Bench::led(log, Some(former));
    for (offset, epoch) in [(0, 0), (11, 0), (12, 2), (25, 2), (37, 2), (38, 5)] {
        assert_eq!(bench.log.epoch_at(offset), LeaderEpoch(epoch), "offset {offset}");
    }
    for (epoch, end) in [(0, (0, 12)), (1, (0, 12)), (2, (2, 38)), (5, (5, 45))] {
        let end = (LeaderEpoch(end.0), end.1);
        assert_eq!(
            bench.log.end_offset_for_epoch(LeaderEpoch(epoch)),
            Some(end),
            "epoch {epoch}"
        );
    }
    assert_eq!(bench.log.end_offset_for_epoch(LeaderEpoch(6)), None);
}
