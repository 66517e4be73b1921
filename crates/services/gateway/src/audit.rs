//! The audit log: refused requests, failed logins, and changes of users, ACLs, quotas, configurations and schemas. Each
//! event is one line of JSON (`strom-telemetry`) without secrets.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;

use strom_locks::Mutex;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_security::authorizer::Client;
use strom_tasks::Clock;
use strom_telemetry::AUDIT;
use strom_types::Mono;
use tracing::info;

use crate::login::LoginFailure;
use crate::net::ConnectionInfo;

/// Refused clients often retry. The same event is logged once in this time, with the number of omitted ones.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of different events in that time. More are dropped, so that clients with invented names cannot fill
/// the disk.
const EVENTS_MAX: usize = 10_000;
/// How often old events are removed when the limit is reached.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);
/// Clients choose their own names, so long ones are cut.
const TEXT_CHARS_MAX: usize = 256;

/// The request that an audit event describes.
#[derive(Clone, Copy)]
pub(crate) struct AuditedRequest<'a> {
    pub client: &'a Client,
    pub client_id: &'a str,
    pub api: &'static str,
}

pub(crate) struct Audit {
    clock: Clock,
    /// Off if no client has to authenticate.
    is_on: bool,
    /// Events of authenticated clients.
    refused: Mutex<RecentEvents>,
    /// Events of other clients, kept apart so that they cannot displace the former.
    unauthenticated: Mutex<RecentEvents>,
}

#[derive(Default)]
struct RecentEvents {
    events: HashMap<u64, ReportedEvent>,
    cleaned_at: Mono,
    /// Number of events beyond the limit.
    dropped: u64,
}

#[derive(Clone, Copy)]
struct ReportedEvent {
    at: Mono,
    left_out: u64,
}

impl Audit {
    pub(crate) fn new(clock: Clock, is_on: bool) -> Self {
        Audit {
            clock,
            is_on,
            refused: Mutex::default(),
            unauthenticated: Mutex::default(),
        }
    }

    pub(crate) fn refused(
        &self,
        request: AuditedRequest<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) {
        let client = request.client;
        if let Some(left_out) = self.admit(&self.refused, (client, operation, resource_type, name)) {
            info!(
                target: AUDIT,
                event = "refused",
                principal = %client.principal,
                host = %client.host,
                client_id = short(request.client_id),
                api = request.api,
                operation = operation.name(),
                resource_type = resource_type.name(),
                resource = short(name),
                left_out,
            );
        }
    }

    pub(crate) fn login_failed(&self, connection: &ConnectionInfo, refusal: &LoginFailure) {
        let host = connection.peer.ip();
        let user = refusal.user.as_deref().unwrap_or_default();
        if let Some(left_out) = self.admit(&self.unauthenticated, (host, user, &refusal.reason)) {
            info!(
                target: AUDIT,
                event = "login_failed",
                user = short(user),
                host = %host,
                listener = connection.listener.name,
                reason = short(&refusal.reason),
                left_out,
            );
        }
    }

    /// A failed TLS handshake, or a certificate that maps to no user.
    pub(crate) fn handshake_failed(&self, host: IpAddr, listener: &str, reason: &str) {
        if let Some(left_out) = self.admit(&self.unauthenticated, (host, listener, reason)) {
            let reason = short(reason);
            info!(target: AUDIT, event = "handshake_failed", host = %host, listener, reason, left_out);
        }
    }

    /// `what` is the type of the change: `acl`, `user`, `quota`, `token`, `config`, `schema` or `trash`.
    pub(crate) fn changed(&self, request: AuditedRequest<'_>, what: &str, change: &str) {
        if !self.is_on {
            return;
        }
        let client = request.client;
        info!(
            target: AUDIT,
            event = "changed",
            principal = %client.principal,
            host = %client.host,
            api = request.api,
            what,
            change,
        );
    }

    /// Logs the changed keys only, because values may be secrets.
    pub(crate) fn changed_configs(&self, request: AuditedRequest<'_>, resource: &v1::AlterConfigsResource) {
        if self.is_on {
            let keys: Vec<&str> = resource.ops.iter().map(|op| op.key.as_str()).collect();
            let kind = resource.resource_type().as_str_name();
            let change = format!("{kind} {}: {}", resource.resource_name, keys.join(", "));
            self.changed(request, "config", &change);
        }
    }

    /// Returns how often the event was omitted before, or `None` if it is omitted now.
    fn admit(&self, recent: &Mutex<RecentEvents>, event: impl Hash) -> Option<u64> {
        if !self.is_on {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        event.hash(&mut hasher);
        let (event, now) = (hasher.finish(), self.clock.mono());
        let fresh = ReportedEvent { at: now, left_out: 0 };
        let mut recent = recent.lock();
        if let Some(event) = recent.events.get_mut(&event) {
            if now.since(event.at) < REPORT_INTERVAL {
                event.left_out += 1;
                return None;
            }
            return Some(std::mem::replace(event, fresh).left_out);
        }
        if !recent.has_room(now) {
            recent.dropped += 1;
            return None;
        }
        recent.events.insert(event, fresh);
        let left_out = std::mem::take(&mut recent.dropped);
        drop(recent);
        if left_out > 0 {
            info!(target: AUDIT, event = "left_out", left_out);
        }
        Some(0)
    }
}

impl RecentEvents {
    fn has_room(&mut self, now: Mono) -> bool {
        if self.events.len() >= EVENTS_MAX && now.since(self.cleaned_at) >= CLEANUP_INTERVAL {
            self.cleaned_at = now;
            self.events
                .retain(|_, event| now.since(event.at) < REPORT_INTERVAL);
        }
        self.events.len() < EVENTS_MAX
    }
}

fn short(text: &str) -> &str {
    let end = text.char_indices().nth(TEXT_CHARS_MAX).map(|(end, _)| end);
    end.and_then(|end| text.get(..end)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use strom_types::WallMs;

    use super::*;

    #[test]
    fn repeated_events_are_counted() {
        let (clock, hand) = Clock::manual(Mono(0), WallMs(0));
        let audit = Audit::new(clock.clone(), true);
        let admit = |name: &str| audit.admit(&audit.refused, name);
        assert_eq!(admit("a"), Some(0));
        assert_eq!(admit("b"), Some(0));
        assert_eq!((admit("a"), admit("a")), (None, None));
        hand.advance(REPORT_INTERVAL);
        assert_eq!(admit("a"), Some(2));
        let off = Audit::new(clock, false);
        assert_eq!(off.admit(&off.refused, "a"), None);
    }

    #[test]
    fn invented_names_do_not_fill_the_log() {
        let (clock, hand) = Clock::manual(Mono(0), WallMs(0));
        let audit = Audit::new(clock, true);
        let is_reported = |name: &usize| audit.admit(&audit.unauthenticated, name).is_some();
        let event = |names: std::ops::Range<usize>| names.filter(is_reported).count();
        assert_eq!(event(0..EVENTS_MAX * 2), EVENTS_MAX);
        assert_eq!(audit.unauthenticated.lock().dropped, EVENTS_MAX as u64);
        assert!(
            audit.admit(&audit.refused, "a").is_some(),
            "events of authenticated clients are logged"
        );
        hand.advance(REPORT_INTERVAL);
        assert_eq!(event(EVENTS_MAX..EVENTS_MAX * 3), EVENTS_MAX);
        assert_eq!(short(&"é".repeat(300)), "é".repeat(TEXT_CHARS_MAX));
        assert_eq!(short("alice"), "alice");
    }
}
