//! The values that `strom.backup.interval.ms` had at earlier restore points. Each restore point has all of them, so that
//! gaps are found without reading every restore point.

use std::time::Duration;

use strom_proto::v1;
use strom_types::MetadataOffset;

/// With more changes, the oldest one is forgotten.
const CHANGES_MAX: usize = 100;

/// In ascending order of their restore points.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EarlierIntervals(pub(crate) Vec<v1::EarlierInterval>);

impl EarlierIntervals {
    /// Adds an interval that has applied up to the restore point `last`.
    #[must_use]
    pub fn ended(mut self, last: MetadataOffset, interval: Duration) -> EarlierIntervals {
        self.0.push(v1::EarlierInterval {
            last_index: last.get(),
            interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
        });
        if self.0.len() > CHANGES_MAX {
            self.0.remove(0);
        }
        self
    }

    /// The interval at a restore point. `None` if it has not changed since.
    pub fn at(&self, index: MetadataOffset) -> Option<Duration> {
        let earlier = self.0.iter().find(|earlier| index.get() <= earlier.last_index)?;
        Some(Duration::from_millis(earlier.interval_ms))
    }
}
