//! Whether this controller is in contact with a quorum, as raft's CheckQuorum. Only then may it report to watchers that
//! they have caught up.

use std::time::Duration;

use strom_types::Mono;

/// Evaluates read indexes that are requested regularly. Only a leader with a majority returns one, and this member must
/// have applied all entries below it. So this detects a network partition, a lost majority and a disk that hangs.
#[derive(Debug)]
pub struct QuorumLiveness {
    times: QuorumCheckTimes,
    /// When the last confirmed read index was requested.
    confirmed: Option<Mono>,
}

#[derive(Clone, Copy, Debug)]
pub struct QuorumCheckTimes {
    pub check_interval: Duration,
    /// The quorum counts as lost after this time without a confirmation. This is longer than an election, so that
    /// watchers stay connected during one.
    pub silence_max: Duration,
}

impl Default for QuorumCheckTimes {
    fn default() -> Self {
        QuorumCheckTimes {
            check_interval: Duration::from_secs(1),
            silence_max: Duration::from_secs(3),
        }
    }
}

impl QuorumLiveness {
    pub fn new(times: QuorumCheckTimes) -> Self {
        QuorumLiveness {
            times,
            confirmed: None,
        }
    }

    /// Records that the read index requested at `asked` was confirmed.
    pub fn confirmed(&mut self, asked: Mono) {
        self.confirmed = self.confirmed.max(Some(asked));
    }

    /// Whether the quorum has confirmed a read index recently.
    pub fn holds(&self, now: Mono) -> bool {
        self.confirmed
            .is_some_and(|asked| now.since(asked) <= self.times.silence_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_the_request_counts() {
        let times = QuorumCheckTimes::default();
        let mut liveness = QuorumLiveness::new(times);
        assert!(!liveness.holds(Mono(0)), "nothing is confirmed yet");
        liveness.confirmed(Mono(10));
        liveness.confirmed(Mono(5));
        assert!(liveness.holds(Mono(10) + times.silence_max));
        assert!(!liveness.holds(Mono(11) + times.silence_max));
    }
}
