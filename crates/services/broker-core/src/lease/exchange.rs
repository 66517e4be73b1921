//! The grants that a broker gives and receives. The simulator uses the same code.

use std::time::Duration;

use strom_grpc_client::MetadataChange;
use strom_metadata::{BrokerImage, Depositions, Image, LINKS_LEVEL, LeaderChange};
use strom_proto::v1;
use strom_replication::{Grant, Grantor, Grants, LeaseTimes};
use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono};

pub struct GrantExchange {
    pub grants: Grants,
    times: LeaseTimes,
    /// `None` before the first metadata.
    depositions: Option<Depositions>,
}

impl GrantExchange {
    pub fn new(times: LeaseTimes) -> Self {
        GrantExchange {
            grants: Grants::default(),
            times,
            depositions: None,
        }
    }

    /// Pass every change before the replicas get it. A new leader's wait then begins after the last grant that lacks the
    /// change.
    pub fn follow(&mut self, own: BrokerId, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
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
        let depositions = self.depositions.as_ref().filter(|_| self.grants.is_short());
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
        if let Some(deposed_at) = reply.deposed_at.map(MetadataOffset) {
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
