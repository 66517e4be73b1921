//! The producer ids that the cluster allocates to its brokers.

use super::Image;
use crate::features::OWN_PRODUCER_IDS_LEVEL;

/// Number of bits for the ids of one cluster.
const RANGE_BITS: u32 = 40;
/// Number of ranges. All ids are positive.
const RANGES: u64 = (1 << 22) - 1;

impl Image {
    /// The first producer id that is not allocated to a broker.
    pub fn next_producer_id(&self) -> i64 {
        match self.feature_level() < OWN_PRODUCER_IDS_LEVEL {
            true => self.next_producer_id,
            false => self.next_producer_id.max(range_start(self.cluster_id())),
        }
    }
}

/// The first id of the cluster's own range. A log that was copied from another cluster contains ids of that cluster. A
/// producer here with the same id would be mistaken for that one, and its batches for duplicates. Kafka allocates ids
/// from 0 on, so the first range is never used.
fn range_start(cluster_id: &str) -> i64 {
    // FNV-1a.
    let hash = cluster_id.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let range = 1 + (hash ^ (hash >> 32)) % RANGES;
    i64::try_from(range << RANGE_BITS).unwrap_or(0)
}
