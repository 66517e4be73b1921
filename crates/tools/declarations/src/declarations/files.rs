//! Reads the resources in files, and skips those that the operator would skip.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ACL, Declarations, QUOTA, TOPIC, USER};
use crate::document::{Node, Position, documents};
use crate::error::Error;
use crate::fields::{Field, Location, same_word, similar, unknown};
use crate::ownership::{CLUSTER_LABEL, Management, TopicClaim, TopicOwners, topic_owners, user_names};

const KINDS: [&str; 4] = [TOPIC, USER, QUOTA, ACL];
/// Any further kind in Strimzi's API group is a mistake. To skip it would let `--prune` delete its topic.
const OTHER_STRIMZI_KINDS: [&str; 9] = [
    "Kafka",
    "KafkaBridge",
    "KafkaConnect",
    "KafkaConnectS2I",
    "KafkaConnector",
    "KafkaMirrorMaker",
    "KafkaMirrorMaker2",
    "KafkaNodePool",
    "KafkaRebalance",
];

/// A resource of one of the [`KINDS`].
struct Resource<'a> {
    kind: &'static str,
    field: Field<'a>,
}

impl Declarations {
    /// Reads files, given as their names and texts. Each YAML or JSON document is a resource or a list of resources.
    /// Errors name the file, and paths of password files are relative to it.
    pub fn of_files(files: &[(String, String)]) -> Result<Self, Error> {
        let parsed = files.iter().map(|(file, text)| parse(file, text));
        let parsed = parsed.collect::<Result<Vec<_>, Error>>()?;
        let (mut declared, mut resources) = (Declarations::default(), Vec::new());
        for (file, documents) in &parsed {
            for document in documents {
                declared.collect(Field::new(file, document), &mut resources)?;
            }
        }
        let (owners, mut errors) = (owners_by_cluster(&resources), Vec::new());
        for resource in &resources {
            // Without a time of creation, it is unknown which of two resources the operator would choose.
            let owners = resource.created().and_then(|_| owners.get(&resource.cluster()));
            if let Some(reason) = resource.reason_to_skip(owners.unwrap_or(&TopicOwners::new())) {
                declared.skip(resource, &reason);
            } else if let Err(error) = declared.add_resource(resource.kind, resource.field) {
                errors.push(error.to_string());
            }
        }
        match errors.is_empty() {
            true => Ok(declared),
            false => Err(Error::Invalid(errors.join("\n"))),
        }
    }

    /// Adds a resource, or the resources of a list, to `resources`.
    fn collect<'a>(&mut self, field: Field<'a>, resources: &mut Vec<Resource<'a>>) -> Result<(), Error> {
        let is_list_kind = field
            .text_at(&["kind"])
            .is_some_and(|kind| kind.to_ascii_lowercase().ends_with("list"));
        if field.is_list() || is_list_kind {
            self.has_resources = true;
            let list = if is_list_kind {
                field.child("items")
            } else {
                Some(field)
            };
            let items = list
                .filter(|list| !list.is_null())
                .map(|list| list.items())
                .transpose()?;
            return items
                .into_iter()
                .flatten()
                .try_for_each(|item| self.collect(item, resources));
        }
        let Some(kind) = field.child("kind") else {
            let what = format!("kind is missing: expected {TOPIC}, {USER} or {QUOTA}");
            return Err(field.location().wrong(what));
        };
        let name = kind.text()?;
        if let Some(kind) = KINDS.into_iter().find(|known| same_word(name, known)) {
            self.has_resources = true;
            resources.push(Resource { kind, field });
            return Ok(());
        }
        let is_other_kind = match field.text_at(&["apiVersion"]) {
            Some(version) if !version.starts_with("kafka.strimzi.io/") => similar(name, &KINDS).is_none(),
            _ => OTHER_STRIMZI_KINDS.contains(&name),
        };
        if !is_other_kind {
            return Err(kind.location().wrong(format!("kind {}", unknown(name, &KINDS))));
        }
        self.notes
            .push(format!("{}: skipped a resource of kind {name}", field.location()));
        Ok(())
    }

    fn skip(&mut self, resource: &Resource<'_>, reason: &str) {
        let (location, kind, name) = (resource.field.location(), resource.kind, resource.name());
        self.notes
            .push(format!("{location}: skipped {kind} {name}: {reason}"));
        if kind == TOPIC {
            let claim = resource.claim();
            self.skipped_topics.insert(claim.declared.to_owned());
            self.skipped_topics.extend(claim.applied.map(str::to_owned));
        } else {
            let user = resource.field.text_at(&["spec", "userName"]);
            self.skipped_users.extend(user_names(user.unwrap_or(name)));
        }
    }
}

fn parse(file: &str, text: &str) -> Result<(Arc<str>, Vec<Node>), Error> {
    let file: Arc<str> = file.into();
    match documents(text) {
        Ok(documents) => Ok((file, documents)),
        Err(error) => {
            let position = Position::Line(error.line);
            Err(Location { file, position }.wrong(error.what))
        }
    }
}

/// Each cluster has its own operator.
fn owners_by_cluster<'a>(resources: &[Resource<'a>]) -> BTreeMap<Option<&'a str>, TopicOwners<'a>> {
    let mut claims: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for resource in resources {
        if resource.kind == TOPIC && resource.created().is_some() && !resource.is_terminating() {
            claims
                .entry(resource.cluster())
                .or_default()
                .push(resource.claim());
        }
    }
    claims
        .into_iter()
        .map(|(cluster, claims)| (cluster, topic_owners(claims)))
        .collect()
}

/// Whether a resource is meant for an operator, or comes from Kubernetes. Other resources are only for `strom apply`.
pub(super) fn is_for_operator(resource: Field<'_>) -> bool {
    let has = |path: &[&str]| resource.text_at(path).is_some();
    has(&["metadata", "labels", CLUSTER_LABEL]) || has(&["metadata", "creationTimestamp"])
}

impl<'a> Resource<'a> {
    fn name(&self) -> &'a str {
        self.field.text_at(&["metadata", "name"]).unwrap_or_default()
    }

    fn cluster(&self) -> Option<&'a str> {
        self.field.text_at(&["metadata", "labels", CLUSTER_LABEL])
    }

    /// Kubernetes writes all times in UTC, so their texts sort in order.
    fn created(&self) -> Option<&'a str> {
        self.field.text_at(&["metadata", "creationTimestamp"])
    }

    fn is_terminating(&self) -> bool {
        self.field.text_at(&["metadata", "deletionTimestamp"]).is_some()
    }

    fn management(&self) -> Management {
        Management::of(|key| self.field.text_at(&["metadata", "annotations", key]))
    }

    fn claim(&self) -> TopicClaim<'a, Option<&'a str>> {
        TopicClaim {
            resource: self.name(),
            created: self.created(),
            management: self.management(),
            declared: self.field.text_at(&["spec", "topicName"]).unwrap_or(self.name()),
            applied: self.field.text_at(&["status", "topicName"]),
        }
    }

    fn reason_to_skip(&self, owners: &TopicOwners<'_>) -> Option<String> {
        match self.management() {
            _ if self.kind != TOPIC && self.kind != USER => None,
            _ if self.is_terminating() => Some("it is being deleted".to_owned()),
            Management::Unmanaged => Some("strimzi.io/managed is false".to_owned()),
            Management::Paused => Some("its reconciliation is paused".to_owned()),
            Management::Managed if self.kind == TOPIC && is_for_operator(self.field) => {
                self.claim().check(owners).err().map(|error| error.to_string())
            }
            Management::Managed => None,
        }
    }
}

#[cfg(test)]
mod tests;
