//! Whether the followers outside the ISRs of one leader come closer to it.

use std::collections::BTreeMap;

use strom_proto::v1::FollowerLag;
use strom_types::{BrokerId, Mono};

/// Has one entry for each follower. Its replicas count together, because they take turns under a throttle.
#[derive(Debug, Default)]
pub struct FollowerHistory(BTreeMap<BrokerId, Lag>);

#[derive(Clone, Copy, Debug)]
struct Lag {
    began: Mono,
    /// The last progress, and what was missing then.
    progressed: Mono,
    partitions: u32,
    offsets: u64,
}

impl FollowerHistory {
    /// `replicas` has the follower of each replica that is not in sync, and the number of offsets that it lacks.
    pub fn sample(&mut self, now: Mono, replicas: impl Iterator<Item = (BrokerId, u64)>) -> Vec<FollowerLag> {
        let mut sums: BTreeMap<BrokerId, (u32, u64)> = BTreeMap::new();
        for (follower, lag) in replicas {
            let (partitions, offsets) = sums.entry(follower).or_default();
            (*partitions, *offsets) = (partitions.saturating_add(1), offsets.saturating_add(lag));
        }
        self.0.retain(|follower, _| sums.contains_key(follower));
        let lags = sums.into_iter().map(|(follower, (partitions, offsets))| {
            let new = Lag {
                began: now,
                progressed: now,
                partitions,
                offsets,
            };
            let lag = self.0.entry(follower).or_insert(new);
            if partitions != lag.partitions || offsets < lag.offsets {
                *lag = Lag {
                    began: lag.began,
                    ..new
                };
            }
            FollowerLag {
                follower: follower.get(),
                partitions,
                offsets,
                stalled_ms: now.ms_since(lag.progressed),
                lasted_ms: Some(now.ms_since(lag.began)),
            }
        });
        lags.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_minimum_or_other_partitions_are_progress() {
        let mut history = FollowerHistory::default();
        let samples: [&[u64]; 8] = [
            &[50, 50],
            &[50, 70],
            &[50, 60],
            &[49, 50],
            &[49, 50],
            &[200],
            &[],
            &[200],
        ];
        let stalls = (0..).zip(samples).map(|(second, lags)| {
            let replicas = lags.iter().map(|lag| (BrokerId(1), *lag));
            let lags = history.sample(Mono(second * 1_000_000_000), replicas);
            lags.first()
                .map(|lag| (lag.stalled_ms / 1000, lag.lasted_ms() / 1000))
        });
        let expected = [
            Some((0, 0)),
            Some((1, 1)),
            Some((2, 2)),
            Some((0, 3)),
            Some((1, 4)),
            Some((0, 5)),
            None,
            Some((0, 0)),
        ];
        assert_eq!(Vec::from_iter(stalls), expected);
    }
}
