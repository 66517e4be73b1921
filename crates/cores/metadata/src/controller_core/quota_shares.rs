//! Divides client quotas between gateways by need. All shares of a quota add up to the whole.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{ErrorCode, Mono};
use uuid::Uuid;

use super::{ControllerCore, not_controller};

/// Interval of the gateways' reports. After clients have moved, a quota may be exceeded for this time.
pub const QUOTA_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A gateway without a report for this time does not use the quota.
const REPORT_VALID: Duration = Duration::from_secs(3);
/// Limit of quotas in one report.
const USES_MAX: usize = 10_000;
/// Factor by which a client's usage may grow before its gateway needs a larger share.
const GROWTH_FACTOR: f64 = 1.5;

/// A quota of one client.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Quota {
    key: String,
    user: String,
    client_id: String,
    ip: String,
}

#[derive(Clone, Copy, Debug)]
struct QuotaUsage {
    /// The share that the gateway needs.
    wanted: f64,
    reported: Mono,
}

/// Usages are not replicated. A new active controller collects them again.
#[derive(Debug, Default)]
pub(super) struct QuotaShares {
    uses: BTreeMap<Quota, BTreeMap<Uuid, QuotaUsage>>,
    /// Before this time a new leader does not know the usage of all gateways, so it assigns no shares.
    complete_from: Mono,
    next_cleanup: Mono,
}

impl QuotaShares {
    pub(super) fn restart(&mut self, now: Mono) {
        self.uses.clear();
        self.complete_from = now + REPORT_VALID;
        self.next_cleanup = now + REPORT_VALID;
    }

    /// Records a gateway's report and returns its share of each quota. Returns no shares until all gateways had time to
    /// report.
    fn report(&mut self, gateway: Uuid, uses: &[v1::QuotaUse], now: Mono) -> Vec<f64> {
        self.clean_up(now);
        let shares = uses.iter().map(|usage| {
            let quota = Quota {
                key: usage.key.clone(),
                user: usage.user.clone(),
                client_id: usage.client_id.clone(),
                ip: usage.ip.clone(),
            };
            let wanted = match usage.limited {
                true => f64::INFINITY,
                // `max` turns NaN into 0.
                false => (usage.used * GROWTH_FACTOR).max(0.0),
            };
            let of_all = self.uses.entry(quota).or_default();
            let reported = now;
            of_all.insert(gateway, QuotaUsage { wanted, reported });
            share(of_all, gateway)
        });
        let shares: Vec<f64> = shares.collect();
        if now < self.complete_from {
            return Vec::new();
        }
        shares
    }

    fn clean_up(&mut self, now: Mono) {
        if now < self.next_cleanup {
            return;
        }
        self.next_cleanup = now + QUOTA_REPORT_INTERVAL;
        self.uses.retain(|_, of_all| {
            of_all.retain(|_, usage| now.since(usage.reported) < REPORT_VALID);
            !of_all.is_empty()
        });
    }
}

/// Max-min fairness: each gateway gets what it needs, but at least an equal share is available to it. The rest is
/// divided equally.
fn share(of_all: &BTreeMap<Uuid, QuotaUsage>, gateway: Uuid) -> f64 {
    let mut wanted: Vec<(f64, Uuid)> = of_all.iter().map(|(id, usage)| (usage.wanted, *id)).collect();
    wanted.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (mut own, mut left) = (0.0, 1.0);
    for (waiting, &(wanted, id)) in (1..=wanted.len()).rev().zip(&wanted) {
        let given = wanted.min(left / waiting as f64);
        left -= given;
        if id == gateway {
            own = given;
        }
    }
    own + left / wanted.len().max(1) as f64
}

