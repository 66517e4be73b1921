//! Decides from the brokers' heartbeats when the active controller is too slow to renew their leases, and hands over.

use std::collections::BTreeMap;

use strom_proto::v1;
use strom_types::{BrokerId, Mono};

use super::demotions::DemotionTimes;
use crate::image::Image;

#[derive(Clone, Copy)]
struct Report {
    are_grants_late: bool,
    has_faster_controller: bool,
}

pub(super) struct SlowController {
    times: DemotionTimes,
    reports: BTreeMap<BrokerId, Report>,
    /// Most brokers have got their grants in time in this term. Otherwise, the other controllers may be just as slow, and
    /// only their pings are a reason to hand over.
    was_fast: bool,
    slow_since: Option<Mono>,
    next_check: Mono,
    earliest: Mono,
}

impl SlowController {
    /// A new leader keeps its role for a while, so that it can fence and demote brokers.
    pub(super) fn new(times: DemotionTimes, now: Mono) -> Self {
        SlowController {
            times,
            reports: BTreeMap::new(),
            was_fast: false,
            slow_since: None,
            next_check: now,
            earliest: now + times.duration,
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

    /// Whether to transfer the leadership now. If that fails, this is soon true again.
    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now + self.times.confirm / 10;
        self.reports
            .retain(|id, _| image.broker(*id).is_some_and(|broker| !broker.fenced));
        let count = |is: fn(&Report) -> bool| self.reports.values().filter(|report| is(report)).count();
        let is_most = |count: usize| count * 2 > image.live_brokers().count();
        let is_slow = is_most(count(|report| report.are_grants_late));
        let helps = self.was_fast || count(|report| report.has_faster_controller) > 0;
        self.was_fast |= is_most(count(|report| !report.are_grants_late));
        self.slow_since = is_slow.then(|| self.slow_since.unwrap_or(now));
        let is_confirmed = self
            .slow_since
            .is_some_and(|since| now.since(since) >= self.times.confirm);
        let is_due = is_confirmed && helps && now >= self.earliest;
        if is_due {
            (self.was_fast, self.earliest) = (false, now + self.times.confirm * 2);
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

    /// Returns the seconds in which the controller of brokers 1 to 4 hands over.
    fn run(controller: &mut SlowController, seconds: Range<u64>, late: &[i32], faster: &[i32]) -> Vec<u64> {
        let image = World::with_active(&[1, 2, 3, 4]).image;
        for broker_id in 1..=4 {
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
    fn a_controller_that_becomes_slow_hands_over_although_half_of_the_brokers_are_beside_it() {
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert!(run(&mut controller, 0..20, &[], &[]).is_empty());
        assert!(
            run(&mut controller, 20..40, &[1, 2], &[1, 2]).is_empty(),
            "they are far"
        );
        assert_eq!(run(&mut controller, 40..60, &[1, 2, 3, 4], &[]), [41]);
        assert_eq!(
            run(&mut controller, 60..65, &[1, 2, 3, 4], &[3, 4]),
            [60, 62, 64],
            "it tries again"
        );
    }

    #[test]
    fn controllers_that_are_all_slow_do_not_take_turns() {
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert!(run(&mut controller, 0..100, &[1, 2, 3, 4], &[]).is_empty());
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert_eq!(run(&mut controller, 0..11, &[1, 2, 3, 4], &[1]), [10]);
    }
}
