//! The votes of the nodes' files on the cluster settings. One wrong file must not delete data or weaken durability.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::Role;

use crate::key::{ClusterSetting, Key, Safest, SynonymOf};
use crate::layers::ConfigMap;
use crate::registry::registry;
use crate::scope::Scope;
use crate::value::Value;

/// The vote of one role of a node.
#[derive(Clone, Copy, Debug)]
pub struct Vote<'a> {
    pub role: Role,
    pub node_id: i32,
    /// From [`vote_of`]. `None` = the node has not voted yet.
    pub values: Option<&'a ConfigMap>,
}

/// The result of a vote.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// The values in force, with the names and units of a file that has them. An absent key has its default.
    pub values: ConfigMap,
    /// The settings on whose values all voters have agreed, if these were several nodes.
    pub agreed: BTreeSet<String>,
}

/// A setting on which the votes differ. Values are in the unit of `name`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dispute {
    pub name: &'static str,
    pub in_force: String,
    /// The voters for each value.
    pub votes: BTreeMap<String, Vec<(Role, i32)>>,
    /// The dynamic values of single brokers differ, not the files.
    pub is_dynamic: bool,
}

/// The part of a node's static configuration with which it votes in this role.
pub fn vote_of(role: Role, file: &ConfigMap) -> ConfigMap {
    let is_vote = |(name, text): &(&String, &String)| {
        let key = registry()
            .get(Scope::Broker, name)
            .filter(|key| key.name == name.as_str());
        key.is_some_and(|key| {
            let setting = key.cluster_setting.as_ref();
            setting.is_some_and(|setting| setting.has_vote_or_veto(role)) && key.parse(text).is_ok()
        })
    };
    let votes = file.iter().filter(is_vote);
    votes.map(|(name, text)| (name.clone(), text.clone())).collect()
}

