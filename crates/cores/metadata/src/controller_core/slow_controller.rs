//! Decides from the brokers' heartbeats when the active controller is too slow to renew their leases, and steps down.

use std::collections::BTreeMap;

use strom_proto::v1;
use strom_types::{BrokerId, Mono};

use super::demotions::DemotionTimes;
use crate::image::Image;

#[derive(Clone, Copy, Default)]
struct Report {
    are_grants_late: bool,
    has_faster_controller: bool,
}

pub(super) struct SlowController {
    times: DemotionTimes,
    began: Mono,
    reports: BTreeMap<BrokerId, Report>,
    /// This leader has been fast enough before. Otherwise, the other controllers may be just as slow, and only faster pings
    /// to one of them are a reason to step down.
    was_fast: bool,
    slow_since: Option<Mono>,
    next_check: Mono,
}

impl SlowController {
    pub(super) fn new(times: DemotionTimes, now: Mono) -> Self {
        SlowController {
            times,
            began: now,
            reports: BTreeMap::new(),
            was_fast: false,
            slow_since: None,
            next_check: now,
        }
    }

    /// Records a heartbeat of a registered broker.
    pub(super) fn report(&mut self, heartbeat: &v1::BrokerHeartbeatRequest) {
        let report = Report {
            are_grants_late: heartbeat.are_grants_late,
            has_faster_controller: heartbeat.is_controller_slow,
        };
        self.reports.insert(BrokerId(heartbeat.broker_id), report);
    }

    /// Whether to step down now. A single broker whose grants are in time shows that this controller and its quorum are fast.
    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now + self.times.confirm / 10;
        let reports: Vec<_> = image
            .live_brokers()
            .map(|broker| self.reports.get(&broker.id).copied().unwrap_or_default())
            .collect();
        let is_slow = !reports.is_empty() && reports.iter().all(|report| report.are_grants_late);
        let age = now.since(self.began);
        self.was_fast |= !is_slow && age >= self.times.settle;
        self.slow_since = is_slow.then(|| self.slow_since.unwrap_or(now));
        // A new leader keeps its role for a while, so that it can fence and demote brokers.
        let helps = self.was_fast
            || (age >= self.times.duration && reports.iter().any(|report| report.has_faster_controller));
        let is_due = helps
            && self
                .slow_since
                .is_some_and(|since| now.since(since) >= self.times.confirm);
        if is_due {
            (self.began, self.was_fast) = (now, false);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::time::Duration;

    use super::*;
    use crate::testing::World;

    const ALL: &[i32] = &[1, 2, 3];

    /// Returns the seconds in which the controller steps down.
    fn run(controller: &mut SlowController, seconds: Range<u64>, late: &[i32], faster: &[i32]) -> Vec<u64> {
        let image = World::with_active(ALL).image;
        for &broker_id in ALL {
            controller.report(&v1::BrokerHeartbeatRequest {
                broker_id,
                are_grants_late: late.contains(&broker_id),
                is_controller_slow: faster.contains(&broker_id),
                ..Default::default()
            });
        }
        let is_due = |second: &u64| controller.take_due(&image, Mono(0) + Duration::from_secs(*second));
        seconds.filter(is_due).collect()
    }

    #[test]
    fn a_controller_steps_down_when_it_has_become_slow_for_all_brokers() {
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert!(run(&mut controller, 0..20, &[], &[]).is_empty());
        assert!(
            run(&mut controller, 20..40, &[1, 2], &[1, 2]).is_empty(),
            "they are far"
        );
        assert_eq!(run(&mut controller, 40..60, ALL, &[]), [41]);
    }

    #[test]
    fn controllers_that_are_all_slow_do_not_take_turns() {
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert!(run(&mut controller, 0..100, ALL, &[]).is_empty());
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert_eq!(run(&mut controller, 0..25, ALL, &[1]), [10, 20]);
    }
}