impl ControllerCore {
    /// Records how much of their quotas a gateway's clients use, and returns the gateway's shares. A deposed leader may
    /// still answer this, since old shares do no harm.
    pub fn share_quotas(
        &mut self,
        request: &v1::ShareQuotasRequest,
        now: Mono,
    ) -> Result<v1::ShareQuotasReply, v1::ServiceError> {
        if !self.is_leading() {
            return Err(not_controller());
        }
        let refuse = |message: String| Err(service_error(ErrorCode::InvalidRequest, message));
        let known = Uuid::from_slice(&request.gateway_id)
            .ok()
            .filter(|id| self.image.gateway(*id).is_some());
        let Some(gateway) = known else {
            return refuse("only registered gateways share quotas".to_owned());
        };
        if request.uses.len() > USES_MAX {
            return refuse(format!("a report can have at most {USES_MAX} quotas"));
        }
        let shares = self.quotas.report(gateway, &request.uses, now);
        Ok(v1::ShareQuotasReply { shares })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = QUOTA_REPORT_INTERVAL;

    fn used(user: &str, used: f64, limited: bool) -> v1::QuotaUse {
        v1::QuotaUse {
            key: "producer_byte_rate".into(),
            user: user.into(),
            used,
            limited,
            ..Default::default()
        }
    }

    fn gateway(n: u128) -> Uuid {
        Uuid::from_u128(n)
    }

    /// The state of a leader that knows all gateways.
    fn settled() -> (QuotaShares, Mono) {
        let mut shares = QuotaShares::default();
        shares.restart(Mono(0));
        (shares, Mono(0) + REPORT_VALID)
    }

    fn round(shares: &mut QuotaShares, now: Mono, of: &[(f64, bool)]) -> Vec<f64> {
        // In the second round all usages are known.
        let mut all = Vec::new();
        for _ in 0..2 {
            all = (1..)
                .zip(of)
                .flat_map(|(n, (part, limited))| {
                    shares.report(gateway(n), &[used("alice", *part, *limited)], now)
                })
                .collect();
        }
        all
    }

    #[test]
    fn shares_follow_the_need_and_add_up_to_the_whole() {
        for (of, expected) in [
            (&[(0.4, false)][..], &[1.0][..]),
            (&[(0.5, true), (0.5, true)], &[0.5, 0.5]),
            // One gateway needs little, and the other gets the rest.
            (&[(0.1, false), (0.5, true)], &[0.15, 0.85]),
            (&[(0.1, false), (0.5, true), (0.1, true)], &[0.15, 0.425, 0.425]),
            // Both have enough, and the rest is divided.
            (&[(0.2, false), (0.0, false)], &[0.65, 0.35]),
            (&[(f64::NAN, false), (-5.0, false)], &[0.5, 0.5]),
            (&[(f64::INFINITY, false), (7.0, false)], &[0.5, 0.5]),
        ] {
            let (mut shares, now) = settled();
            let given = round(&mut shares, now, of);
            assert_eq!(given.len(), expected.len());
            let close = |(a, b): (&f64, &f64)| (a - b).abs() < 1e-9;
            assert!(given.iter().zip(expected).all(close), "{of:?}: {given:?}");
            assert!((given.iter().sum::<f64>() - 1.0).abs() < 1e-9, "{given:?}");
        }
    }

    #[test]
    fn the_share_of_a_silent_gateway_is_released() {
        let (mut shares, now) = settled();
        assert_eq!(round(&mut shares, now, &[(0.5, true), (0.5, true)]), [0.5, 0.5]);
        let later = now + REPORT_VALID;
        let alone = shares.report(gateway(1), &[used("alice", 0.5, true)], later + SECOND);
        assert_eq!(alone, [1.0]);
        // Unused quotas are removed.
        shares.report(gateway(1), &[], later + SECOND + REPORT_VALID);
        assert!(shares.uses.is_empty());
    }

    #[test]
    fn a_new_leader_waits_for_all_gateways() {
        let (mut shares, now) = settled();
        shares.restart(now);
        let report = [used("alice", 0.5, true)];
        assert!(shares.report(gateway(1), &report, now + SECOND).is_empty());
        assert!(shares.report(gateway(2), &report, now + SECOND * 2).is_empty());
        assert_eq!(shares.report(gateway(1), &report, now + REPORT_VALID), [0.5]);
    }

    #[test]
    fn users_and_limits_are_separate() {
        let (mut shares, now) = settled();
        let mut fetch = used("alice", 0.5, true);
        fetch.key = "consumer_byte_rate".into();
        shares.report(gateway(2), &[used("bob", 0.5, true), fetch], now);
        assert_eq!(shares.report(gateway(1), &[used("alice", 0.5, true)], now), [1.0]);
    }
}
