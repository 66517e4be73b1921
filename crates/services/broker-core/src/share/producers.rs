//! Produce clients for the leaders of dead-letter topics. Each broker has one, whose stream stays open.

use std::collections::HashMap;

use strom_grpc_client::{Peers, ProduceClient, StreamLimits};
use strom_locks::Mutex;
use strom_metadata::BrokerImage;
use strom_types::{BrokerEpoch, BrokerId};

pub(super) struct Producers {
    peers: Peers,
    /// The epoch shows when a broker has restarted, possibly with another address.
    by_broker: Mutex<HashMap<BrokerId, (BrokerEpoch, ProduceClient)>>,
}

impl Producers {
    pub(super) fn new(peers: Peers) -> Self {
        Producers {
            peers,
            by_broker: Mutex::default(),
        }
    }

    pub(super) fn to(&self, broker: &BrokerImage) -> ProduceClient {
        let mut by_broker = self.by_broker.lock();
        if let Some((epoch, client)) = by_broker.get(&broker.id)
            && *epoch == broker.epoch
        {
            return client.clone();
        }
        let client = ProduceClient::new(
            self.peers.clone(),
            broker.id,
            broker.endpoint.clone(),
            StreamLimits::default(),
        );
        by_broker.insert(broker.id, (broker.epoch, client.clone()));
        client
    }
}
