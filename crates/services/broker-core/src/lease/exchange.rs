//! The grants that a broker gives and receives. The simulator uses the same code.

use std::time::Duration;

use strom_grpc_client::{BrokerSession, LongLeases, MetadataChange};
use strom_metadata::{BrokerImage, Depositions, Image, LINKS_LEVEL, LeaderChange};
use strom_proto::v1;
use strom_replication::{Grant, Grantor, Grants, LeaseTimes};
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono};

pub struct GrantExchange {
    pub grants: Grants,
    times: LeaseTimes,
    /// `None` before the first metadata.
    depositions: Option<Depositions>,
    /// The latest timeline that the broker has seen or promised.
    timeline: u64,
    /// The timeline of the metadata that the replicas have applied.
    applied_timeline: u64,
    promised_timeline: u64,
}

impl GrantExchange {
    pub fn new(times: LeaseTimes) -> Self {
        GrantExchange {
            grants: Grants::default(),
            times,
            depositions: None,
            timeline: 0,
            applied_timeline: 0,
            promised_timeline: 0,
        }
    }

    /// The latest timeline that the broker has seen or promised.
    pub fn timeline(&self) -> u64 {
        self.timeline
    }

    pub fn registered(&mut self, epoch: BrokerEpoch) {
        self.timeline = self.timeline.max(epoch.timeline());
    }

    /// The broker has no lease and gives no grants until it has [applied](Self::applied) metadata of this timeline.
    pub fn promise(&mut self, timeline: u64) {
        self.timeline = self.timeline.max(timeline);
        self.promised_timeline = self.promised_timeline.max(timeline);
        if self.awaits_recovery() {
            self.grants.revoke();
        }
    }

    /// Call this after the replicas have applied a change.
    pub fn applied(&mut self, index: MetadataOffset) {
        self.applied_timeline = index.timeline();
    }

    pub fn awaits_recovery(&self) -> bool {
        self.applied_timeline < self.promised_timeline
    }

    /// Whether a reply must have no effect, because it is from an earlier timeline. Controllers of 0.4 name no index in
    /// errors, so such a reply counts unless a recovery is running.
    pub fn is_outdated(&self, reply: &v1::BrokerHeartbeatReply) -> bool {
        match reply.metadata_offset {
            0 => self.awaits_recovery(),
            index => MetadataOffset(index).timeline() < self.timeline,
        }
    }

    /// Receives the reply to a heartbeat that is not [outdated](Self::is_outdated). No other grant ends a revocation.
    pub fn renew(&mut self, session: &BrokerSession, long_leases: &mut LongLeases, now: Mono) {
        if !self.awaits_recovery() && session.committed.timeline() >= self.promised_timeline || session.fenced
        {
            session.renew(&mut self.grants, long_leases, now);
        }
    }

    /// Pass every change before the replicas get it. A new leader's wait then begins after the last grant that lacks the
    /// change.
    pub fn follow(&mut self, own: BrokerId, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        self.timeline = self.timeline.max(image.index.timeline());
        let deposed = delta.leader_changes.iter().map(|change| change.from);
        match self.depositions.as_mut().filter(|_| !change.is_snapshot) {
            Some(depositions) => depositions.record(image.index, deposed),
            None => self.depositions = Some(Depositions::from_snapshot(image.index)),
        }
        if delta.cluster || !delta.brokers.is_empty() {
            let grantor = |broker: &BrokerImage| Grantor {
                id: broker.id,
                rack: broker.rack.clone(),
                fenced: broker.fenced,
            };
            let others = image.brokers().filter(|broker| broker.id != own);
            let others = others.map(|broker| grantor(broker)).collect();
            let rack = image.broker(own).and_then(|broker| broker.rack.clone());
            let times = (image.feature_level() >= LINKS_LEVEL).then_some(self.times);
            self.grants.follow(rack, others, times);
        }
    }

    /// The reply of the broker `own` to a ping. It is a grant if the sender asks for one, and is in service.
    pub fn answer(
        &self,
        own: (BrokerId, BrokerEpoch),
        image: &Image,
        grantee: Option<v1::Grantee>,
        now: Mono,
    ) -> v1::BrokerPingReply {
        let grantee = grantee.and_then(|asked| {
            let broker = image.broker(BrokerId(asked.broker_id))?;
            (!broker.fenced && broker.epoch.get() == asked.broker_epoch).then_some(broker.id)
        });
        let depositions = self
            .depositions
            .as_ref()
            .filter(|_| self.grants.is_short() && !self.awaits_recovery());
        let lease = self.grants.lease();
        let contact_age = match lease.interval() {
            // A long lease is renewed so rarely that gateways would step aside between two heartbeats.
            None if lease.has_contact(now) => Some(Duration::ZERO),
            _ => lease.contact_age(now),
        };
        v1::BrokerPingReply {
            cluster_id: image.cluster_id().to_owned(),
            broker_id: own.0.get(),
            broker_epoch: own.1.get(),
            metadata_offset: image.index.get(),
            contact_age_ms: contact_age.and_then(|age| age.as_millis().try_into().ok()),
            is_disk_stalled: false,
            deposed_at: depositions.zip(grantee).map(|(all, id)| all.deposed_at(id).get()),
        }
    }

    /// Receives the verified reply of another broker.
    pub fn answered(&mut self, sent_at: Mono, reply: &v1::BrokerPingReply, now: Mono) {
        let is_current = MetadataOffset(reply.metadata_offset).timeline() >= self.promised_timeline;
        if let Some(deposed_at) = reply.deposed_at.map(MetadataOffset).filter(|_| is_current) {
            let grant = Grant {
                sent_at,
                round_trip: now.since(sent_at),
                deposed_at,
            };
            self.grants.add_of_broker(BrokerId(reply.broker_id), grant);
        }
    }
}

/// Whether the former leader works, and has a successor. Then the partition's replicas apply the change only after the
/// former leader has sent them its last records.
pub fn is_planned(image: &Image, change: &LeaderChange) -> bool {
    let state = image.partition(change.key);
    image.feature_level() >= LINKS_LEVEL
        && image
            .broker(change.from)
            .is_some_and(|broker| !broker.fenced && !broker.demoted)
        && state.is_some_and(|state| state.leader.is_some() && !state.recovering)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_ends_the_lease_until_the_replicas_are_in_its_timeline() {
        let renews = |exchange: &mut GrantExchange, committed| {
            let session = BrokerSession {
                committed,
                deposed_at: Some(MetadataOffset(0)),
                ..Default::default()
            };
            exchange.renew(&session, &mut LongLeases::default(), Mono(0));
            exchange.grants.lease().has_contact(Mono(0))
        };
        let (old, new) = (MetadataOffset(5), MetadataOffset(5).in_next_timeline());
        let mut exchange = GrantExchange::new(LeaseTimes::DEFAULT);
        assert!(renews(&mut exchange, old));
        exchange.promise(1);
        assert!(!renews(&mut exchange, old) && !renews(&mut exchange, new));
        assert!(exchange.is_outdated(&v1::BrokerHeartbeatReply::default()));
        exchange.applied(new);
        assert!(!renews(&mut exchange, old) && renews(&mut exchange, new));
    }
}
