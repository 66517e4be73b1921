//! The votes on the cluster settings, and their result.

use std::collections::BTreeMap;

use strom_config::{ConfigMap, Dispute, DynamicVotes, Scope, Vote, disputes, registry};
use strom_proto::v1;
use strom_types::{BrokerId, ProcessMutant, Role};

use super::{ConfigResource, Image};
use crate::features::CLUSTER_SETTINGS_LEVEL;

impl Image {
    /// The layer of the cluster settings. `None` until the first vote.
    pub fn voted_settings(&self) -> Option<&ConfigMap> {
        Some(&self.safeguards.settings.as_ref()?.values)
    }

    /// The layer for a broker. Right after an upgrade, a broker keeps its own values until it has voted.
    pub fn voted_settings_of(&self, broker: BrokerId) -> Option<&ConfigMap> {
        self.vote_of(Role::Broker, broker.get())
            .and(self.voted_settings())
            .filter(|_| !ProcessMutant::NoClusterSettings.is_active())
    }

    /// The result of the votes that are dynamic values of single brokers.
    pub fn voted_dynamic_settings(&self) -> ConfigMap {
        let record = self.safeguards.settings.as_ref();
        record
            .map(|record| record.dynamic_values.clone())
            .unwrap_or_default()
    }

    /// The dynamic configs that a broker applies: its own, with the result of the vote in place of its votes.
    pub fn dynamic_layer_of(&self, broker: BrokerId) -> ConfigMap {
        let mut layer = self.config_map(&ConfigResource::Broker(broker));
        if self.voted_settings_of(broker).is_some() {
            layer.retain(|name, _| !DynamicVotes::is_vote(name));
            layer.extend(self.voted_dynamic_settings());
        }
        layer
    }

    pub(crate) fn dynamic_votes(&self, record: &v1::ClusterSettingsRecord) -> DynamicVotes {
        let mut inherited = record.values.clone();
        inherited.extend(self.config_map(&ConfigResource::BrokerDefault));
        let own = |id: BrokerId| (id.get(), self.config_map(&ConfigResource::Broker(id)));
        DynamicVotes {
            brokers: self.brokers().map(|broker| own(broker.id)).collect(),
            inherited,
        }
    }

    /// Whether a node with these values still has to vote.
    pub fn lacks_vote(&self, role: Role, node_id: i32, values: &ConfigMap) -> bool {
        self.feature_level() >= CLUSTER_SETTINGS_LEVEL && self.vote_of(role, node_id) != Some(values)
    }

    pub(crate) fn vote_of(&self, role: Role, node_id: i32) -> Option<&ConfigMap> {
        let record = self.safeguards.settings.as_ref()?;
        let votes = match role {
            Role::Controller => &record.controller_votes,
            Role::Broker => &record.broker_votes,
            Role::Gateway => return None,
        };
        Some(&votes.get(&node_id)?.values)
    }

    /// The settings on which the votes differ, without the files that a dynamic value overrides.
    pub fn setting_disputes(&self) -> Vec<Dispute> {
        let Some(record) = &self.safeguards.settings else {
            return Vec::new();
        };
        let mut all = disputes(&record.values, &self.votes(record));
        all.retain(|dispute| {
            !self.has_dynamic_default(dispute.name) && !record.dynamic_values.contains_key(dispute.name)
        });
        all.extend(self.dynamic_votes(record).disputes(&record.dynamic_values));
        all
    }

    /// The keys that controllers read and brokers do not, with the brokers that have a dynamic value of their own for them.
    pub fn ignored_broker_configs(&self) -> BTreeMap<&'static str, Vec<i32>> {
        let mut ignored = BTreeMap::<_, Vec<i32>>::new();
        for broker in self.brokers() {
            let own = self.config_map(&ConfigResource::Broker(broker.id));
            let keys = own.keys().filter_map(|name| registry().get(Scope::Broker, name));
            let keys = keys.filter(|key| key.roles.contains(&Role::Controller));
            for key in keys.filter(|key| !key.roles.contains(&Role::Broker)) {
                ignored.entry(key.name).or_default().push(broker.id.get());
            }
        }
        ignored
    }

    pub fn has_dynamic_default(&self, name: &str) -> bool {
        let dynamic = self.config(&ConfigResource::BrokerDefault);
        dynamic.is_some_and(|dynamic| dynamic.contains_key(name))
    }

    /// Stopped brokers keep their votes. Otherwise, the first one that starts after an outage would decide alone.
    pub(crate) fn votes<'a>(&self, record: &'a v1::ClusterSettingsRecord) -> Vec<Vote<'a>> {
        let vote = |role, node_id, vote: Option<&'a v1::SettingVote>| Vote {
            role,
            node_id,
            values: vote.map(|vote| &vote.values),
        };
        let controllers = record.controller_votes.iter();
        let controllers = controllers.map(|(id, cast)| vote(Role::Controller, *id, Some(cast)));
        let brokers = self.brokers().map(|broker| broker.id.get());
        let brokers = brokers.map(|id| vote(Role::Broker, id, record.broker_votes.get(&id)));
        controllers.chain(brokers).collect()
    }
}
