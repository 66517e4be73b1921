//! Tests of the cluster time.

use super::*;
use crate::testing::World;

const START_MS: i64 = 1_700_000_000_000;
const DAY_MS: i64 = 86_400_000;

struct Cluster {
    clock: ClusterClock,
    image: Image,
    now: Mono,
}

impl Cluster {
    /// The controller shares its node with broker 1.
    fn of(brokers: &[i32]) -> Self {
        Cluster {
            clock: ClusterClock::new(Some(NodeId(1)), Duration::from_secs(6)),
            image: World::with_active(brokers).at_level(SAFE_MODE_LEVEL).image,
            now: Mono(0),
        }
    }

    /// Lets time pass with clocks that are this many days ahead, from node 1 on. Returns by how many days the cluster
    /// time is ahead, and the days of its jump.
    fn pass(&mut self, seconds: u64, days: &[i64]) -> Option<(i64, i64)> {
        self.now = self.now + Duration::from_secs(seconds);
        let true_ms = START_MS + mono_ms(self.now);
        for (id, days) in (1..).zip(days) {
            self.clock
                .report(BrokerId(id), WallMs(true_ms + days * DAY_MS), self.now);
        }
        self.clock
            .update(&self.image, self.now, WallMs(true_ms + days[0] * DAY_MS));
        if let Some(record) = self.clock.due_record(&self.image, self.now) {
            self.image.safeguards.cluster_time = Some(record);
        }
        let time = self.clock.time(self.now)?;
        let jump_ms = time.jump.map_or(0, |jump| jump.length_ms);
        Some(((time.time_ms - true_ms) / DAY_MS, jump_ms / DAY_MS))
    }

    fn restart(&mut self) {
        self.clock.restart(&self.image, self.now);
    }
}

#[test]
fn one_wrong_clock_changes_nothing() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    assert_eq!(cluster.pass(10, &[365]), None, "one node of three");
    assert_eq!(cluster.pass(10, &[365, 0]), Some((0, 0)), "the earlier one");
    assert!(!cluster.clock.is_agreed());
    for days in [[365, 0, 0], [0, -365, 0], [0, 0, 365], [-365, 0, 0]] {
        assert_eq!(cluster.pass(10, &days), Some((0, 0)), "{days:?}");
        let true_time = WallMs(START_MS + mono_ms(cluster.now));
        assert_eq!(
            cluster.clock.correct(WallMs(true_time.0 + days[0] * DAY_MS)),
            true_time
        );
    }
    cluster.restart();
    for days in [&[365][..], &[365, 0], &[0, -365]] {
        assert_eq!(cluster.pass(10, days), Some((0, 0)), "{days:?}");
        assert!(!cluster.clock.is_agreed());
    }
}

#[test]
fn a_jump_of_all_clocks_counts_after_a_day_of_uptime() {
    let mut node = Cluster::of(&[1]);
    assert_eq!(node.pass(10, &[0]), Some((0, 0)));
    node.restart();
    assert_eq!(node.pass(10, &[365]), Some((365, 365)));
    assert_eq!(node.pass(80_000, &[365]), Some((365, 365)));
    node.restart();
    assert_eq!(node.pass(10, &[367]), Some((367, 367)), "a smaller jump");
    assert_eq!(node.pass(6_400, &[367]), Some((367, 2)));
    assert_eq!(node.pass(80_000, &[367]), Some((367, 0)));
}

#[test]
fn a_second_jump_holds_the_data_between_both_and_is_corrected_alone() {
    let mut node = Cluster::of(&[1]);
    node.pass(10, &[0]);
    node.pass(10, &[365]);
    assert_eq!(node.pass(10, &[395]), Some((395, 395)));
    let jump = node.clock.time(node.now).unwrap().jump.unwrap();
    let hold = strom_types::ExpiryHold::Jump {
        from: WallMs(jump.from_ms),
        length_ms: jump.length_ms,
    };
    let is_held = |days: i64| hold.covers(WallMs(START_MS + days * DAY_MS));
    assert_eq!([0, 365, 395].map(is_held), [true, true, false]);
    node.restart();
    assert_eq!(node.pass(10, &[365]), Some((365, 365)));
    assert_eq!(node.pass(10, &[0]), Some((0, 0)));
}

#[test]
fn daily_stops_neither_add_up_to_more_than_a_week_nor_renew_the_hold() {
    let mut node = Cluster::of(&[1]);
    node.pass(10, &[0]);
    for day in 1..=24 {
        node.restart();
        assert_eq!(node.pass(3_600, &[day]), Some((day, day.min(7))));
    }
    assert_eq!(node.pass(7_200, &[24]), Some((24, 7)), "22 stops are still held");
    assert_eq!(
        node.pass(21 * 3_600, &[24]),
        Some((24, 1)),
        "only the last stop is left"
    );
}

#[test]
fn the_next_controller_holds_a_second_jump_for_its_whole_day() {
    let mut node = Cluster::of(&[1]);
    node.pass(10, &[0]);
    node.pass(10, &[3]);
    assert_eq!(node.pass(23 * 3_600, &[5]), Some((5, 5)));
    node.restart();
    assert_eq!(node.pass(23 * 3_600, &[5]), Some((5, 2)), "the first one counts");
    assert_eq!(node.pass(2 * 3_600, &[5]), Some((5, 0)));
}

#[test]
fn each_long_stop_counts_after_its_own_day_of_uptime() {
    let mut node = Cluster::of(&[1]);
    node.pass(10, &[0]);
    for stop in 1..=9_i64 {
        node.restart();
        assert_eq!(
            node.pass(8 * 3_600, &[10 * stop]),
            Some((10 * stop, 10 * stop.min(3)))
        );
    }
}

