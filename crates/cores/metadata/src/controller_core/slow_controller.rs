//! Decides from the brokers' heartbeats when the active controller renews their leases too late or not at all, and steps down.

use std::collections::BTreeMap;

use strom_proto::v1;
use strom_types::{BrokerId, Mono};

use super::demotions::DemotionTimes;
use crate::features::LINKS_LEVEL;
use crate::image::Image;

#[derive(Clone, Copy)]
struct Report {
    received: Mono,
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
    pub(super) fn report(&mut self, heartbeat: &v1::BrokerHeartbeatRequest, now: Mono) {
        let report = Report {
            received: now,
            are_grants_late: heartbeat.are_grants_late,
            has_faster_controller: heartbeat.is_controller_slow,
        };
        self.reports.insert(BrokerId(heartbeat.broker_id), report);
    }

    /// Whether to step down now.
    pub(super) fn take_due(&mut self, image: &Image, now: Mono) -> bool {
        if now < self.next_check {
            return false;
        }
        self.next_check = now + self.times.confirm / 10;
        let unknown = Report {
            received: self.began,
            are_grants_late: false,
            has_faster_controller: false,
        };
        let reports: Vec<_> = image
            .live_brokers()
            .map(|broker| self.reports.get(&broker.id).copied().unwrap_or(unknown))
            .collect();
        // A single broker whose grants are in time shows that this controller and its quorum are fast.
        let is_late = !reports.is_empty() && reports.iter().all(|report| report.are_grants_late);
        let is_slow = is_late || (image.feature_level() >= LINKS_LEVEL && self.has_lost_most(&reports, now));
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

    /// If several brokers fall silent, and they are the majority, the fault is more likely here. Raft may not notice it, for
    /// example if only large packets are lost. If they have really failed, the next leader fences them.
    fn has_lost_most(&self, reports: &[Report], now: Mono) -> bool {
        let is_silent = |report: &&Report| now.since(report.received) >= self.times.confirm;
        let silent = reports.iter().filter(is_silent).count();
        silent > 1 && 2 * silent > reports.len()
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
        let heartbeat = |&broker_id: &i32| v1::BrokerHeartbeatRequest {
            broker_id,
            are_grants_late: late.contains(&broker_id),
            is_controller_slow: faster.contains(&broker_id),
            ..Default::default()
        };
        receive(controller, seconds, &Vec::from_iter(ALL.iter().map(heartbeat)))
    }

    fn receive(
        controller: &mut SlowController,
        seconds: Range<u64>,
        heartbeats: &[v1::BrokerHeartbeatRequest],
    ) -> Vec<u64> {
        let image = World::with_active(ALL).at_level(LINKS_LEVEL).image;
        let is_due = |second: &u64| {
            let now = Mono(0) + Duration::from_secs(*second);
            for heartbeat in heartbeats {
                controller.report(heartbeat, now);
            }
            controller.take_due(&image, now)
        };
        seconds.filter(is_due).collect()
    }

    #[test]
    fn a_controller_that_loses_most_brokers_steps_down_but_its_successor_stays() {
        let heartbeats = [1, 2].map(|broker_id| v1::BrokerHeartbeatRequest {
            broker_id,
            ..Default::default()
        });
        let mut controller = SlowController::new(DemotionTimes::default(), Mono(0));
        assert!(receive(&mut controller, 0..20, &heartbeats).is_empty());
        assert_eq!(receive(&mut controller, 20..40, &heartbeats[..1]), [21]);
        let mut successor = SlowController::new(DemotionTimes::default(), Mono(0));
        assert!(receive(&mut successor, 0..40, &heartbeats[..1]).is_empty());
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
