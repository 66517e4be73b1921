//! The metadata and rules of a schema. The registry stores and merges them, and clients execute the rules.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use crate::error::RegistryError;
use crate::json::Object;

/// A schema with this property belongs to one version, so it gets an id of its own.
const VERSION_PROPERTY: &str = "confluent:version";
const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const DOMAIN_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DataContract {
    pub(crate) metadata: Option<Metadata>,
    pub(crate) rule_set: Option<RuleSet>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Metadata {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    properties: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    sensitive: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    enable_at: Option<String>,
    #[serde(flatten)]
    unknown: Object,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    name: String,
    doc: Option<String>,
    kind: Option<String>,
    mode: Option<String>,
    r#type: Option<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    params: BTreeMap<String, String>,
    expr: Option<String>,
    on_success: Option<String>,
    on_failure: Option<String>,
    disabled: bool,
    #[serde(flatten)]
    unknown: Object,
}

impl DataContract {
    /// Takes the metadata and the rules from `previous`, each only if this has none.
    pub(crate) fn or(self, previous: &DataContract) -> Self {
        DataContract {
            metadata: self.metadata.or_else(|| previous.metadata.clone()),
            rule_set: self.rule_set.or_else(|| previous.rule_set.clone()),
        }
    }

    /// Entries and rules of `other` replace those with the same names.
    pub(crate) fn merge(self, other: DataContract) -> Self {
        DataContract {
            metadata: self
                .metadata
                .into_iter()
                .chain(other.metadata)
                .reduce(Metadata::merge),
            rule_set: self
                .rule_set
                .into_iter()
                .chain(other.rule_set)
                .reduce(RuleSet::merge),
        }
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }

    pub(crate) fn names_version(&self) -> bool {
        self.property(VERSION_PROPERTY).is_some()
    }

    pub(crate) fn set_version(&mut self, version: i32) {
        let properties = &mut self.metadata.get_or_insert_default().properties;
        properties.insert(VERSION_PROPERTY.to_owned(), version.to_string());
    }

    pub(crate) fn without_version(mut self) -> Self {
        if let Some(metadata) = &mut self.metadata {
            metadata.properties.remove(VERSION_PROPERTY);
        }
        self
    }

    /// Whether a client that sends this means the contract of a stored version. It need not name the version.
    pub(crate) fn matches(&self, stored: &DataContract, version: i32) -> bool {
        let essence = |contract: &DataContract| {
            let DataContract { metadata, rule_set } = contract.clone().without_version();
            (metadata.unwrap_or_default(), rule_set.unwrap_or_default())
        };
        let named = self.property(VERSION_PROPERTY);
        let is_named =
            |named| stored.property(VERSION_PROPERTY) == Some(named) || named == version.to_string();
        named.is_none_or(is_named) && essence(self) == essence(stored)
    }

    pub(crate) fn has_rule_of_type(&self, wanted: &str) -> bool {
        let mut rules = self.rule_set.iter().flat_map(RuleSet::rules);
        rules.any(|(rule, _)| rule.r#type.as_deref() == Some(wanted))
    }

    pub(crate) fn check(&self) -> Result<(), RegistryError> {
        let mut names = BTreeSet::new();
        for (rule, modes) in self.rule_set.iter().flat_map(RuleSet::rules) {
            let problem = if rule.name.is_empty() || rule.r#type.is_none() {
                "needs a name and a type".to_owned()
            } else if !names.insert(&rule.name) {
                "appears twice".to_owned()
            } else if rule.mode.as_deref().is_some_and(|mode| !modes.contains(&mode)) {
                format!("must have one of the modes {}", modes.join(", "))
            } else if rule
                .kind
                .as_deref()
                .is_some_and(|kind| !["TRANSFORM", "CONDITION"].contains(&kind))
            {
                "must have the kind TRANSFORM or CONDITION".to_owned()
            } else {
                continue;
            };
            return Err(RegistryError::InvalidRuleSet(format!(
                "the rule {:?} {problem}",
                rule.name
            )));
        }
        Ok(())
    }

    /// Adds this to a schema's GUID. Records contain GUIDs, so the order must never change.
    pub(crate) fn digest(&self, md5: &mut Md5) {
        if let Some(metadata) = &self.metadata {
            md5.update([1]);
            let tags = metadata
                .tags
                .iter()
                .flat_map(|(path, tags)| [path].into_iter().chain(tags));
            let texts = tags
                .chain(flatten(&metadata.properties))
                .chain(&metadata.sensitive);
            texts.for_each(|text| md5.update(text));
        }
        if let Some(rule_set) = &self.rule_set {
            md5.update([1]);
            rule_set.rules().for_each(|(rule, _)| rule.digest(md5));
            rule_set.enable_at.iter().for_each(|text| md5.update(text));
        }
    }
}

impl Metadata {
    fn merge(mut self, other: Metadata) -> Self {
        self.tags.extend(other.tags);
        self.properties.extend(other.properties);
        self.sensitive.extend(other.sensitive);
        self
    }
}

impl RuleSet {
    /// Each rule with the modes that it may have.
    fn rules(&self) -> impl Iterator<Item = (&Rule, [&'static str; 3])> {
        let migration = self.migration_rules.iter().map(|rule| (rule, MIGRATION_MODES));
        let others = self.domain_rules.iter().chain(&self.encoding_rules);
        migration.chain(others.map(|rule| (rule, DOMAIN_MODES)))
    }

    fn merge(self, other: RuleSet) -> Self {
        let merge = |mut old: Vec<Rule>, new: Vec<Rule>| {
            let names: BTreeSet<&str> = new.iter().map(|rule| rule.name.as_str()).collect();
            old.retain(|rule| !names.contains(rule.name.as_str()));
            [old, new].concat()
        };
        RuleSet {
            migration_rules: merge(self.migration_rules, other.migration_rules),
            domain_rules: merge(self.domain_rules, other.domain_rules),
            encoding_rules: merge(self.encoding_rules, other.encoding_rules),
            enable_at: other.enable_at.or(self.enable_at),
            unknown: self.unknown.into_iter().chain(other.unknown).collect(),
        }
    }
}

impl Rule {
    fn digest(&self, md5: &mut Md5) {
        let before = [&self.doc, &self.kind, &self.mode, &self.r#type]
            .into_iter()
            .flatten();
        let after = [&self.expr, &self.on_success, &self.on_failure]
            .into_iter()
            .flatten();
        let texts = before.chain(&self.tags).chain(flatten(&self.params)).chain(after);
        md5.update(&self.name);
        texts.for_each(|text| md5.update(text));
        if self.disabled {
            md5.update([1]);
        }
    }
}

fn flatten(map: &BTreeMap<String, String>) -> impl Iterator<Item = &String> {
    map.iter().flat_map(|(key, value)| [key, value])
}
