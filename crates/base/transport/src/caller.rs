//! The callers of internal services: their identities, their permissions, and metrics and logs of refused calls.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use strom_locks::Mutex;
use strom_telemetry::Metrics;
use strom_types::{BrokerId, Identity, Role};
use tonic::Status;
use tracing::warn;

use crate::Endpoint;

/// How often the same refusal is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The number of different refusals that are logged within this interval.
const LOGGED_REFUSALS_MAX: usize = 256;

/// The caller of an internal method. A caller without a certificate is trusted: it is in the same process, on a unix
/// socket, or on a listener that requires no certificates.
#[derive(Clone, Default)]
pub struct Caller(Option<Arc<CertifiedCaller>>);

struct CertifiedCaller {
    identities: Vec<Identity>,
    address: SocketAddr,
    refusals: Refusals,
}

impl Caller {
    pub(crate) fn certified(identities: Vec<Identity>, address: SocketAddr, refusals: Refusals) -> Self {
        Caller(Some(Arc::new(CertifiedCaller {
            identities,
            address,
            refusals,
        })))
    }

    /// The caller of a request. A listener that requires certificates refuses connections without one.
    pub fn of(extensions: &http::Extensions) -> Self {
        extensions.get::<Caller>().cloned().unwrap_or_default()
    }

    /// The address of a caller with a certificate.
    pub fn address(&self) -> Option<SocketAddr> {
        self.0.as_ref().map(|caller| caller.address)
    }

    /// Whether the caller has a certificate. Other callers may call everything.
    pub fn is_certified(&self) -> bool {
        self.0.is_some()
    }

    /// Returns an error if the caller has none of these roles.
    pub fn check_role(&self, roles: &[Role], path: &dyn std::fmt::Display) -> Result<(), Status> {
        self.check(RefusalReason::Role, path, |identity| {
            roles.contains(&identity.role())
        })
    }

    /// Returns an error if the caller is not this broker.
    pub fn check_broker(&self, id: BrokerId, what: &str) -> Result<(), Status> {
        self.check(
            RefusalReason::Broker,
            &format_args!("{what} as broker {id}"),
            |identity| *identity == Identity::Broker(id),
        )
    }

    fn check(
        &self,
        reason: RefusalReason,
        what: &dyn std::fmt::Display,
        may: impl Fn(&Identity) -> bool,
    ) -> Result<(), Status> {
        let Some(caller) = &self.0 else {
            return Ok(());
        };
        if caller.identities.iter().any(may) {
            return Ok(());
        }
        let names: Vec<String> = caller.identities.iter().map(Identity::to_string).collect();
        let text = format!("{} may not call {what}", names.join(","));
        caller.refusals.record(reason, caller.address, &text);
        Err(Status::permission_denied(text))
    }
}

/// Why a connection or call was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RefusalReason {
    /// The TLS handshake failed: there was no certificate, or one that is expired or signed by another authority.
    Handshake,
    /// The certificate is valid but names no role.
    Identity,
    /// The caller's role may not call this method.
    Role,
    /// The caller acted as another broker.
    Broker,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct RefusalLabels {
    reason: &'static str,
}

/// Counts and logs refusals. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Refusals {
    counters: Family<RefusalLabels, Counter>,
    logged: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl Refusals {
    pub(crate) fn register(&self, metrics: &Metrics) {
        let counters = self.counters.clone();
        metrics.register(|registry| {
            registry.register(
                "strom_grpc_refused",
                "Connections and calls of other services that were refused. With the reason server, a wrong node has answered \
                 this process, which can also be a gateway",
                counters,
            );
        });
    }

    pub(crate) fn record(&self, reason: RefusalReason, from: SocketAddr, text: &str) {
        let label = match reason {
            RefusalReason::Handshake => "handshake",
            RefusalReason::Identity => "identity",
            RefusalReason::Role => "role",
            RefusalReason::Broker => "broker",
        };
        self.count(label);
        if self.should_log(format!("{} {text}", from.ip())) {
            warn!(reason = label, %from, refused = text, "refused a caller of internal services");
        }
    }

    /// Records that this process has closed its connection to `address`, because another service has answered.
    pub(crate) fn record_server(&self, address: &Endpoint, text: &str) {
        let reason = "server";
        self.count(reason);
        if self.should_log(format!("{address} {text}")) {
            warn!(reason, %address, refused = text, "refused a server of internal services");
        }
    }

    fn count(&self, reason: &'static str) {
        self.counters.get_or_create(&RefusalLabels { reason }).inc();
    }

    fn should_log(&self, line: String) -> bool {
        let mut logged = self.logged.lock();
        if logged.len() >= LOGGED_REFUSALS_MAX {
            logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        }
        match logged.get(&line) {
            Some(at) if at.elapsed() < LOG_INTERVAL => false,
            // With this many different refusals, not every one is logged.
            None if logged.len() >= LOGGED_REFUSALS_MAX => false,
            _ => {
                logged.insert(line, Instant::now());
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_tasks::Clock;
    use strom_telemetry::BuildInfo;

    use super::*;

    fn refusals() -> (Refusals, Metrics) {
        let build = BuildInfo {
            version: "0",
            roles: String::new(),
        };
        let metrics = Metrics::new(&Clock::system(), build);
        let refusals = Refusals::default();
        refusals.register(&metrics);
        (refusals, metrics)
    }

    #[test]
    fn a_broker_may_act_only_for_itself() {
        let (refusals, metrics) = refusals();
        let address = "10.0.0.1:1".parse().unwrap();
        let caller = Caller::certified(vec![Identity::Broker(BrokerId(1))], address, refusals);
        assert!(caller.check_broker(BrokerId(1), "AlterPartition").is_ok());
        let refused = caller.check_broker(BrokerId(2), "AlterPartition").unwrap_err();
        assert_eq!(refused.code(), tonic::Code::PermissionDenied);
        assert!(caller.check_role(&[Role::Broker], &"/x").is_ok());
        assert!(caller.check_role(&[Role::Gateway], &"/x").is_err());
        assert!(caller.check_role(&[], &"/x").is_err());
        let text = metrics.encode().unwrap();
        assert!(
            text.contains("strom_grpc_refused_total{reason=\"broker\"} 1"),
            "{text}"
        );
        assert!(
            text.contains("strom_grpc_refused_total{reason=\"role\"} 2"),
            "{text}"
        );
        assert!(
            Caller::default().check_broker(BrokerId(2), "x").is_ok(),
            "callers in the same process are trusted"
        );
    }

    #[test]
    fn each_refusal_is_logged_once_and_their_number_is_limited() {
        let (refusals, _) = refusals();
        assert!(refusals.should_log("a".into()));
        assert!(!refusals.should_log("a".into()));
        for n in 1..LOGGED_REFUSALS_MAX {
            assert!(refusals.should_log(format!("{n}")));
        }
        assert!(!refusals.should_log("one more".into()));
        assert_eq!(refusals.logged.lock().len(), LOGGED_REFUSALS_MAX);
    }
}
