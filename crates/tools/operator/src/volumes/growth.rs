//! Decides which claims ask for a larger volume.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::{Mono, WallMs};

use super::Quantity;
use super::event::{Event, Reason};
use super::storage_pod::{BoundClaim, StoragePod};
use super::timers::Timers;

const USED_PERCENT_MAX: u128 = 70;
/// The size of a file system in percent of its volume. One that has missed the last step has at most 67.
const FILE_SYSTEM_PERCENT: std::ops::RangeInclusive<u128> = 80..=110;
/// A resize that takes longer is reported.
const RESIZE_MAX: Duration = Duration::from_secs(10 * 60);
/// A broker that does not report its disk for longer is reported.
const SILENCE_MAX: Duration = Duration::from_secs(5 * 60);
/// Up to this age, a claim is raised to the size of the largest one, because its broker will get as many records.
const NEW_CLAIM_AGE_MAX: Duration = Duration::from_secs(60 * 60);
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The file system of a log directory, as its broker reports it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    pub(super) total_bytes: u64,
    pub(super) usable_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) claim: BoundClaim<'a>,
    /// The claim's new request. With `None`, the event explains why the volume cannot grow.
    pub(super) size: Option<Quantity>,
    pub(super) event: Event,
}

#[derive(Debug)]
pub(super) struct Growth {
    size_max: Quantity,
    resizes: Timers,
    silences: Timers,
}

impl Growth {
    pub(super) fn new(size_max: Quantity) -> Self {
        Growth {
            size_max,
            resizes: Timers::default(),
            silences: Timers::default(),
        }
    }

    /// The disks must be newer than the claims. Otherwise, a volume that has just grown looks too small.
    pub(super) fn steps<'a>(
        &mut self,
        pods: &'a [StoragePod],
        disks: &BTreeMap<i32, Disk>,
        now: Mono,
        wall: WallMs,
    ) -> Vec<Step<'a>> {
        self.resizes.begin_round();
        self.silences.begin_round();
        let claims = || pods.iter().filter_map(|pod| Some((pod.id, pod.bound_claim()?)));
        let largest = claims().map(|(_, claim)| claim.capacity).max();
        let largest = largest.unwrap_or_default().min(self.size_max);
        let is_new = |claim: &BoundClaim<'_>| {
            claim
                .created()
                .is_some_and(|at| wall.since(at) < NEW_CLAIM_AGE_MAX)
        };
        let step = |(broker_id, claim): (i32, BoundClaim<'a>)| {
            if claim.requested > claim.capacity {
                return stalled_resize(claim, self.resizes.observe(claim.object.uid(), now));
            }
            match disks.get(&broker_id) {
                // This step comes first, because the storage may have room for it, but not for the largest size.
                Some(disk) if disk.is_filling_up() => Some(make_room(claim, *disk, self.size_max)),
                Some(disk) => (is_new(&claim) && claim.capacity < largest && disk.fits(claim.capacity))
                    .then(|| grow(claim, largest, "another broker's volume has this size")),
                None => (self.silences.observe(claim.object.uid(), now) >= SILENCE_MAX).then(|| {
                    let causes =
                        "It is down, its log directory is offline, or the operator cannot reach its address";
                    cannot_grow(
                        claim,
                        format!("broker {broker_id} does not report the usage of its disk. {causes}"),
                    )
                }),
            }
        };
        claims().filter_map(step).collect()
    }
}

impl Disk {
    fn is_filling_up(self) -> bool {
        let used = self.total_bytes.saturating_sub(self.usable_bytes);
        u128::from(used) * 100 > u128::from(self.total_bytes) * USED_PERCENT_MAX
    }

    fn fits(self, volume: Quantity) -> bool {
        let percent = (u128::from(self.total_bytes) * 100).checked_div(volume.0.into());
        percent.is_some_and(|percent| FILE_SYSTEM_PERCENT.contains(&percent))
    }
}

fn make_room(claim: BoundClaim<'_>, disk: Disk, size_max: Quantity) -> Step<'_> {
    let (capacity, cause) = (
        claim.capacity,
        format!("the disk is more than {USED_PERCENT_MAX} % full"),
    );
    if !disk.fits(capacity) {
        let causes = "Either the volume shares a disk, or its file system has not grown with it";
        return cannot_grow(
            claim,
            format!("{cause}, but the broker reports another size than {capacity}. {causes}"),
        );
    }
    if capacity >= size_max {
        let advice = "Raise broker.persistence.maxSize, add brokers, or reduce the retention";
        return cannot_grow(claim, format!("{cause}, and its limit is {size_max}. {advice}"));
    }
    grow(claim, next_size(capacity).min(size_max), &cause)
}

/// Adds half. Steps are large because clouds limit how often a volume may change.
fn next_size(size: Quantity) -> Quantity {
    let unit = if size.0 >= GIB { GIB } else { MIB };
    Quantity(
        size.0
            .saturating_add(size.0 / 2)
            .div_ceil(unit)
            .saturating_mul(unit),
    )
}

fn stalled_resize(claim: BoundClaim<'_>, duration: Duration) -> Option<Step<'_>> {
    let has_failed = claim.resize_conditions().any(|(kind, _)| kind.ends_with("Error"));
    if !has_failed && duration < RESIZE_MAX {
        return None;
    }
    let conditions = claim
        .resize_conditions()
        .map(|(kind, message)| format!("{kind} {message}"));
    let cause = match conditions.collect::<Vec<_>>().join("; ") {
        none if none.is_empty() => "no storage driver has reacted".to_owned(),
        conditions => conditions,
    };
    let message = format!(
        "the volume has not grown to {}: {}",
        claim.requested,
        cause.trim_end()
    );
    Some(cannot_grow(claim, message))
}

fn grow<'a>(claim: BoundClaim<'a>, size: Quantity, cause: &str) -> Step<'a> {
    Step {
        event: Reason::Growing.because(format!(
            "growing from {} to {size}, because {cause}",
            claim.capacity
        )),
        size: Some(size),
        claim,
    }
}