#[test]
fn more_jumps_than_a_record_takes_are_held_for_one_to_two_days() {
    const STOPS_PER_DAY: i64 = 144;
    let mut node = Cluster::of(&[1]);
    node.pass(10, &[0]);
    for stop in 1..=4 * STOPS_PER_DAY {
        node.restart();
        let held = node.pass(600, &[10 * stop]).unwrap().1 / 10;
        let expected = stop.min(STOPS_PER_DAY)..=2 * STOPS_PER_DAY;
        assert!(expected.contains(&held), "{held} of {stop} stops are held");
        assert!(node.image.safeguards.cluster_time.as_ref().unwrap().jumps.len() <= JUMPS_MAX);
    }
}

#[test]
fn a_correction_ends_a_jump() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.pass(10, &[0, 0, 0]);
    assert_eq!(cluster.pass(10, &[0, 30, 30]), Some((30, 30)));
    assert_eq!(cluster.pass(10, &[0, 0, 30]), Some((0, 0)));
    assert_eq!(cluster.image.safeguards.cluster_time.as_ref().unwrap().jump, None);
}

#[test]
fn a_controller_and_a_broker_on_one_machine_are_no_majority() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    cluster.clock.own_node = Some(NodeId(9));
    assert_eq!(cluster.pass(10, &[0, 0, 0]), Some((0, 0)));
    cluster.restart();
    for days in [&[365][..], &[365, 0], &[365, 0, 0]] {
        assert_eq!(cluster.pass(10, days), Some((0, 0)), "{days:?}");
    }
}

#[test]
fn a_dead_broker_delays_only_the_first_time() {
    let mut cluster = Cluster::of(&[1, 2]);
    assert_eq!(cluster.pass(10, &[0]), None);
    assert_eq!(cluster.pass(86_000, &[0]), None);
    assert_eq!(cluster.pass(400, &[0]), Some((0, 0)));
    cluster.restart();
    assert_eq!(
        cluster.pass(3 * 86_400, &[365]),
        Some((0, 0)),
        "the monotonic pace"
    );
    assert!(!cluster.clock.is_agreed());
}

#[test]
fn a_clock_that_is_behind_dates_no_record_without_a_majority() {
    for (point_ms, continued_ms) in [(0, 10_000), (40_000, 40_000), (DAY_MS, 10_000)] {
        let mut cluster = Cluster::of(&[1, 2, 3]);
        cluster.pass(10, &[0, 0, 0]);
        cluster.pass(30, &[0, 0, 0]);
        cluster.image.apply_restore_point(&v1::RestorePointRecord {
            time_ms: START_MS + point_ms,
            ..Default::default()
        });
        cluster.restart();
        let wall = WallMs(START_MS + 40_000);
        assert_eq!(cluster.clock.correct(wall), wall, "before the first update");
        for (own_ms, expected_ms) in [(-DAY_MS, continued_ms), (-5_000, continued_ms), (DAY_MS, DAY_MS)] {
            let wall = WallMs(START_MS + own_ms);
            cluster.clock.update(&cluster.image, cluster.now, wall);
            assert_eq!(cluster.clock.correct(wall), WallMs(START_MS + expected_ms));
        }
    }
}

#[test]
fn brokers_get_the_latest_clock_after_an_outage() {
    for days in [[2, -365], [0, 2]] {
        let mut cluster = Cluster::of(&[1, 2, 3]);
        cluster.pass(10, &[0, 0, 0]);
        cluster.restart();
        assert_eq!(cluster.pass(10, &days), Some((0, 0)));
        let time = cluster.clock.time(cluster.now).unwrap();
        assert_eq!(time.latest_clock_ms, time.time_ms + 2 * DAY_MS);
    }
}

#[test]
fn a_clock_that_is_seconds_wrong_is_corrected_but_slow_heartbeats_shift_nothing() {
    for (own_ms, brokers, delays_ms) in [
        (-20_000, 2..4, [0, 0]),
        (-20_000, 2..3, [0, 0]),
        (-70_000, 2..3, [0, 0]),
        (20_000, 2..4, [0, 0]),
        (0, 2..4, [3_000, 20_000]),
    ] {
        let mut cluster = Cluster::of(&[1, 2, 3]);
        cluster.pass(10, &[0, 0, 0]);
        cluster.now = cluster.now + Duration::from_secs(30);
        cluster.restart();
        for delay_ms in delays_ms {
            cluster.now = cluster.now + UPDATE_INTERVAL;
            let true_ms = START_MS + mono_ms(cluster.now);
            for id in brokers.clone() {
                cluster
                    .clock
                    .report(BrokerId(id), WallMs(true_ms - delay_ms), cluster.now);
            }
            let wall = WallMs(true_ms + own_ms);
            cluster.clock.update(&cluster.image, cluster.now, wall);
            assert_eq!(
                cluster.clock.correct(wall),
                WallMs(true_ms),
                "{own_ms} {brokers:?}"
            );
        }
    }
}

#[test]
fn one_clock_that_is_ahead_dates_no_records_while_another_node_is_down() {
    for (own_ms, other_ms) in [(0, 30_000), (-2_000, DAY_MS)] {
        let mut cluster = Cluster::of(&[1, 2, 3]);
        cluster.pass(10, &[0, 0, 0]);
        cluster.now = cluster.now + Duration::from_secs(600);
        let true_ms = START_MS + mono_ms(cluster.now);
        cluster
            .clock
            .report(BrokerId(2), WallMs(true_ms + other_ms), cluster.now);
        let wall = WallMs(true_ms + own_ms);
        cluster.clock.update(&cluster.image, cluster.now, wall);
        assert_eq!(cluster.clock.correct(wall), WallMs(true_ms), "{other_ms}");
    }
}
