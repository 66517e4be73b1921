//! The topics of the cluster, as far as subscriptions and assignors need them, and which clients may see them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use imbl::OrdMap;
use strom_security::Principal;
use strom_security::acl::{AccessRules, Operation, ResourceType};
use strom_security::authorizer::{Authorizer, Client, FormerName};
use strom_types::{TopicId, TopicIdPartition};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    /// The racks of each partition's replicas. Empty if they are not known.
    pub racks: Vec<Arc<[Arc<str>]>>,
}

impl Topic {
    pub(crate) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> + '_ {
        (0..)
            .zip(&self.racks)
            .map(|(partition, _)| TopicIdPartition::new(self.id, partition))
    }

    pub(crate) fn partition_count(&self) -> i32 {
        i32::try_from(self.racks.len()).unwrap_or(i32::MAX)
    }

    pub(crate) fn has_partition(&self, partition: i32) -> bool {
        usize::try_from(partition).is_ok_and(|partition| partition < self.racks.len())
    }

    /// The racks that have a replica of the partition.
    pub(crate) fn racks_of(&self, partition: i32) -> &[Arc<str>] {
        usize::try_from(partition)
            .ok()
            .and_then(|partition| self.racks.get(partition))
            .map_or(&[], |racks| racks)
    }
}

/// A deleted topic that can be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrashedTopic {
    pub name: Arc<str>,
    /// The topic that was last restored from this one under the same name.
    pub restored_id: Option<TopicId>,
}

/// The topics of the cluster. They are cheap to clone, so all coordinators of a broker can share them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Topics {
    by_name: OrdMap<Arc<str>, Arc<Topic>>,
    names: OrdMap<TopicId, Arc<str>>,
    trash: Arc<BTreeMap<TopicId, TrashedTopic>>,
    rules: AccessRules,
}

/// A client that subscribes by a regular expression. The expression matches only topics that the client may describe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscriber {
    client: Client,
    /// Topics without ACLs are visible to all clients.
    is_open_without_rules: bool,
}

impl Subscriber {
    /// `principal` has the form `User:alice`, `host` is an IP address. Invalid values stand for an anonymous client.
    pub fn new(principal: &str, host: &str, is_open_without_rules: bool) -> Self {
        let client = Client::new(
            principal.parse().unwrap_or_else(|_| Principal::anonymous()),
            host.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        );
        Subscriber {
            client,
            is_open_without_rules,
        }
    }

    /// Adds the name that earlier releases gave the principal; see [`FormerName`]. An empty name adds nothing.
    pub fn with_former_name(mut self, principal: &str, is_same: bool) -> Self {
        let former = principal.parse().ok();
        self.client.former = former.map(|principal| FormerName { principal, is_same });
        self
    }
}

impl Topics {
    /// Adds a topic. It replaces a topic with the same name.
    pub fn insert(&mut self, topic: Topic) {
        self.remove(&topic.name);
        self.names.insert(topic.id, Arc::clone(&topic.name));
        self.by_name.insert(Arc::clone(&topic.name), Arc::new(topic));
    }

    pub fn remove(&mut self, name: &str) {
        if let Some(topic) = self.by_name.remove(name) {
            self.names.remove(&topic.id);
        }
    }

    /// Replaces the topics in the trash. Returns the names of those that were added, changed or removed.
    pub fn set_trash(&mut self, trash: BTreeMap<TopicId, TrashedTopic>) -> Vec<String> {
        let old = std::mem::replace(&mut self.trash, Arc::new(trash));
        let removed = old.iter().filter(|(id, _)| !self.trash.contains_key(*id));
        let changed = self
            .trash
            .iter()
            .filter(|(id, topic)| old.get(*id) != Some(*topic));
        removed
            .chain(changed)
            .map(|(_, topic)| topic.name.to_string())
            .collect()
    }

    pub fn trash(&self) -> &BTreeMap<TopicId, TrashedTopic> {
        &self.trash
    }

    pub fn is_trashed(&self, id: TopicId) -> bool {
        self.trash.contains_key(&id) && !self.names.contains_key(&id)
    }

    /// Whether the topic exists or is in the trash.
    pub(crate) fn is_known(&self, id: TopicId) -> bool {
        self.names.contains_key(&id) || self.is_trashed(id)
    }

    /// Whether the topic was restored from one that is still in the trash.
    pub(crate) fn is_restored(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|topic| self.trash.values().any(|old| old.restored_id == Some(topic.id)))
    }

    /// Returns whether the rules have changed.
    pub fn set_rules(&mut self, rules: &AccessRules) -> bool {
        let are_new = self.rules != *rules;
        if are_new {
            self.rules = rules.clone();
        }
        are_new
    }

    /// Whether a topic is visible to a client. `None` is a client that sees all topics.
    pub(crate) fn are_visible_to(&self, subscriber: Option<&Subscriber>, topic: &str) -> bool {
        subscriber.is_none_or(|subscriber| {
            let authorizer = Authorizer {
                allow_if_no_acl: subscriber.is_open_without_rules,
                ..Authorizer::default()
            };
            let (client, describe) = (&subscriber.client, Operation::Describe);
            let decision = authorizer.authorize(&self.rules, client, describe, ResourceType::Topic, topic);
            decision.is_allowed()
        })
    }

    pub fn get(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_name.get(name)
    }

    /// Whether both ids of the topic are known and differ: the topic was deleted and created again.
    pub(crate) fn is_under_another_id(&self, name: &str, id: TopicId) -> bool {
        !id.is_zero() && self.get(name).is_some_and(|topic| topic.id != id)
    }

    pub(crate) fn name_of(&self, id: TopicId) -> Option<&Arc<str>> {
        self.names.get(&id)
    }

    /// A hash that changes when one of these topics is created, deleted or gets more partitions. `names` must be
    /// sorted. It does not include racks, since members keep their partitions when replicas move.
    pub(crate) fn hash<'a>(&self, names: impl IntoIterator<Item = &'a Arc<str>>) -> i64 {
        let existing = names.into_iter().filter_map(|name| self.get(name));
        let mut hash = Fnv::default();
        let mut is_empty = true;
        for topic in existing {
            is_empty = false;
            hash.add(topic.id.as_bytes());
            let partitions = u64::try_from(topic.racks.len()).unwrap_or(u64::MAX);
            hash.add(&partitions.to_be_bytes());
        }
        if is_empty { 0 } else { hash.0.cast_signed() }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }
}

/// FNV-1a. The hash is stored in the log, so it must not depend on the version or the machine.
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Fnv(0xcbf2_9ce4_8422_2325)
    }
}

impl Fnv {
    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}
