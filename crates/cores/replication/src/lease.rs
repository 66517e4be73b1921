//! The lease of a broker: without acknowledged heartbeats, the broker acts as if it were fenced.

use std::time::Duration;

use strom_types::Mono;

/// Each broker process has one. It is valid while `now − (send time of the last acknowledged heartbeat) ≤ session
/// timeout`. The lease counts from the time when the heartbeat was sent, the controller's session from the time when it
/// was received. So the lease always expires first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lease {
    held: Option<(Mono, Duration)>,
    /// High watermarks stand still until this time, while a restore point is taken.
    pause_end: Mono,
}

impl Lease {
    /// No heartbeat has been acknowledged yet.
    pub const NONE: Lease = Lease {
        held: None,
        pause_end: Mono(0),
    };

    /// A heartbeat sent at `sent_at` was acknowledged without an error, and the broker is not fenced. Acknowledgements
    /// may arrive out of order. The heartbeat that was sent last counts.
    pub fn renewed(&mut self, sent_at: Mono, session_timeout: Duration) {
        if self.held.is_none_or(|(last, _)| sent_at >= last) {
            self.held = Some((sent_at, session_timeout));
        }
    }

    /// Call this when it is proven that no controller led at `since` (`NoLeaderProof` in `strom-grpc-client`). Then no
    /// controller has fenced this broker by that time, so the lease is renewed as by a heartbeat sent at that time. Has
    /// no effect if the lease has already expired.
    pub fn extended(&mut self, now: Mono, since: Mono) {
        if self.valid(now)
            && let Some((_, session_timeout)) = self.held
        {
            self.renewed(since, session_timeout);
        }
    }

    /// The controller has fenced this broker or knows another broker epoch, so it must stop serving.
    pub fn revoked(&mut self) {
        self.held = None;
    }

    /// Stops the high watermarks of all leaders on this broker, at most until `end`. Everything else continues.
    pub fn pause_high_watermarks(&mut self, end: Mono) {
        self.pause_end = end;
    }

    /// Ends the pause. Returns whether it has lasted until now. Then no high watermark has advanced meanwhile.
    pub fn resume_high_watermarks(&mut self, now: Mono) -> bool {
        let is_paused = now < self.pause_end;
        self.pause_end = Mono(0);
        is_paused
    }

    pub fn valid(&self, now: Mono) -> bool {
        self.held
            .is_some_and(|(sent_at, session)| now <= sent_at + session)
    }
}

/// The time of a step or query, and the broker's lease at that time. Create a new one after every wait, because the
/// process may have been paused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeWithLease {
    pub now: Mono,
    pub lease: Lease,
}

impl TimeWithLease {
    pub fn lease_valid(&self) -> bool {
        self.lease.valid(self.now)
    }

    /// Whether no restore point is being taken at the moment.
    pub fn high_watermarks_move(&self) -> bool {
        self.now >= self.lease.pause_end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: Duration = Duration::from_secs(6);

    #[test]
    fn a_lease_counts_from_the_time_the_heartbeat_was_sent() {
        let mut lease = Lease::NONE;
        assert!(!lease.valid(Mono(0)));
        lease.renewed(Mono(1_000), SESSION);
        assert!(lease.valid(Mono(1_000) + SESSION));
        assert!(!lease.valid(Mono(1_001) + SESSION));
    }

    #[test]
    fn only_a_valid_lease_is_extended() {
        let mut lease = Lease::NONE;
        lease.renewed(Mono(1_000), SESSION);
        lease.extended(Mono(3_000), Mono(2_000));
        assert!(lease.valid(Mono(2_000) + SESSION));
        lease.extended(Mono(2_001) + SESSION, Mono(9_000));
        assert!(!lease.valid(Mono(2_001) + SESSION));
    }

    #[test]
    fn a_pause_ends_by_itself() {
        let mut lease = Lease::NONE;
        lease.renewed(Mono(0), SESSION);
        lease.pause_high_watermarks(Mono(100));
        let moves = |lease, now| {
            let at = TimeWithLease {
                now: Mono(now),
                lease,
            };
            assert!(at.lease_valid());
            at.high_watermarks_move()
        };
        assert!(!moves(lease, 99) && moves(lease, 100));
        assert!(lease.resume_high_watermarks(Mono(99)));
        assert!(moves(lease, 99));
        lease.pause_high_watermarks(Mono(200));
        assert!(!lease.resume_high_watermarks(Mono(200)), "it was over");
    }

    #[test]
    fn a_late_acknowledgement_of_an_earlier_heartbeat_is_ignored() {
        let mut lease = Lease::NONE;
        lease.renewed(Mono(2_000), SESSION);
        lease.renewed(Mono(1_000), SESSION * 9);
        assert!(!lease.valid(Mono(2_001) + SESSION));
        lease.revoked();
        assert!(!lease.valid(Mono(2_000)));
    }
}
