//! How many connections carry the records of one kind, such as replication, between this process and one broker.
//!
//! Networks limit each TCP flow, and one task encrypts everything on a connection. So a small cluster needs several
//! connections for each pair of nodes. A large one has enough pairs, and more connections would mostly be idle.

use strom_settings::{cores, memory_limit};

/// The network of even a small machine is faster than one flow.
const PER_BROKER_MIN: usize = 4;
const PER_BROKER_MAX: usize = 16;
/// The connections to all brokers together, unless there are more brokers.
const TOTAL_MAX: u64 = 128;
/// A peer may fill the window of each connection, so each needs this much of the container's memory.
const MEMORY_BYTES_PER_CONNECTION: u64 = 64 << 20;

/// The resources that limit the number of connections. The default has those of this process.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionBudget {
    pub cores: usize,
    pub memory_bytes: u64,
}

impl Default for ConnectionBudget {
    fn default() -> Self {
        ConnectionBudget {
            cores: cores(),
            memory_bytes: memory_limit(),
        }
    }
}

impl ConnectionBudget {
    /// The number of connections to each of these brokers. At least 1.
    pub fn per_broker(self, brokers: usize) -> usize {
        let total = (self.memory_bytes / MEMORY_BYTES_PER_CONNECTION).min(TOTAL_MAX);
        let share = usize::try_from(total).unwrap_or(0) / brokers.max(1);
        // A power of two rarely changes when a broker is added.
        let share = 1 << share.max(1).ilog2();
        self.cores.clamp(PER_BROKER_MIN, PER_BROKER_MAX).min(share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn per_broker(cores: usize, memory_mib: u64, brokers: usize) -> usize {
        let memory_bytes = memory_mib << 20;
        ConnectionBudget { cores, memory_bytes }.per_broker(brokers)
    }

    #[test]
    fn connections_grow_with_cores_and_memory() {
        assert_eq!(
            [1, 6, 16, 64].map(|cores| per_broker(cores, 65_536, 2)),
            [4, 6, 16, 16]
        );
        assert_eq!([32, 256, 1024].map(|mib| per_broker(64, mib, 2)), [1, 2, 8]);
    }

    #[test]
    fn large_clusters_have_few_connections_for_each_pair() {
        let counts = [0, 8, 9, 16, 64, 200].map(|brokers| per_broker(64, 65_536, brokers));
        assert_eq!(counts, [16, 16, 8, 8, 2, 1]);
    }
}
