//! How many records a member gets from one fetch.

use crate::request::AcquireMode;

/// Keeps records apart that have often failed, so that one bad record does not archive others with it. From half the
/// delivery limit on, a member gets a part of them that halves with each delivery. On its last delivery, a record is
/// sent alone.
pub(crate) struct Quota {
    mode: AcquireMode,
    records_max: u64,
    delivery_count_limit: u16,
    granted: u64,
    /// The limit for records that have often failed. `None`: the member gets other records.
    isolated_max: Option<u64>,
    is_exhausted: bool,
}

impl Quota {
    pub(crate) fn new(mode: AcquireMode, records_max: u32, delivery_count_limit: u16) -> Quota {
        Quota {
            mode,
            records_max: u64::from(records_max),
            delivery_count_limit,
            granted: 0,
            isolated_max: None,
            is_exhausted: records_max == 0,
        }
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    /// In batch-optimized mode, record batches are not divided. The limit applies between them.
    pub(crate) fn end_batch(&mut self) {
        self.is_exhausted |= self.granted >= self.records_max;
    }

    /// Returns how many of `wanted` records the member gets. `similar` is the number of records in the same state from
    /// here on.
    pub(crate) fn grant(&mut self, wanted: u64, similar: u64, deliveries: u16) -> u64 {
        let isolated_max = self.isolated_max(similar, deliveries);
        if self.granted == 0 {
            self.isolated_max = isolated_max;
        } else if isolated_max.is_some() != self.isolated_max.is_some() || self.is_last(deliveries) {
            self.is_exhausted = true;
        }
        if self.is_exhausted {
            return 0;
        }
        let max = match (self.isolated_max, self.mode) {
            (Some(max), _) => max,
            (None, AcquireMode::RecordLimit) => self.records_max,
            (None, AcquireMode::BatchOptimized) => u64::MAX,
        };
        let granted = wanted.min(max - self.granted);
        self.granted += granted;
        self.is_exhausted = self.granted >= max;
        granted
    }

    fn isolated_max(&self, similar: u64, deliveries: u16) -> Option<u64> {
        if self.is_last(deliveries) {
            return Some(1);
        }
        let threshold = self.delivery_count_limit.div_ceil(2).max(2);
        let halvings = u32::from(deliveries.checked_sub(threshold)?) + 1;
        let part = similar.min(self.records_max).checked_shr(halvings);
        Some(part.unwrap_or(0).max(1))
    }

    fn is_last(&self, deliveries: u16) -> bool {
        self.delivery_count_limit > 2 && deliveries.saturating_add(1) >= self.delivery_count_limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of the responses in which 500 records are delivered that fail each time.
    fn sizes(limit: u16) -> Vec<u64> {
        let sizes = (0..limit).map(|deliveries| {
            let mut quota = Quota::new(AcquireMode::BatchOptimized, 500, limit);
            let granted = quota.grant(500, 500, deliveries);
            assert_eq!(quota.is_exhausted(), granted < 500);
            granted
        });
        sizes.collect()
    }

    #[test]
    fn failing_records_are_isolated_step_by_step() {
        assert_eq!(sizes(5), [500, 500, 500, 250, 1]);
        assert_eq!(sizes(10), [500, 500, 500, 500, 500, 250, 125, 62, 31, 1]);
        assert_eq!(sizes(3), [500, 500, 1]);
        assert_eq!(sizes(2), [500, 500]);
    }

    #[test]
    fn failing_records_do_not_share_a_response_with_others() {
        let mut quota = Quota::new(AcquireMode::RecordLimit, 100, 10);
        assert_eq!(quota.grant(10, 10, 1), 10);
        assert_eq!(quota.grant(10, 10, 6), 0);
        assert!(quota.is_exhausted());
        let mut quota = Quota::new(AcquireMode::RecordLimit, 100, 10);
        assert_eq!(quota.grant(10, 80, 6), 10);
        assert_eq!(quota.grant(30, 70, 6), 10, "a quarter of 80");
    }

    #[test]
    fn only_the_record_limit_divides_batches() {
        let mut quota = Quota::new(AcquireMode::BatchOptimized, 10, 5);
        assert_eq!(quota.grant(9, 9, 0), 9);
        quota.end_batch();
        assert_eq!(quota.grant(20, 20, 0), 20);
        quota.end_batch();
        assert!(quota.is_exhausted());
        let mut quota = Quota::new(AcquireMode::RecordLimit, 10, 5);
        assert_eq!(quota.grant(9, 9, 0), 9);
        assert_eq!(quota.grant(20, 20, 0), 1);
        assert!(quota.is_exhausted());
    }
}