/// A unanimous value applies. Otherwise, the value stays if several nodes had agreed on it. If not, the safest vote
/// applies, so the order in which the nodes of a new cluster start does not matter.
pub fn tally(before: &Tally, votes: &[Vote<'_>]) -> Tally {
    let mut after = Tally::default();
    for poll in Poll::all() {
        let (name, cast) = (poll.setting.name, poll.counted(votes));
        let is_complete = poll.entitled(votes).all(|vote| vote.values.is_some());
        let values: BTreeSet<String> = cast.iter().map(|(_, file)| poll.text(file)).collect();
        let is_unanimous = is_complete && values.len() <= 1;
        let is_agreed = match is_unanimous {
            true => BTreeSet::from_iter(cast.iter().map(|(vote, _)| vote.node_id)).len() > 1,
            false => before.agreed.contains(name),
        };
        after.values.extend(match is_agreed && !is_unanimous {
            true => poll.entries(&before.values),
            false => poll.safest(cast.iter().map(|(_, file)| *file)),
        });
        after.agreed.extend(is_agreed.then(|| name.to_owned()));
    }
    after
}

/// The settings on which the votes differ. `in_force` has the values of their [`tally`].
pub fn disputes(in_force: &ConfigMap, votes: &[Vote<'_>]) -> Vec<Dispute> {
    let dispute = |poll: Poll| {
        let mut by_value: BTreeMap<String, Vec<(Role, i32)>> = BTreeMap::new();
        for (vote, file) in poll.counted(votes) {
            by_value
                .entry(poll.text(file))
                .or_default()
                .push((vote.role, vote.node_id));
        }
        (by_value.len() > 1).then(|| Dispute {
            name: poll.setting.name,
            in_force: poll.text(in_force),
            votes: by_value,
            is_dynamic: false,
        })
    };
    Poll::all().filter_map(dispute).collect()
}

/// The dynamic values of single brokers. They have their own count, because its result overrides the dynamic defaults.
#[derive(Clone, Debug)]
pub struct DynamicVotes {
    /// The dynamic configs of each registered broker.
    pub brokers: BTreeMap<i32, ConfigMap>,
    /// The vote of a broker without its own value: the dynamic defaults, and else the [`tally`] of the files.
    pub inherited: ConfigMap,
}

impl DynamicVotes {
    /// Whether the dynamic value of one broker is a vote. That is the case for the cluster settings that brokers read.
    pub fn is_vote(name: &str) -> bool {
        let key = registry().get(Scope::Broker, name);
        key.is_some_and(|key| key.cluster_setting.is_some() && key.roles.contains(&Role::Broker))
    }

    /// The values that override the inherited ones on all brokers. While the votes differ, the result from `before`
    /// stays. `None` = each broker has followed its own value so far, so the safest one applies.
    pub fn tally(&self, before: Option<&ConfigMap>) -> ConfigMap {
        let mut after = ConfigMap::new();
        for poll in self.polls() {
            let safest = poll.safest(self.brokers.values().map(|own| self.vote(&poll, own)));
            let is_set_on_all = self.brokers.values().all(|own| own.contains_key(poll.key.name));
            if let Some(before) = before.filter(|_| self.sides(&poll).len() > 1) {
                after.extend(poll.entries(before));
            } else if is_set_on_all || poll.text(&safest) != poll.text(&self.inherited) {
                after.extend(safest);
            }
        }
        after
    }

    /// The settings on which the votes differ. `in_force` is their [`Self::tally`].
    pub fn disputes(&self, in_force: &ConfigMap) -> Vec<Dispute> {
        let all = self.polls().map(|poll| Dispute {
            name: poll.setting.name,
            in_force: poll.text(self.vote(&poll, in_force)),
            votes: self.sides(&poll),
            is_dynamic: true,
        });
        all.filter(|dispute| dispute.votes.len() > 1).collect()
    }

    fn polls(&self) -> impl Iterator<Item = Poll> {
        Poll::all().filter(move |poll| {
            let name = poll.key.name;
            Self::is_vote(name) && self.brokers.values().any(|own| own.contains_key(name))
        })
    }

    fn vote<'a>(&'a self, poll: &Poll, own: &'a ConfigMap) -> &'a ConfigMap {
        match own.contains_key(poll.key.name) {
            true => own,
            false => &self.inherited,
        }
    }

    fn sides(&self, poll: &Poll) -> BTreeMap<String, Vec<(Role, i32)>> {
        let mut sides: BTreeMap<String, Vec<(Role, i32)>> = BTreeMap::new();
        for (id, own) in &self.brokers {
            let value = poll.text(self.vote(poll, own));
            sides.entry(value).or_default().push((Role::Broker, *id));
        }
        sides
    }
}

/// The vote on one setting.
struct Poll {
    key: &'static Key,
    setting: &'static ClusterSetting,
    /// By precedence.
    names: Vec<SynonymOf>,
}

impl Poll {
    fn all() -> impl Iterator<Item = Poll> {
        registry().broker_keys().filter_map(|key| {
            let setting = key
                .cluster_setting
                .as_ref()
                .filter(|setting| setting.name == key.name)?;
            let mut names = key.synonyms.clone();
            if names.is_empty() {
                names.push(SynonymOf {
                    name: key.name,
                    factor: 1,
                });
            }
            Some(Poll { key, setting, names })
        })
    }

    fn entitled<'v, 'a>(&self, votes: &'v [Vote<'a>]) -> impl Iterator<Item = &'v Vote<'a>> {
        votes
            .iter()
            .filter(|vote| self.setting.has_vote_or_veto(vote.role))
    }

    /// If one role sets the key and the other does not mention it, only the first one counts. A veto counts only if a
    /// voter sets the key.
    fn counted<'a>(&self, votes: &[Vote<'a>]) -> Vec<(Vote<'a>, &'a ConfigMap)> {
        let cast = self
            .entitled(votes)
            .filter_map(|vote| Some((*vote, vote.values?)));
        let mut cast: Vec<_> = cast.collect();
        let setters = cast.iter().filter(|(_, file)| !self.entries(file).is_empty());
        let roles: BTreeSet<Role> = setters.map(|(vote, _)| vote.role).collect();
        let voters = &self.setting.voters;
        let is_set = voters.iter().any(|role| roles.contains(role));
        cast.retain(|(vote, _)| match is_set {
            true => roles.contains(&vote.role),
            false => voters.contains(&vote.role),
        });
        cast
    }

    fn entries(&self, file: &ConfigMap) -> ConfigMap {
        let set = self.names.iter().filter_map(|of| file.get_key_value(of.name));
        set.map(|(name, text)| (name.clone(), text.clone())).collect()
    }

    /// The value of a file, or else the default. Equal values in other units or spellings are equal.
    fn value(&self, file: &ConfigMap) -> Option<Value> {
        let set = self
            .names
            .iter()
            .filter_map(|of| Some((of, file.get(of.name)?.as_str())));
        let defaults = self
            .names
            .iter()
            .filter_map(|of| Some((of, registry().get(Scope::Broker, of.name)?.default?)));
        let (of, text) = set.chain(defaults).next()?;
        let mut value = Value::parse(of.name, self.key.kind, text).ok()?.scaled(of.factor);
        if let Value::List(items) = &mut value {
            items.sort();
            items.dedup();
        }
        Some(value)
    }

    fn text(&self, file: &ConfigMap) -> String {
        self.value(file)
            .map(|value| value.to_string())
            .unwrap_or_default()
    }

    /// Numbers are ordered by size, and other values by their text, such as `false` before `true`.
    fn rank(&self, file: &ConfigMap) -> (bool, i64, String) {
        match self.value(file) {
            Some(Value::Int(number)) => (number < 0, number, String::new()),
            _ => (false, 0, self.text(file)),
        }
    }

    fn safest<'a>(&self, files: impl Iterator<Item = &'a ConfigMap>) -> ConfigMap {
        let mut files: Vec<&ConfigMap> = files.collect();
        files.sort_by_cached_key(|file| self.rank(file));
        let (Some(lowest), Some(highest)) = (files.first(), files.last()) else {
            return ConfigMap::new();
        };
        match self.setting.safest {
            Safest::Highest => self.entries(highest),
            Safest::Common if self.rank(lowest) != self.rank(highest) => {
                let mut common = self.items(lowest);
                common.retain(|item| files.iter().all(|file| self.items(file).contains(item)));
                ConfigMap::from([(self.key.name.to_owned(), common.join(","))])
            }
            Safest::Lowest | Safest::Common => self.entries(lowest),
        }
    }

    fn items(&self, file: &ConfigMap) -> Vec<String> {
        match self.value(file) {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        }
    }
}
