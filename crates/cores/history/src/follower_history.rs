//! Whether the followers outside the ISRs of one leader come closer to it.

use std::collections::BTreeMap;

use strom_proto::v1::FollowerLag;
use strom_types::{BrokerId, Mono};

/// Has one entry for each follower. Its replicas count together, because they take turns under a throttle.
#[derive(Debug, Default)]
pub struct FollowerHistory(BTreeMap<BrokerId, Lag>);

/// A replica outside the ISR.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaLag {
    pub follower: BrokerId,
    /// The number of offsets that it lacks.
    pub offsets: u64,
    /// A move is adding it.
    pub is_new: bool,
}

#[derive(Clone, Copy, Debug)]
struct Lag {
    /// Since when a replica that is not new has been missing.
    began: Option<Mono>,
    /// The last progress, and what was missing then.
    progressed: Mono,
    partitions: u32,
    offsets: u64,
}

impl FollowerHistory {
    pub fn sample(&mut self, now: Mono, replicas: impl Iterator<Item = ReplicaLag>) -> Vec<FollowerLag> {
        let mut current: BTreeMap<BrokerId, Lag> = BTreeMap::new();
        for replica in replicas {
            let lag = current.entry(replica.follower).or_insert(Lag {
                began: None,
                progressed: now,
                partitions: 0,
                offsets: 0,
            });
            lag.began = lag.began.or((!replica.is_new).then_some(now));
            lag.partitions = lag.partitions.saturating_add(1);
            lag.offsets = lag.offsets.saturating_add(replica.offsets);
        }
        let lags = current.iter_mut().map(|(follower, lag)| {
            let offsets = lag.offsets;
            if let Some(earlier) = self.0.get(follower) {
                lag.began = lag.began.map(|now| earlier.began.unwrap_or(now));
                if lag.partitions == earlier.partitions && offsets >= earlier.offsets {
                    (lag.progressed, lag.offsets) = (earlier.progressed, earlier.offsets);
                }
            }
            FollowerLag {
                follower: follower.get(),
                partitions: lag.partitions,
                offsets,
                stalled_ms: now.ms_since(lag.progressed),
                lasted_ms: lag.began.map(|began| now.ms_since(began)),
            }
        });
        let lags = lags.collect();
        self.0 = current;
        lags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(offsets: u64, is_new: bool) -> ReplicaLag {
        ReplicaLag {
            follower: BrokerId(1),
            offsets,
            is_new,
        }
    }

    #[test]
    fn missing_replicas_do_not_inherit_the_age_of_a_move() {
        let mut history = FollowerHistory::default();
        let samples: [&[bool]; 6] = [&[true], &[true], &[true, false], &[false], &[true], &[false]];
        let ages = (0..).zip(samples).map(|(second, are_new)| {
            let replicas = are_new.iter().map(|is_new| replica(50, *is_new));
            history.sample(Mono(second * 1_000_000_000), replicas)[0].lasted_ms
        });
        let expected = [None, None, Some(0), Some(1000), None, Some(0)];
        assert_eq!(Vec::from_iter(ages), expected);
    }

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
            let replicas = lags.iter().map(|lag| replica(*lag, false));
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
