//! What the gateway remembers of each client that takes part in client telemetry, and how often it may send requests.
//!
//! A client that comes from another gateway is unknown here. Its next request is accepted, because the id of its
//! subscription only depends on the subscription and on the client.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use strom_types::{ErrorCode, Mono};
use uuid::Uuid;

use super::client_health::ClientHealth;
use super::client_labels::ClientLabels;
use super::subscriptions::SelectedMetrics;

/// As in Kafka. The client that was silent for the longest time makes room for a new one.
const INSTANCES_MAX: usize = 16_384;
const EXPIRES_AFTER_MIN: Duration = Duration::from_secs(60);
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct ClientInstance {
    pub(super) client: Arc<ClientLabels>,
    pub(super) selected: SelectedMetrics,
    /// When the last request was accepted.
    accepted: Option<Mono>,
    /// The client has got its subscription, and not pushed since. It chooses the time of the first push at random, so
    /// that one may come early.
    awaits_first_push: bool,
    /// The client has announced its last push.
    is_terminating: bool,
    /// The last push was refused with an error after which the client asks for its subscription at once.
    may_resubscribe: bool,
    /// The number of the last request, for the order in `by_use`.
    used: u64,
    expires: Mono,
    /// From the last push.
    pub(super) health: Option<(Mono, ClientHealth)>,
}

#[derive(Debug, Default)]
pub(super) struct ClientInstances {
    instances: HashMap<Uuid, ClientInstance>,
    by_use: BTreeMap<u64, Uuid>,
    uses: u64,
    swept: Mono,
}

impl ClientInstance {
    /// Whether the interval has passed since the last accepted request.
    fn is_due(&self, now: Mono) -> bool {
        self.accepted
            .is_none_or(|last| now.since(last) >= self.selected.interval())
    }

    /// Checks a GetTelemetrySubscriptions request.
    pub(super) fn subscribe(&mut self, now: Mono) -> Result<(), ErrorCode> {
        if !self.is_due(now) && !self.may_resubscribe {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.accepted = Some(now);
        self.awaits_first_push = true;
        self.may_resubscribe = false;
        Ok(())
    }

    /// Checks the time and the subscription of a push, in Kafka's order.
    pub(super) fn push(
        &mut self,
        subscription_id: i32,
        is_terminating: bool,
        now: Mono,
    ) -> Result<(), ErrorCode> {
        self.may_resubscribe = false;
        if std::mem::replace(&mut self.is_terminating, is_terminating) {
            return Err(ErrorCode::InvalidRequest);
        }
        let is_first = std::mem::take(&mut self.awaits_first_push);
        if !(is_first || is_terminating || self.is_due(now)) {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.accepted = Some(now);
        if subscription_id != self.selected.subscription_id {
            self.may_resubscribe = true;
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        Ok(())
    }

    /// The client may ask for its subscription at once.
    pub(super) fn allow_resubscription(&mut self) {
        self.may_resubscribe = true;
    }

    pub(super) fn is_terminating(&self) -> bool {
        self.is_terminating
    }
}

impl ClientInstances {
    /// The instance of a client. A new one starts without history, and so does one whose subscription has changed.
    pub(super) fn entry(
        &mut self,
        id: Uuid,
        client: &Arc<ClientLabels>,
        selected: SelectedMetrics,
        now: Mono,
    ) -> &mut ClientInstance {
        self.sweep(now);
        self.uses += 1;
        let used = self.uses;
        let expires = now + EXPIRES_AFTER_MIN.max(selected.interval() * 3);
        if let Some(known) = self.instances.get(&id) {
            self.by_use.remove(&known.used);
        } else if self.instances.len() >= INSTANCES_MAX
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.instances.remove(&oldest);
        }
        self.by_use.insert(used, id);
        let instance = self.instances.entry(id).or_insert_with(|| ClientInstance {
            client: client.clone(),
            selected,
            accepted: None,
            awaits_first_push: false,
            is_terminating: false,
            may_resubscribe: false,
            used,
            expires,
            health: None,
        });
        if instance.selected.subscription_id != selected.subscription_id {
            instance.accepted = None;
        }
        instance.selected = selected;
        if instance.client != *client {
            instance.client = client.clone();
        }
        (instance.used, instance.expires) = (used, expires);
        instance
    }

    pub(super) fn selected(&self, id: Uuid) -> Option<SelectedMetrics> {
        self.instances.get(&id).map(|instance| instance.selected)
    }

    pub(super) fn get_mut(&mut self, id: Uuid) -> Option<&mut ClientInstance> {
        self.instances.get_mut(&id)
    }

    /// Removes clients that have been silent for three intervals.
    pub(super) fn sweep(&mut self, now: Mono) {
        if now.since(self.swept) < SWEEP_INTERVAL {
            return;
        }
        self.swept = now;
        let by_use = &mut self.by_use;
        self.instances.retain(|_, instance| {
            let is_current = now < instance.expires;
            if !is_current {
                by_use.remove(&instance.used);
            }
            is_current
        });
        if self.instances.is_empty() {
            *self = ClientInstances {
                uses: self.uses,
                swept: now,
                ..Default::default()
            };
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Uuid, &ClientInstance)> {
        self.instances.iter().map(|(id, instance)| (*id, instance))
    }

    pub(super) fn len(&self) -> usize {
        self.instances.len()
    }
}

#[cfg(test)]
mod tests;
