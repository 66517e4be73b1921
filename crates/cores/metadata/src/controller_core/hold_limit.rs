//! How long the active controller waits until all high watermarks stand still. Acknowledgements wait meanwhile, so the
//! limit is short. It grows while holds keep reaching it, so that a busy cluster still gets restore points.

use std::time::Duration;

use strom_types::Mono;

use crate::image::Image;

const HOLD_MAX: Duration = Duration::from_millis(50);
/// A broker notes the end of each partition that it leads.
const HOLD_PER_PARTITION: Duration = Duration::from_micros(2);
/// A broker that hangs is usually fenced before this many holds have failed.
const SLOW_HOLDS_MIN: u32 = 3;
const DOUBLINGS_MAX: u32 = 4;

/// The limit of a hold for which the controller has `asked`. Controllers of feature level 8 ask for zero.
pub fn restore_point_hold_max(image: &Image, asked: Duration) -> Duration {
    let partitions = u32::try_from(image.partition_count()).unwrap_or(u32::MAX);
    let min = HOLD_MAX.saturating_add(HOLD_PER_PARTITION.saturating_mul(partitions));
    asked.clamp(min, min.max(HOLD_MAX * (1 << DOUBLINGS_MAX)))
}

#[derive(Default)]
pub(super) struct HoldLimit {
    doublings: u32,
    /// Holds in a row that took nearly as long as allowed, or longer.
    slow: u32,
    /// When the current hold began, and its limit.
    current: Option<(Mono, Duration)>,
    /// How long the brokers took to be ready for it, which has the same limit.
    preparation: Duration,
}

impl HoldLimit {
    /// Call this for the preparation, if there is one, and again for the hold.
    pub(super) fn begin(&mut self, image: &Image, now: Mono) -> Duration {
        let limit = restore_point_hold_max(image, HOLD_MAX * (1 << self.doublings));
        self.current = Some((now, limit));
        limit
    }

    /// Called when a broker is ready. The hold may begin much later, after a change of the metadata.
    pub(super) fn record_ready(&mut self, now: Mono) {
        self.preparation = self.current.map_or(Duration::ZERO, |(began, _)| now.since(began));
    }

    /// The current hold does not count.
    pub(super) fn cancel(&mut self) {
        (self.current, self.preparation) = (None, Duration::ZERO);
    }

    /// Does nothing if no hold has begun.
    pub(super) fn end(&mut self, now: Mono) {
        let Some((began, limit)) = self.current.take() else {
            return;
        };
        let took = now.since(began).max(std::mem::take(&mut self.preparation));
        self.slow = if took > limit * 3 / 4 {
            self.slow.saturating_add(1)
        } else {
            0
        };
        if self.slow >= SLOW_HOLDS_MIN {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        } else if took < limit / 8 {
            self.doublings = self.doublings.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_preparations_keep_the_limit_although_the_holds_are_quick() {
        let (image, mut limit) = (Image::empty(), HoldLimit::default());
        let limits = [(); 7].map(|()| {
            let (allowed, needed) = (limit.begin(&image, Mono(0)), Duration::from_millis(70));
            if needed < allowed {
                limit.record_ready(Mono(0) + needed);
                limit.begin(&image, Mono(0) + needed);
            }
            limit.end(Mono(0) + allowed.min(needed));
            allowed.as_millis()
        });
        assert_eq!(limits, [50, 50, 50, 100, 100, 100, 100]);
    }

    #[test]
    fn a_wait_for_the_metadata_does_not_raise_the_limit() {
        let (image, mut limit) = (Image::empty(), HoldLimit::default());
        for _ in 0..5 {
            assert_eq!(limit.begin(&image, Mono(0)), HOLD_MAX);
            limit.record_ready(Mono(0));
            limit.begin(&image, Mono(0) + HOLD_MAX);
            limit.end(Mono(0) + HOLD_MAX);
        }
    }

    #[test]
    fn the_limit_follows_the_time_that_holds_take() {
        let (image, mut limit) = (Image::empty(), HoldLimit::default());
        let limits = [999, 999, 999, 999, 999, 999, 999, 300, 5, 5, 5, 5, 5].map(|ms| {
            let allowed = limit.begin(&image, Mono(0));
            limit.end(Mono(0) + allowed.min(Duration::from_millis(ms)));
            allowed.as_millis()
        });
        assert_eq!(
            limits,
            [50, 50, 50, 100, 200, 400, 800, 800, 800, 400, 200, 100, 50]
        );
    }
}