fn cannot_grow(claim: BoundClaim<'_>, message: String) -> Step<'_> {
    Step {
        claim,
        size: None,
        event: Reason::CannotGrow.because(message),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::storage_pod::tests::broker;
    use super::*;

    const OLD: WallMs = WallMs(24 * 60 * 60 * 1000);

    fn growth() -> Growth {
        Growth::new("1Ti".parse().unwrap())
    }

    /// Each step as its new size, or as the reason why there is none.
    fn shown(steps: &[Step<'_>]) -> Vec<String> {
        let show = |step: &Step<'_>| {
            step.size
                .map_or_else(|| step.event.message.clone(), |size| size.to_string())
        };
        steps.iter().map(show).collect()
    }

    fn step_of(pod: StoragePod, total_gib: u64, usable_gib: u64) -> String {
        let disk = Disk {
            total_bytes: total_gib * GIB,
            usable_bytes: usable_gib * GIB,
        };
        shown(&growth().steps(&[pod], &BTreeMap::from([(0, disk)]), Mono(0), OLD)).concat()
    }

    #[test]
    fn a_volume_that_fills_up_grows_by_half_up_to_the_limit() {
        assert_eq!(step_of(broker(0, "100Gi", "100Gi"), 100, 30), "");
        assert_eq!(step_of(broker(0, "100Gi", "100Gi"), 97, 29), "150Gi");
        assert_eq!(step_of(broker(0, "75Gi", "75Gi"), 75, 0), "113Gi");
        assert_eq!(step_of(broker(0, "750Gi", "750Gi"), 750, 0), "1Ti");
        assert!(step_of(broker(0, "1Ti", "1Ti"), 1024, 0).contains("its limit is 1Ti"));
        assert!(step_of(broker(0, "2Ti", "2Ti"), 2048, 0).contains("its limit is 1Ti"));
    }

    #[test]
    fn a_step_starts_at_the_size_that_the_driver_has_rounded_up_to() {
        assert_eq!(step_of(broker(0, "4Gi", "10Gi"), 10, 1), "15Gi");
    }

    #[test]
    fn the_next_step_waits_for_the_driver_and_the_broker() {
        assert_eq!(step_of(broker(0, "150Gi", "100Gi"), 100, 0), "");
        assert!(step_of(broker(0, "150Gi", "150Gi"), 100, 0).contains("another size than 150Gi"));
    }

    #[test]
    fn wrong_sizes_do_not_grow_a_volume() {
        assert!(step_of(broker(0, "100Gi", "100Gi"), 500, 0).contains("shares a disk"));
        assert_eq!(step_of(broker(0, "100Gi", "100Gi"), 0, 0), "");
        assert_eq!(step_of(broker(0, "100Gi", "100Gi"), 100, 200), "");
        assert_eq!(step_of(broker(1, "100Gi", "100Gi"), 100, 0), "");
    }

    #[test]
    fn only_a_new_claim_with_room_is_raised_to_the_largest_volume() {
        let sizes = |largest: StoragePod, usable_gib: u64, wall| {
            let disk = Disk {
                total_bytes: 100 * GIB,
                usable_bytes: usable_gib * GIB,
            };
            let pods = [largest, broker(1, "100Gi", "100Gi")];
            shown(&growth().steps(&pods, &BTreeMap::from([(1, disk)]), Mono(0), wall)).concat()
        };
        assert_eq!(sizes(broker(0, "225Gi", "225Gi"), 100, WallMs(0)), "225Gi");
        assert_eq!(sizes(broker(0, "2Ti", "2Ti"), 100, WallMs(0)), "1Ti");
        assert_eq!(sizes(broker(0, "225Gi", "225Gi"), 0, WallMs(0)), "150Gi");
        assert_eq!(sizes(broker(0, "225Gi", "100Gi"), 100, WallMs(0)), "");
        assert_eq!(sizes(broker(0, "225Gi", "225Gi"), 100, OLD), "");
    }

    #[test]
    fn a_broker_that_stays_silent_is_reported() {
        let (mut growth, pods) = (growth(), [broker(0, "100Gi", "100Gi")]);
        assert!(growth.steps(&pods, &BTreeMap::new(), Mono(0), OLD).is_empty());
        let steps = growth.steps(&pods, &BTreeMap::new(), Mono(0) + SILENCE_MAX, OLD);
        assert!(shown(&steps).concat().starts_with("broker 0 does not report"));
    }

    #[test]
    fn a_resize_is_reported_if_it_fails_or_takes_long() {
        let (mut growth, mut pods) = (growth(), [broker(0, "150Gi", "100Gi")]);
        let mut report =
            |pods: &[StoragePod], after| shown(&growth.steps(pods, &BTreeMap::new(), Mono(0) + after, OLD));
        assert!(report(&pods, Duration::ZERO).is_empty());
        assert_eq!(
            report(&pods, RESIZE_MAX),
            ["the volume has not grown to 150Gi: no storage driver has reacted"]
        );
        report(&[], RESIZE_MAX);
        let condition = json!({"type": "ControllerResizeError", "status": "True", "message": "no space"});
        pods[0].claim.as_mut().unwrap().status["conditions"] = json!([condition]);
        assert_eq!(
            report(&pods, RESIZE_MAX),
            ["the volume has not grown to 150Gi: ControllerResizeError no space"]
        );
    }
}
