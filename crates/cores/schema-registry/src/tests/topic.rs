//! A topic in memory, with a registry that follows it.

use std::collections::BTreeMap;

use serde_json::Value;
use strom_security::acl::{Operation, ResourceType};

use crate::{Caller, Decision, Origin, Record, Registry, RegistryError, Request, decide};

#[derive(Clone)]
pub(super) struct Topic {
    pub(super) records: Vec<Record>,
    pub(super) registry: Registry,
    pub(super) origin: Origin,
    /// Entries such as `DESCRIBE:orders`. `None` = everything is allowed.
    pub(super) acls: Option<Vec<String>>,
    pub(super) is_late: bool,
}

impl Topic {
    pub(super) fn new() -> Self {
        Topic {
            records: Vec::new(),
            is_late: false,
            registry: Registry::default(),
            origin: Origin {
                id: "first".to_owned(),
                ..Origin::default()
            },
            acls: None,
        }
    }

    /// Schemas in `body` may be JSON instead of text that contains JSON.
    pub(super) fn decide(&self, method: &str, target: &str, body: &str) -> Result<Decision, RegistryError> {
        let body = match serde_json::from_str::<Value>(body) {
            Ok(json) => with_schema_as_text(json).to_string(),
            Err(_) => body.to_owned(),
        };
        let may = |operation: Operation, _: ResourceType, name: &str| {
            self.acls
                .as_ref()
                .is_none_or(|acls| acls.contains(&format!("{}:{name}", operation.name())))
        };
        let caller = Caller {
            may: &may,
            cluster_id: "cluster",
            origin: &self.origin,
            is_late: &|| self.is_late,
        };
        decide(
            &self.registry,
            &Request::parse(method, target, body.into_bytes())?,
            &caller,
        )
    }

    /// Returns the body of the response.
    pub(super) fn call(&mut self, method: &str, target: &str, body: &str) -> Result<String, RegistryError> {
        let Decision { body, change } = self.decide(method, target, body)?;
        for record in change.into_iter().flat_map(|change| change.records) {
            assert!(self.append(record), "the registry reads its own records");
        }
        Ok(body)
    }

    /// Returns whether the record is readable.
    pub(super) fn append(&mut self, record: Record) -> bool {
        let replayed = self.registry.replay(Some(&record.key), record.value.as_deref());
        self.records.push(record);
        replayed.is_ok()
    }

    /// A gateway that starts after compaction has kept only the last value of each key.
    pub(super) fn compacted(&self) -> Topic {
        let last: BTreeMap<&[u8], usize> = self
            .records
            .iter()
            .enumerate()
            .map(|(at, record)| (&*record.key, at))
            .collect();
        let mut compacted = Topic {
            origin: self.origin.clone(),
            acls: self.acls.clone(),
            ..Topic::new()
        };
        for (at, record) in self.records.iter().enumerate() {
            if last[&*record.key] == at && record.value.is_some() {
                compacted.append(record.clone());
            }
        }
        compacted
    }

    /// Everything that clients can read.
    pub(super) fn contents(&self) -> String {
        let Registry {
            versions,
            configs,
            modes,
            ..
        } = &self.registry;
        format!(
            "{} {configs:?} {modes:?}",
            serde_json::json!(versions.all().collect::<Vec<_>>())
        )
    }
}

pub(super) fn with_schema_as_text(mut json: Value) -> Value {
    if let Some(schema) = json
        .get_mut("schema")
        .filter(|schema| schema.is_object() || schema.is_array())
    {
        *schema = schema.to_string().into();
    }
    json
}
